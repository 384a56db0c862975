"""Detects that Docker's own firewall rules were flushed. Docker restores them only when it starts."""

from __future__ import annotations

import os
from itertools import pairwise
from typing import Final

from weave_cli.base.docker_service import PACKAGE
from weave_cli.base.host_files import on_host, read_small_file
from weave_cli.base.json_values import Json
from weave_cli.host.firewall.iptables import LEGACY, NFT, list_rules
from weave_cli.host.firewall.nftables import has_docker_table
from weave_cli.host.firewall.rules import NAT
from weave_cli.host.system.unix_sockets import Server, find_server

DOCKER_RULES_LOST: Final = "Docker's NAT rules are gone, as after 'nft flush ruleset'"

_FALSE: Final = ("0", "f", "false")  # as in Go's strconv.ParseBool


def has_lost_docker_rules(docker_socket: str) -> bool:
    """Whether dockerd should have NAT rules, but has none. False if its settings are unknown."""
    if has_docker_table("ip"):
        return False
    if any(rule.endswith("-j DOCKER") for backend in (NFT, LEGACY) for rule in list_rules(backend, NAT)):
        return False
    server = find_server(docker_socket)
    return server is not None and _manages_firewall(server)


def _manages_firewall(server: Server) -> bool:
    if not os.path.basename(server.arguments[0]).startswith("dockerd"):
        return False
    words = (word for argument in server.arguments for word in argument.split("=", 1))
    options = dict(pairwise(words))
    if options.get("--iptables", "").lower() in _FALSE:
        return False
    path = os.path.join(server.directory, options.get("--config-file", PACKAGE.config_file))
    try:
        config = Json.parse(read_small_file(on_host(path)).strip() or "{}").fields()
    except FileNotFoundError:
        return True
    except (OSError, ValueError):
        return False
    return config.get("iptables") is not False
