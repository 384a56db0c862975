"""Detects that Docker's own firewall rules were flushed. Docker restores them only when it starts."""

from __future__ import annotations

from typing import Final

from weave_cli.base.host_files import on_host, read_small_file
from weave_cli.host.firewall.iptables import LEGACY, NFT, list_rules
from weave_cli.host.firewall.nftables import has_docker_table
from weave_cli.host.firewall.rules import NAT
from weave_cli.host.system.dockerd import CommandLine, parse_command_line, parse_config
from weave_cli.host.system.unix_sockets import find_server

DOCKER_RULES_LOST: Final = "Docker's NAT rules are gone, as after 'nft flush ruleset'"


def has_docker_rules() -> bool:
    """Whether Docker's NAT rules for IPv4 are present. Raises HostError."""
    return has_docker_table("ip") or any(
        rule.endswith("-j DOCKER") for backend in (NFT, LEGACY) for rule in list_rules(backend, NAT)
    )


def has_lost_docker_rules(docker_socket: str) -> bool:
    """Whether dockerd should have NAT rules, but has none. False if its settings are unknown."""
    if has_docker_rules():
        return False
    server = find_server(docker_socket)
    dockerd = parse_command_line(server.arguments, server.directory) if server else None
    return dockerd is not None and _manages_firewall(dockerd)


def _manages_firewall(dockerd: CommandLine) -> bool:
    try:
        configured = parse_config(read_small_file(on_host(dockerd.config_file)))
    except FileNotFoundError:
        configured = {}
    except (OSError, ValueError):
        return False
    return {**configured, **dockerd.flags}.get("iptables") is not False
