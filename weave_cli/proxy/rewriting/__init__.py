"""Rewrites Docker API calls so that new containers are attached to the network."""
