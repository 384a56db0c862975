"""Docker hosts in namespaces, and the switch between them. Start with hosts.py."""
