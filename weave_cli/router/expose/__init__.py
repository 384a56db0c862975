"""`weave expose`: the addresses of this host on isolated networks, and weaveDNS at its addresses."""
