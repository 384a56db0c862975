"""Attaches running containers to the network, and detaches them."""
