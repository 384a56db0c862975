"""Attaching running containers to the network, and registering their DNS names."""
