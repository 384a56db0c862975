"""Clients of the router's HTTP API."""
