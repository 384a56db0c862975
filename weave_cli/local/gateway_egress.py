"""Finds host settings that cut the containers on docker_gwbridge off from other machines.

Docker turns forwarding on and adds its NAT rules only when it starts or creates a bridge. A later
`sysctl --system` or a reload of the firewall can undo both.
"""

from __future__ import annotations

import re
from collections.abc import Iterator, Sequence
from ipaddress import ip_network
from typing import Final

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.gateway_network import inspect_gateway
from weave_cli.engine.gateway_settings import asks_for_nat, list_routed_subnets
from weave_cli.engine.lookup import inspect_network
from weave_cli.host.firewall.iptables import LEGACY, NFT, for_ipv6, list_rules
from weave_cli.host.firewall.native_rules import INCOMPATIBLE_MARK
from weave_cli.host.firewall.nftables import has_docker_table
from weave_cli.host.firewall.rules import NAT
from weave_cli.host.system.sysctls import find_disabled_forwarding, has_ipv6_default_route
from weave_cli.router_api.report.plugin_problems import EgressFault

#: Docker's rule, or an operator's that replaces it. Docker also has rules for the host's own connections
#: and for single destinations, which give containers no way out.
_TRANSLATES: Final = re.compile(
    r"-A POSTROUTING\S*(?!.*(--src-type LOCAL|(?<!!) -d ))( -s (?P<source>\S+/\d+))? .*-j (MASQUERADE|SNAT)\b"
)


def list_egress_faults(client: Docker) -> Iterator[EgressFault]:
    """Yield nothing while no container uses the bridge. Raises DockerError and HostError."""
    bridge = inspect_gateway(client)
    if not bridge or not bridge.get("Containers"):
        return
    for subnet in list_routed_subnets(bridge):
        ipv6 = ":" in subnet
        if ipv6 and not has_ipv6_default_route():
            continue
        if find_disabled_forwarding(DOCKER_GATEWAY_BRIDGE, ipv6=ipv6):
            yield EgressFault.FORWARDING6 if ipv6 else EgressFault.FORWARDING
        if asks_for_nat(bridge, ipv6=ipv6) and _lacks_nat(subnet, ipv6=ipv6) and _adds_nat_rules(client):
            yield EgressFault.NAT6 if ipv6 else EgressFault.NAT


def _lacks_nat(subnet: str, *, ipv6: bool) -> bool:
    if has_docker_table("ip6" if ipv6 else "ip"):  # other programs leave that table alone, or delete it
        return False
    programs = map(for_ipv6, (NFT, LEGACY)) if ipv6 else (NFT, LEGACY)
    rules = [rule for program in programs for rule in list_rules(program, NAT)]
    if ipv6 and "-N DOCKER" not in rules:  # its option ip6tables is off
        return False
    return f"{INCOMPATIBLE_MARK} POSTROUTING" not in rules and not _is_translated(subnet, rules)


def _is_translated(subnet: str, rules: Sequence[str]) -> bool:
    matches = filter(None, map(_TRANSLATES.match, rules))
    sources = (ip_network(match["source"] or subnet, strict=False) for match in matches)
    return any(map(ip_network(subnet, strict=False).overlaps, sources))


def _adds_nat_rules(client: Docker) -> bool:
    """The API lacks the options `iptables` and `ip-masq`, but each turns the default bridge's NAT off."""
    default = inspect_network(client, "bridge")
    return default is not None and asks_for_nat(default, ipv6=False)
