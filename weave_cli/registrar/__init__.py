"""Keeps the router's DNS names and addresses in sync with this host's containers, for plugin and proxy."""
