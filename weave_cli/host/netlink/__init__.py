"""Netlink access to links, addresses, routes and network namespaces."""
