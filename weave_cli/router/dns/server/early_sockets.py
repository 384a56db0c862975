"""Moved to sockets.py."""

from weave_cli.router.dns.server.sockets import SENTINEL as SENTINEL
from weave_cli.router.dns.server.sockets import hold_sockets as hold_sockets
