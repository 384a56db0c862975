"""Namespaces, and the routers and data paths that run in them. Start with namespaces.py."""
