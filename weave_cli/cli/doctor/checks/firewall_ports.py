"""Interprets the probes of the ports between hosts: what blocks them, and the fix. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from typing import Final

from weave_cli.base.fixes import Fix, advise
from weave_cli.base.plurals import format_count
from weave_cli.cli.doctor import firewall_fixes as fixes
from weave_cli.cli.doctor.firewall_state import UNKNOWN_PEER, FirewallState
from weave_cli.diagnosis.findings import Finding, Verdict, failure, note, ok, warning
from weave_cli.host.firewall import lan_bridges
from weave_cli.host.firewall.listed_rules import Blocker, find_blockers, find_reply_blocker
from weave_cli.host.firewall.probe_results import BlockedPort, DroppingChain, Port, PortProbe

_BLOCKED_PORT_EFFECT: Final = "other hosts cannot connect, or traffic takes a slower path"
_MAY_BE_DOWN: Final = "this host needs no open port to reach the hosts that it has lost; they may be down"


def check_mesh_ports(state: FirewallState) -> Iterator[Finding]:
    for finding in _check_ports(state):
        if state.is_used or finding.verdict is Verdict.OK or state.probe_error:
            yield finding
        else:
            yield note(finding.code, finding.message, why="no known host uses this address family")


def _check_ports(state: FirewallState) -> Iterator[Finding]:
    probe = state.port_probe
    blocked_device = probe.device if probe and state.blocked else ""
    for bridge in state.lan_bridges:
        report = warning if bridge == blocked_device else note
        yield report(
            "firewall.policy",
            lan_bridges.PROBLEM.format(bridge=bridge),
            why=lan_bridges.REASON,
            fix=advise(lan_bridges.REMEDY.format(bridge=bridge)),
        )
    if blocked_device in state.lan_bridges:
        return  # our rules come first, so no exception would help
    problems = [*_check_incoming(state), *_check_outgoing(state)]
    for finding in problems:
        yield replace(finding, message=finding.message + describe_skipped(probe))
    if state.probe_error:
        yield note("firewall.ports", f"could not probe the mesh ports: {state.probe_error}")
    elif probe is None and not problems:
        yield ok("firewall.ports", "no rule names the mesh ports; without a route, they were not probed")
    elif probe and not problems:
        other = probe.other if state.peers else "the internet"
        message = f"the firewall allows the mesh ports from and to {other}{describe_skipped(probe)}"
        if probe.skipped:
            yield note("firewall.ports", message, why="if a host cannot connect, check whether a set bans it")
        else:
            yield ok("firewall.ports", message)


def _check_incoming(state: FirewallState) -> Iterator[Finding]:
    ports = state.ports if state.port_probe is None else [entry.port for entry in state.blocked]
    blockers = list(find_blockers(state.listing, "INPUT", ports, state.peer))
    for entry in state.blocked:
        protocol, _ = entry.port
        # Only incoming packets are traced, so a dropped reply has no chain.
        may_lack_reply = protocol == "tcp" and entry.dropping_chain is None
        if may_lack_reply and (blocker := find_reply_blocker(state.listing, entry.port, state.peer)):
            blockers.append(blocker)
    yield from (_describe_blocker(blocker, state) for blocker in blockers)
    groups: dict[tuple[DroppingChain | None, tuple[str, ...]], list[Port]] = {}
    for entry in state.blocked:
        if all(blocker.port != entry.port for blocker in blockers):
            groups.setdefault((entry.dropping_chain, state.list_sources(entry.port)), []).append(entry.port)
    for (dropping_chain, sources), ports in groups.items():
        yield _describe_blocked(dropping_chain, ports, sources, state)


def _check_outgoing(state: FirewallState) -> Iterator[Finding]:
    probe = state.port_probe
    ports = state.ports if probe is None else [entry.port for entry in probe.blocked_outgoing]
    blockers = list(find_blockers(state.listing, "OUTPUT", ports, state.peer))
    yield from (_describe_blocker(blocker, state) for blocker in blockers)
    if probe is None:
        return
    explained = {blocker.port for blocker in blockers}
    others = (entry for entry in probe.blocked_outgoing if entry.port not in explained)
    for dropping_chain, ports in group_by_chain(others).items():
        message = f"{name_culprit(dropping_chain, state)} blocks {format_ports(ports)} to other hosts"
        fix = _allow_outgoing(dropping_chain, ports, probe.device, state)
        if state.only_accepts:
            yield note("firewall.policy", message, why="this host cannot connect to others itself", fix=fix)
        else:
            why = "this host cannot connect to the others, or traffic takes a slower path"
            yield warning("firewall.policy", message, why=why, fix=fix)


def check_tunnel(probe: PortProbe, state: FirewallState) -> Iterator[Finding]:
    def report(dropping_chain: DroppingChain | None, traffic: str, fix: Fix) -> Finding:
        message = f"{name_culprit(dropping_chain, state)} blocks {traffic} {probe.device}, WireGuard's device"
        if not state.peers and not (state.ipv6 and state.ipv6.peers):
            return note("firewall.tunnel", message, why="this matters once another host connects", fix=fix)
        return warning("firewall.tunnel", message, why="encrypted traffic takes a slower path", fix=fix)

    for port, chain, _ in probe.blocked:
        zone = state.zones.get(probe.device, "")
        rules = fixes.accept_from(chain, [port], [probe.device], address=probe.own, zone=zone)
        yield report(chain, f"{format_ports([port])} from", rules.to_paste(state.omitted_suffix))
    for port, chain, _ in probe.blocked_outgoing:
        yield report(chain, f"{format_ports([port])} to", _allow_outgoing(chain, [port], probe.device, state))
    if not probe.blocked and not probe.blocked_outgoing:
        yield ok("firewall.tunnel", f"the firewall allows VXLAN on {probe.device}{describe_skipped(probe)}")


def _allow_outgoing(
    dropping_chain: DroppingChain | None, ports: Sequence[Port], device: str, state: FirewallState
) -> Fix:
    if _is_ufw(dropping_chain, state):
        return fixes.allow_out_in_ufw(ports, device).to_paste(state.omitted_suffix)
    if dropping_chain is not None and dropping_chain.is_firewalld:
        return advise(f"allow {format_ports(ports)} in the firewalld policy whose ingress zone is HOST")
    return fixes.accept_outgoing(dropping_chain, ports, is_ipv6=state.is_ipv6).to_paste(state.omitted_suffix)


def _describe_blocker(blocker: Blocker, state: FirewallState) -> Finding:
    protocol, number = blocker.port
    traffic = f"{'replies from ' if blocker.drops_replies else ''}{protocol.upper()} port {number}"
    message = f"a rule in {blocker.rule.chain} blocks {traffic}: {blocker.rule.text}"
    admits_clients = blocker.rule.chain == "INPUT" or blocker.drops_replies
    sources = state.list_sources(blocker.port) if admits_clients else ()
    if blocker.rule.names_peers:  # the exception is only for the host that was probed
        sources = (state.peer if state.peer in state.peers else UNKNOWN_PEER,)
    rules = fixes.accept_before(blocker, state.backend, sources)
    if admits_clients and (reason := _find_excuse([blocker.port], state)):
        return note("firewall.ports", message, why=reason, fix=_offer_if_needed(rules, sources, state))
    # Without replies, this host can still connect to the others.
    report = warning if blocker.drops_replies else failure
    if admits_clients and state.misses_targets and _can_dial([blocker.port], state):
        fix = _offer_if_needed(rules, sources, state)
        return report("firewall.ports", message, why=_MAY_BE_DOWN, fix=fix)
    return report("firewall.ports", message, why=_BLOCKED_PORT_EFFECT, fix=_offer(rules, sources, state))


def _describe_blocked(
    dropping_chain: DroppingChain | None, ports: Sequence[Port], sources: Sequence[str], state: FirewallState
) -> Finding:
    device = state.port_probe.device if state.port_probe else ""
    if _is_ufw(dropping_chain, state):
        is_denied = any(find_blockers(state.listing, f"{state.ufw}-user-input", ports, state.peer))
        rules = fixes.allow_in_ufw(ports, sources, denied_on=device if is_denied else "")
    else:
        zone = state.zones.get(device, "")
        rules = fixes.open_ports(dropping_chain, ports, sources, zone=zone, is_ipv6=state.is_ipv6)
    message = f"{name_culprit(dropping_chain, state)} blocks {format_ports(ports)} from other hosts"
    if reason := _find_excuse(ports, state):
        return note("firewall.policy", message, why=reason, fix=_offer_if_needed(rules, sources, state))
    if state.misses_targets and _can_dial(ports, state):
        fix = _offer_if_needed(rules, sources, state)
        return warning("firewall.policy", message, why=_MAY_BE_DOWN, fix=fix)
    return warning("firewall.policy", message, why=_BLOCKED_PORT_EFFECT, fix=_offer(rules, sources, state))


def _find_excuse(ports: Sequence[Port], state: FirewallState) -> str:
    """Say why these closed ports may be as intended; empty if they are a problem."""
    if state.admits_neighbours:
        return "only hosts in this host's local network can connect to it"
    if state.only_dials and _can_dial(ports, state):
        return "this host connects to the others itself, and needs no open port for that"
    return ""


def _can_dial(ports: Sequence[Port], state: FirewallState) -> bool:
    """Whether the probe has shown that replies get through these closed ports."""
    drops_replies = any(entry.drops_replies for entry in state.blocked if entry.port in ports)
    return state.port_probe is not None and not drops_replies


def _offer(rules: fixes.Rules, sources: Sequence[str], state: FirewallState) -> Fix:
    if UNKNOWN_PEER not in sources:
        return rules.to_paste(state.omitted_suffix)
    when = f"With the {UNKNOWN_PEER} of each"
    return rules.to_decide(state.omitted_suffix, "Admit only your other hosts", when=when)


def _offer_if_needed(rules: fixes.Rules, sources: Sequence[str], state: FirewallState) -> Fix:
    if UNKNOWN_PEER in sources:
        return _offer(rules, sources, state)
    cost = f"This opens ports to {', '.join(sources) or 'all addresses'}"
    return rules.to_decide(state.omitted_suffix, cost, when="Only if a host cannot connect to this one")


def _is_ufw(dropping_chain: DroppingChain | None, state: FirewallState) -> bool:
    """ufw's default is the policy of the filter table's chains. Other programs' rules may precede its own."""
    if not state.uses_ufw or dropping_chain is None:
        return state.uses_ufw
    is_filter = dropping_chain.is_iptables and dropping_chain.table == "filter"
    return is_filter and (dropping_chain.is_policy or dropping_chain.chain.startswith("ufw"))


def name_culprit(dropping_chain: DroppingChain | None, state: FirewallState) -> str:
    if _is_ufw(dropping_chain, state):
        return "ufw"
    # If nftables did not drop the packet, iptables-legacy did.
    return str(dropping_chain or f"an {'ip6tables' if state.is_ipv6 else 'iptables'}-legacy rule")


def group_by_chain(blocked: Iterable[BlockedPort]) -> dict[DroppingChain | None, list[Port]]:
    groups: dict[DroppingChain | None, list[Port]] = {}
    for entry in blocked:
        groups.setdefault(entry.dropping_chain, []).append(entry.port)
    return groups


def format_ports(ports: Sequence[Port]) -> str:
    return ", ".join(f"{number}/{protocol}" for protocol, number in ports)


def describe_skipped(probe: PortProbe | None) -> str:
    """Return the end of a message about the probe."""
    if probe is None or not probe.skipped:
        return ""
    return f" (not checked: {format_count(probe.skipped, 'rule')} with a set)"
