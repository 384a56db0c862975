"""Commands for containers, DNS names, networks and peers."""
