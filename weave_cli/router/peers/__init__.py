"""Connections to other routers: runs the mesh protocol on sockets."""
