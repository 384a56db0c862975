"""Merged into `networks`."""

from weave_cli.engine.networks import create_gateway_network as create_gateway_network
