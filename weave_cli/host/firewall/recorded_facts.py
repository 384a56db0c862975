"""Reads facts back from our rules, which are their only record while the router is stopped. No I/O."""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import replace

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE, SPARE_DNS_PORT, TUNNEL_DEVICE
from weave_cli.host.firewall.facts import FirewallFacts, IsolatedExposure
from weave_cli.net.addresses import Cidr, Cidr6, parse_any_cidr


def with_router_facts(
    facts: FirewallFacts, listing: Sequence[str], listing6: Sequence[str] = ()
) -> FirewallFacts:
    """Recover the router's settings from the rules that it left, so that commands keep its guards in place.

    `listing` and `listing6` are the output of `iptables -S` and `ip6tables -S`.
    """

    def find(pattern: str, lines: Sequence[str] = listing) -> list[str]:
        return [match[1] for line in lines if (match := re.fullmatch(f"-A {pattern}", line))]

    for port in find(r"WEAVE-MESH-PORTS -p tcp -m tcp --dport (\d+) -j DROP"):
        facts = replace(facts, mesh_port=int(port))
    for address in find(r'WEAVE-INPUT .* "weave: only at (\S+)" -j DROP', (*listing, *listing6)):
        facts = replace(facts, mesh_address=address)
    for address in find(r"WEAVE-DNS-GUARD ! -d (\S+)/32 -j RETURN"):
        facts = replace(facts, dns_listen_address=address)
    facts = replace(facts, uses_spare_dns_port=has_spare_dns_port(listing))
    facts = replace(facts, isolated_exposures=_read_isolated_exposures((*listing, *listing6)))
    facts = replace(facts, peer_sources=read_peer_sources(listing, listing6))
    facts = replace(facts, network_subnets=read_network_subnets((*listing, *listing6)))
    if not find(rf"WEAVE-INPUT -i ({TUNNEL_DEVICE}) .* -j ACCEPT"):  # no password
        return facts
    trusted: list[Cidr] = []
    for lines, any_source in ((listing, Cidr(0, 0)), (listing6, Cidr6(0, 0))):
        trusted += map(parse_any_cidr, find(r"WEAVE-INPUT -s (\S+) .* -j RETURN", lines))
        trusts_some = find(r"WEAVE-INPUT -p udp .* --src-type (LOCAL) -j DROP", lines)
        if trusts_some and not find(r"WEAVE-INPUT -p udp -m udp --dport (\d+) -j DROP", lines):
            trusted.append(any_source)
    if not trusted and find(rf"WEAVE-INPUT -i {TUNNEL_DEVICE} .* --dport ({facts.mesh_port + 1}) -j ACCEPT"):
        # VXLAN has that port, so an IPv6 subnet is trusted. `::/128` keeps the port, but admits no host.
        trusted.append(Cidr6(0, Cidr6.BITS))
    return replace(facts, clear_sources=tuple(trusted))


def read_peer_sources(listing: Sequence[str], listing6: Sequence[str]) -> tuple[Cidr, ...]:
    """Recover `FirewallFacts.peer_sources` from the output of `iptables -S` and `ip6tables -S`."""
    return tuple(
        parse_any_cidr(match[1]) if match[1] else any_source
        for lines, any_source in ((listing, Cidr(0, 0)), (listing6, Cidr6(0, 0)))
        if any(line.endswith(" -j WEAVE-PEERS") for line in lines)
        for line in lines
        if (match := re.fullmatch(r"-A WEAVE-PEERS (?:-s (\S+) )?-j RETURN", line))
    )


def read_sleeve_senders(listing: Sequence[str]) -> tuple[tuple[str, int], ...]:
    """Recover `FirewallFacts.sleeve_senders` from the output of `iptables -S` and `ip6tables -S`."""
    rule = re.compile(r"-A WEAVE-PEERS -s (\S+)/\d+ -p udp -m udp --sport (\d+) --dport \d+ -j RETURN")
    return tuple((match[1], int(match[2])) for match in map(rule.fullmatch, listing) if match)


def _read_isolated_exposures(listing: Sequence[str]) -> tuple[IsolatedExposure, ...]:
    """Recover the exposures on isolated networks from the output of `iptables -S`."""
    text = "\n".join(listing)
    exposures = []
    for host, device in re.findall(r"(?m)^-A WEAVE-INPUT -d (\S+) ! -i (\S+) -j WEAVE-TO-EXPOSED", text):
        cidr = parse_any_cidr(host)
        sources = re.findall(rf"(?m)^-A WEAVE-TO-EXPOSED (?:-s (\S+) )?-d {re.escape(host)} -j RETURN", text)
        allow_from = tuple(parse_any_cidr(source) if source else type(cidr)(0, 0) for source in sources)
        exposures.append(IsolatedExposure(device, cidr, allow_from))
    return tuple(exposures)


def read_network_subnets(listing: Sequence[str]) -> tuple[Cidr, ...]:
    """Recover `network_subnets` from the output of `iptables -S`."""
    if not any(line.endswith(" -j WEAVE-STRAY") for line in listing):
        return ()  # a failed upgrade has left the chain behind
    found = re.findall(r'(?m)^-A WEAVE-STRAY -d (\S+) .*"weave: network"', "\n".join(listing))
    return tuple(map(parse_any_cidr, found))


def read_admitted(subnet: Cidr, listing: Sequence[str]) -> tuple[Cidr, ...]:
    """Recover the sources that an exposed subnet of the automatic network admits, in its own family."""
    pattern = rf"(?m)^-A WEAVE-ADMITTED (?:-s (\S+) )?-d {re.escape(str(subnet))} -j RETURN"
    sources = re.findall(pattern, "\n".join(listing))
    return tuple(parse_any_cidr(source) if source else type(subnet)(0, 0) for source in sources)


def has_admission_rules(listing: Sequence[str]) -> bool:
    """Whether `read_admitted` can tell anything. It cannot after a flush."""
    return "-A WEAVE-ADMITTED -j DROP" in listing


def has_spare_dns_port(listing: Sequence[str]) -> bool:
    """Recover `uses_spare_dns_port` from the output of `iptables -S`."""
    ending = f" --dport {SPARE_DNS_PORT} -j ACCEPT"
    return any(line.startswith("-A WEAVE-FROM-CONTAINERS ") and line.endswith(ending) for line in listing)


def drops_strays(listing: Sequence[str]) -> bool:
    """Whether the output of `iptables -S` has the rules for a kernel without the target REJECT."""
    return any(line.startswith("-A WEAVE-STRAY ") and line.endswith(" -j DROP") for line in listing)


def has_gateway_guard(listing: Sequence[str]) -> bool:
    """Whether the output of `iptables -S` has the rule that `guards_gateway` adds."""
    start = f"-A WEAVE-FORWARD -i {DOCKER_GATEWAY_BRIDGE} -o {DOCKER_GATEWAY_BRIDGE} "
    return any(line.startswith(start) for line in listing)


def masquerades_dnat(nat_listing: Sequence[str]) -> bool:
    """Whether the output of `iptables -t nat -S` has the rules for a host that does not filter bridges."""
    return any(line.startswith("-A WEAVE ") and "--ctstate DNAT" in line for line in nat_listing)


def is_masqueraded(subnet: Cidr, nat_listing: Sequence[str]) -> bool:
    """Whether the subnet is masqueraded. `nat_listing` is the output of `iptables -t nat -S`."""
    return f"-A WEAVE -s {subnet} ! -d {subnet} -j MASQUERADE" in nat_listing
