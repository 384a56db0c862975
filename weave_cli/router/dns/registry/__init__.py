"""The DNS entries of all peers, and their gossip."""
