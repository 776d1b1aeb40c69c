"""The state machine and the packets of the DHCP client. They use no clock and no socket."""
