"""Keeps the router's names and addresses in step with this host's containers, for plugin and proxy."""
