"""Whether the firewall drops a packet that the site needs, and the commands that open it."""
