"""The firewall: our rules and how they are applied, and what the rules of others do to the network."""
