"""Our firewall rules, how they are applied, and how other rules affect the network."""
