"""Facts that several checks share, and those of the firewall."""
