"""Gossip about shared networks. Go routers relay it without reading it."""
