"""nftables, DNAT and conntrack. How full the conntrack and neighbor tables are, and advertisements despite that."""
