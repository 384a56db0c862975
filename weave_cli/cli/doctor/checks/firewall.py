"""Interprets the firewall state: weave's own rules, what blocks traffic, and the fix. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Final

from weave_cli.base.names import DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE
from weave_cli.cli.doctor.findings import Finding, Verdict, as_comment, failure, note, ok, warning
from weave_cli.cli.doctor.firewall_fixes import (
    accept_before,
    accept_bridges,
    accept_forwarding,
    accept_from,
    allow_in_ufw,
    open_ports,
)
from weave_cli.host.firewall import lan_bridges, saved_rules
from weave_cli.host.firewall.listed_rules import Blocker, find_blockers, find_reply_blocker
from weave_cli.host.firewall.probe_results import BlockedPort, BridgeProbe, DroppingChain, Port, PortProbe
from weave_cli.host.firewall.program_names import omit_suffix

_JUMP: Final = re.compile(r"-(?:D|I|A) \S+ (?:\d+ )?-j WEAVE\S*")
#: A rule that an operator added as an exception to the FORWARD policy.
_ACCEPTED: Final = re.compile(r"-A (FORWARD|DOCKER-USER) .*-j ACCEPT$")
_BLOCKED_PORT_EFFECT: Final = "other hosts cannot connect, or traffic takes a slower path"
_UNKNOWN_PEER: Final = "ADDRESS"


@dataclass(frozen=True, slots=True, kw_only=True)
class FirewallState:
    """The rules and probe results of one address family."""

    backend: str
    """The program that weave's rules are created with."""
    docker_backends: tuple[str, ...]
    """The backends in which Docker has rules; empty if it does not use iptables."""
    repairs: tuple[str, ...]
    """The `iptables-restore` lines that would restore weave's rules."""
    listing: tuple[str, ...]
    """The filter table, as `iptables -S` prints it."""
    ports: tuple[Port, ...]
    """The mesh ports, as (protocol, number)."""
    router_runs: bool
    has_bridge: bool
    bridge_probe: BridgeProbe | None = None
    """The result of probing the bridge; None if there is no bridge."""
    port_probe: PortProbe | None = None
    """The result of probing the mesh ports; None without a route to other hosts, or after `probe_error`."""
    probe_error: str = ""
    zone: str = ""
    """The firewalld zone of the device that leads to other hosts."""
    dns_probe: PortProbe | None = None
    """The probe from containers to weaveDNS; None if weaveDNS is not running."""
    docker_bridges: tuple[str, ...] = (DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE)
    """The bridges on which DNS queries from containers arrive."""
    dns_zone: str = ""
    """The firewalld zone that blocks those queries."""
    nftables_bridges: tuple[str, ...] = ()
    """The bridges in Docker's own nftables table, which it has with firewall-backend=nftables."""
    ipv6: FirewallState | None = None
    """The state for IPv6, if the host has an IPv6 route."""
    is_used: bool = True
    """Peers use this address family, or are expected to while none is known."""
    peers: tuple[str, ...] = ()
    """The known addresses of other hosts in this family."""
    is_encrypted: bool = False
    """False also if that is unknown."""
    trusted: Mapping[Port, tuple[str, ...]] = field(default_factory=dict)
    """The port that an encrypted mesh uses without encryption, with its subnets in this family."""
    drops_bridged_ipv6: bool = False
    """Containers have IPv6 addresses, and firewalld drops their packets."""
    save_problem: str | None = None
    """Why the host's `iptables-save` misreads weave's rules."""
    lan_bridges: tuple[str, ...] = ()
    """Docker's bridges that also lead to other machines."""
    omitted_suffix: str = ""
    """What this host's names for the iptables programs lack, such as `-nft`."""

    @property
    def is_ipv6(self) -> bool:
        return self.backend.startswith("ip6")

    @property
    def blocked(self) -> tuple[BlockedPort, ...]:
        return () if self.port_probe is None else self.port_probe.blocked

    @property
    def peer(self) -> str:
        """The address that the ports were probed from; empty if they were not."""
        return "" if self.port_probe is None else self.port_probe.other

    def list_sources(self, port: Port) -> tuple[str, ...]:
        """Whom a fix may admit to a mesh port; empty for any machine, which only encryption makes safe."""
        if self.is_encrypted and port not in self.trusted:
            return ()
        return self.trusted.get(port) or self.peers or (_UNKNOWN_PEER,)


def check_firewall(state: FirewallState) -> Iterator[Finding]:
    for finding in _check_all(state):
        yield replace(finding, fix=omit_suffix(finding.fix, state.omitted_suffix))


def _check_all(state: FirewallState) -> Iterator[Finding]:
    same = ", like Docker's" if state.backend in state.docker_backends else ""
    yield ok("firewall.backend", f"rules are created with {state.backend}{same}")
    if len(state.docker_backends) > 1:
        yield warning(
            "firewall.backend",
            "Docker has rules in both backends, iptables-nft and iptables-legacy",
            why="packets must pass both, and neither lists the other's rules",
            fix="update-alternatives --config iptables  # then reboot",
        )
    if state.save_problem:
        yield note(
            "firewall.save",
            state.save_problem,
            why=saved_rules.CONSEQUENCE,
            fix=as_comment(saved_rules.REMEDY),
        )
    if state.nftables_bridges:
        yield from _check_changed_backend(state)
    if state.router_runs or state.has_bridge:
        yield from _check_weave_rules(state)
    if state.bridge_probe is not None:
        yield from _check_bridge(state.bridge_probe)
    if state.drops_bridged_ipv6:
        yield failure(
            "firewall.bridge",
            "IPv6: containers cannot reach each other: firewalld's reverse path filter drops their packets",
            why="with br_netfilter it also sees bridged packets, for which this host has no route",
            fix="# firewalld cannot exempt one device. To turn that filter off for all of them,"
            " and discard firewalld's runtime-only settings:"
            " sed -i '/^IPv6_rpfilter=/d' /etc/firewalld/firewalld.conf;"
            " echo IPv6_rpfilter=no >>/etc/firewalld/firewalld.conf; firewall-cmd --reload",
        )
    has_ipv4_route = state.port_probe is not None or bool(state.probe_error)
    if has_ipv4_route or state.ipv6 is None:
        yield from _check_family(state)
    if state.ipv6 is not None:
        rule_findings = _check_weave_rules(state.ipv6) if state.router_runs else ()
        for finding in (*rule_findings, *_check_family(state.ipv6)):
            yield replace(finding, message=f"IPv6: {finding.message}")
    if state.dns_probe is not None:
        yield from _check_dns(state.dns_probe, state)


def _check_changed_backend(state: FirewallState) -> Iterator[Finding]:
    """Find rules that stay until a reboot after Docker's firewall-backend is changed."""
    why = "containers may have no external connectivity, and their published ports may be unreachable"
    uses_iptables = "-A FORWARD -j DOCKER-FORWARD" in state.listing
    drops_everything = "-P FORWARD DROP" in state.listing and not any(map(_ACCEPTED.match, state.listing))
    if uses_iptables:
        yield warning(
            "firewall.backend",
            "Docker uses iptables, but its old nftables rules remain",
            why=why,
            fix="nft delete table ip docker-bridges; nft delete table ip6 docker-bridges",
        )
    elif drops_everything:
        bridges = sorted({*state.docker_bridges, *state.nftables_bridges})
        yield warning(
            "firewall.forward",
            "Docker uses nftables, but iptables drops forwarded packets",
            why=why,
            fix=f"{accept_forwarding(state.backend, bridges)}"
            "  # repeat for new Docker networks; a policy that Docker has set ends at the next reboot",
        )


def _check_weave_rules(state: FirewallState) -> Iterator[Finding]:
    if not state.repairs:
        yield ok("firewall.rules", "weave's rules are in place")
        return
    missing = [line for line in state.repairs if line.startswith(("-A", "-I", "-D"))]
    are_all_jumps = all(map(_JUMP.fullmatch, missing))
    moves_a_rule = any(line.startswith("-D") for line in missing)
    if are_all_jumps and moves_a_rule:
        yield _report_rule_order(state)
        return
    shown = "; ".join(missing[:3]) + (f"; and {len(missing) - 3} more" if len(missing) > 3 else "")
    yield failure(
        "firewall.rules",
        f"weave's rules are incomplete; needed: {shown}",
        why="containers may be unable to reach each other or weaveDNS, or may have access to the mesh ports",
        fix="weave relaunch --recreate router" if state.router_runs else "weave launch --resume",
    )


def _report_rule_order(state: FirewallState) -> Finding:
    message = "weave's rules exist, but other rules precede them"
    if state.router_runs:
        return note(
            "firewall.rules",
            message,
            why="Docker puts its rules first when it creates a network; the router reorders them within 20 s",
        )
    return warning(
        "firewall.rules",
        message,
        why="Docker's rules may drop traffic that weave allows, and no router is running to reorder them",
        fix="weave launch --resume",
    )


def _check_bridge(probe: BridgeProbe) -> Iterator[Finding]:
    if probe.passes:
        yield ok("firewall.bridge", "containers on this host can reach each other")
        return
    culprit = "something" if probe.dropping_chain is None else str(probe.dropping_chain)
    yield failure(
        "firewall.bridge",
        f"containers on this host cannot reach each other: {culprit} drops packets on the weave bridge",
        why="one table can drop what another accepts; Docker's own networks may be affected as well",
        fix="iptables-legacy -S; ebtables -L; nft list ruleset"
        if probe.dropping_chain is None
        else accept_bridges(probe.dropping_chain),
    )


def _check_family(state: FirewallState) -> Iterator[Finding]:
    for finding in _check_ports(state):
        if state.is_used or finding.verdict <= Verdict.NOTE:
            yield finding
        else:
            yield note(finding.code, finding.message, why="no known host uses this address family")


def _check_ports(state: FirewallState) -> Iterator[Finding]:
    blocked_device = state.port_probe.device if state.port_probe and state.blocked else ""
    for bridge in state.lan_bridges:
        report = warning if bridge == blocked_device else note
        yield report(
            "firewall.policy",
            lan_bridges.PROBLEM.format(bridge=bridge),
            why=lan_bridges.REASON,
            fix=as_comment(lan_bridges.REMEDY.format(bridge=bridge)),
        )
    if blocked_device in state.lan_bridges:
        return  # our rules come first, so no exception would help
    blockers = list(_find_blockers(state))
    for blocker in blockers:
        yield _describe_blocker(blocker, state)
    explained = {
        blocker.port for blocker in blockers if blocker.rule.chain == "INPUT" or blocker.drops_replies
    }
    others = [entry for entry in state.blocked if entry.port not in explained]
    groups: dict[tuple[DroppingChain | None, tuple[str, ...]], list[Port]] = {}
    for entry in others:
        groups.setdefault((entry.dropping_chain, state.list_sources(entry.port)), []).append(entry.port)
    for (dropping_chain, sources), ports in groups.items():
        yield _describe_blocked(dropping_chain, ports, sources, state)
    if state.probe_error:
        yield note("firewall.ports", f"could not probe the mesh ports: {state.probe_error}")
    elif not blockers and not others:
        source = f" from {state.peers[0]}" if state.peers and not state.is_encrypted else ""
        yield ok("firewall.ports", f"the firewall allows the mesh ports{source}")


def _find_blockers(state: FirewallState) -> Iterator[Blocker]:
    """Yield the rules that drop a mesh port, except where a probe shows that packets get through."""
    probe = state.port_probe
    incoming = state.ports if probe is None else [entry.port for entry in probe.blocked]
    outgoing = state.ports if probe is None else probe.blocked_outgoing
    yield from find_blockers(state.listing, "INPUT", incoming, state.peer)
    yield from find_blockers(state.listing, "OUTPUT", outgoing, state.peer)
    for entry in state.blocked:
        protocol, _ = entry.port
        # Only incoming packets are traced, so a dropped reply has no chain.
        may_lack_reply = protocol == "tcp" and entry.dropping_chain is None
        if may_lack_reply and (blocker := find_reply_blocker(state.listing, entry.port, state.peer)):
            yield blocker


def _describe_blocker(blocker: Blocker, state: FirewallState) -> Finding:
    protocol, number = blocker.port
    traffic = f"{'replies from ' if blocker.drops_replies else ''}{protocol.upper()} port {number}"
    # Without replies, this host can still connect to the others.
    report = warning if blocker.drops_replies else failure
    admits_clients = blocker.rule.chain == "INPUT" or blocker.drops_replies
    sources = state.list_sources(blocker.port) if admits_clients else ()
    if blocker.rule.names_peers:  # the exception is only for the host that was probed
        sources = (state.peer if state.peer in state.peers else _UNKNOWN_PEER,)
    return report(
        "firewall.ports",
        f"a rule in {blocker.rule.chain} blocks {traffic}: {blocker.rule.text}",
        why=_BLOCKED_PORT_EFFECT,
        fix=_ask_for_peer(accept_before(blocker, state.backend, sources), sources),
    )


def _check_dns(probe: PortProbe, state: FirewallState) -> Iterator[Finding]:
    if not probe.blocked:
        yield ok("firewall.dns", "the firewall allows containers to query weaveDNS")
    for entry in probe.blocked:
        yield failure(
            "firewall.dns",
            f"{entry.dropping_chain or 'an iptables-legacy rule'} blocks queries from containers to weaveDNS",
            why="containers cannot find each other by name",
            fix=accept_from(
                state.docker_bridges, entry.port, entry.dropping_chain, address=probe.own, zone=state.dns_zone
            ),
        )


def _describe_blocked(
    dropping_chain: DroppingChain | None, ports: Sequence[Port], sources: Sequence[str], state: FirewallState
) -> Finding:
    named = ", ".join(f"{number}/{protocol}" for protocol, number in ports)
    has_ufw = any(line.startswith(("-N ufw-", "-N ufw6-")) for line in state.listing)
    may_be_ufw = dropping_chain is None or (dropping_chain.is_iptables and dropping_chain.table == "filter")
    if has_ufw and may_be_ufw:
        culprit = "ufw"
        user_chain = "ufw6-user-input" if state.is_ipv6 else "ufw-user-input"
        is_denied = any(find_blockers(state.listing, user_chain, ports, state.peer))
        fix = allow_in_ufw(
            ports, sources, denied_on=state.port_probe.device if is_denied and state.port_probe else ""
        )
    else:
        # If nftables did not drop the packet, iptables-legacy did.
        culprit = "an iptables-legacy rule" if dropping_chain is None else str(dropping_chain)
        fix = open_ports(dropping_chain, ports, sources, zone=state.zone, is_ipv6=state.is_ipv6)
    if state.is_ipv6:
        culprit, fix = (text.replace("iptables-", "ip6tables-") for text in (culprit, fix))
    message = f"{culprit} blocks {named} from other hosts"
    return warning("firewall.policy", message, why=_BLOCKED_PORT_EFFECT, fix=_ask_for_peer(fix, sources))


def _ask_for_peer(fix: str, sources: Sequence[str]) -> str:
    """Make a command that lacks the other host's address a comment."""
    if _UNKNOWN_PEER not in sources:
        return fix
    return f"# Admit only your other hosts. With the {_UNKNOWN_PEER} of each, run: {fix}"
