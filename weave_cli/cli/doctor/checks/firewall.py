"""Interprets the firewall state: weave's own rules, what blocks traffic, and the fix. No I/O."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from weave_cli.base.names import BRIDGE, DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE
from weave_cli.cli.doctor.findings import Finding, Verdict, failure, note, ok, warning
from weave_cli.host.firewall.probe_results import BlockedPort, BridgeProbe, DroppingChain, Port, PortProbe
from weave_cli.net.networks import BRIDGE_PREFIX

_DROPS: Final = re.compile(r"-j (DROP|REJECT)\b")
_PORTS: Final = re.compile(r"--dports? (\S+)")
_JUMP: Final = re.compile(r"-(?:D|I|A) \S+ (?:\d+ )?-j WEAVE\S*")
#: A rule that an operator added as an exception to the FORWARD policy.
_ACCEPTED: Final = re.compile(r"-A (FORWARD|DOCKER-USER) .*-j ACCEPT$")
_CHECKED_CHAINS: Final = ("INPUT", "OUTPUT")
_NFT: Final = "iptables-nft"
_PERSIST_HINT: Final = "  # also add it to /etc/nftables.conf to make it permanent"
_BLOCKED_PORT_EFFECT: Final = "other hosts cannot connect, or traffic takes a slower path"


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
    docker_in_nftables: bool = False
    """Docker has its own nftables table, as with firewall-backend=nftables."""
    ipv6: FirewallState | None = None
    """The state for IPv6, if the host has an IPv6 route."""
    uses_ipv6: bool = False
    """The host has IPv6 peers, or no IPv4."""
    drops_bridged_ipv6: bool = False
    """Containers have IPv6 addresses, and firewalld drops their packets."""

    @property
    def is_ipv6(self) -> bool:
        return self.backend.startswith("ip6")


def check_firewall(state: FirewallState) -> Iterator[Finding]:
    same = ", like Docker's" if state.backend in state.docker_backends else ""
    yield ok("firewall.backend", f"rules are created with {state.backend}{same}")
    if len(state.docker_backends) > 1:
        yield warning(
            "firewall.backend",
            "Docker has rules in both backends, iptables-nft and iptables-legacy",
            why="packets must pass both, and neither lists the other's rules",
            fix="update-alternatives --config iptables  # then reboot",
        )
    if state.docker_in_nftables:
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
            fix="sed -i '/^IPv6_rpfilter=/d' /etc/firewalld/firewalld.conf;"
            " echo IPv6_rpfilter=no >>/etc/firewalld/firewalld.conf; firewall-cmd --reload",
        )
    if state.port_probe is not None or state.probe_error or state.ipv6 is None:
        yield from _check_ports(state)
    if state.ipv6 is not None:
        rule_findings = _check_weave_rules(state.ipv6) if state.router_runs else ()
        for finding in (*rule_findings, *_check_ports(state.ipv6)):
            # Unused ports need not be open.
            matters = state.uses_ipv6 or finding.code == "firewall.rules"
            verdict = finding.verdict if matters else min(finding.verdict, Verdict.NOTE)
            yield replace(finding, message=f"IPv6: {finding.message}", verdict=verdict)
    if state.dns_probe is not None:
        yield from _check_dns(state.dns_probe, state.docker_bridges)


def _check_changed_backend(state: FirewallState) -> Iterator[Finding]:
    """Find rules that stay until a reboot after Docker's firewall-backend is changed."""
    why = "containers may have no external connectivity, and their published ports may be unreachable"
    if "-A FORWARD -j DOCKER-FORWARD" in state.listing:
        yield warning(
            "firewall.backend",
            "Docker uses iptables, but its old nftables rules remain",
            why=why,
            fix="nft delete table ip docker-bridges; nft delete table ip6 docker-bridges",
        )
    elif "-P FORWARD DROP" in state.listing and not any(map(_ACCEPTED.match, state.listing)):
        yield warning(
            "firewall.forward",
            "Docker uses nftables, but iptables drops forwarded packets",
            why=why,
            fix=f"{state.backend} -P FORWARD ACCEPT",
        )


def _check_weave_rules(state: FirewallState) -> Iterator[Finding]:
    if not state.repairs:
        yield ok("firewall.rules", "weave's rules are in place")
        return
    missing = [line for line in state.repairs if line.startswith(("-A", "-I", "-D"))]
    if all(_JUMP.fullmatch(line) for line in missing) and any(line.startswith("-D") for line in missing):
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
        else _accept_bridges(probe.dropping_chain),
    )


def _check_ports(state: FirewallState) -> Iterator[Finding]:
    blocked = () if state.port_probe is None else state.port_probe.blocked
    blocking = [
        rule
        for rule in find_blocking_rules(state.listing, state.ports)
        if rule[0] != "INPUT" or state.port_probe is None or rule[2:] in [entry.port for entry in blocked]
    ]
    for chain, rule, protocol, port in blocking:
        yield failure(
            "firewall.ports",
            f"a rule in {chain} blocks {protocol.upper()} port {port}: {rule}",
            why=_BLOCKED_PORT_EFFECT,
            fix=f"{state.backend} -D {_quote_rule(rule.removeprefix('-A '))}",
        )
    named = [rule[2:] for rule in blocking]
    others = [entry for entry in blocked if entry.port not in named]
    for dropping_chain in dict.fromkeys(entry.dropping_chain for entry in others):
        yield _describe_blocked(
            dropping_chain, [entry for entry in others if entry.dropping_chain == dropping_chain], state
        )
    if state.probe_error:
        yield note("firewall.ports", f"could not probe the mesh ports: {state.probe_error}")
    elif not blocking and not others:
        yield ok("firewall.ports", "the firewall allows the mesh ports")


def _quote_rule(rule: str) -> str:
    """Quote a rule that iptables printed, so that it can be pasted into a shell.

    iptables prints comments in double quotes, within which a shell expands `$` and backticks.
    """
    return re.sub(r'"((?:\\.|[^"\\])*)"', lambda match: shlex.quote(re.sub(r"\\(.)", r"\1", match[1])), rule)


def _check_dns(probe: PortProbe, docker_bridges: Sequence[str]) -> Iterator[Finding]:
    if not probe.blocked:
        yield ok("firewall.dns", "the firewall allows containers to query weaveDNS")
    for entry in probe.blocked:
        yield failure(
            "firewall.dns",
            f"{entry.dropping_chain or 'an iptables-legacy rule'} blocks queries from containers to weaveDNS",
            why="containers cannot find each other by name",
            fix=_accept_from(docker_bridges, entry.port, entry.dropping_chain),
        )


def _describe_blocked(
    dropping_chain: DroppingChain | None, blocked: Sequence[BlockedPort], state: FirewallState
) -> Finding:
    ports = [entry.port for entry in blocked]
    named = ", ".join(f"{number}/{protocol}" for protocol, number in ports)
    has_ufw = any(line.startswith(("-N ufw-", "-N ufw6-")) for line in state.listing)
    if has_ufw and (dropping_chain is None or dropping_chain.is_iptables):
        culprit = "ufw"
        fix = "; ".join(f"ufw allow {number}/{protocol}" for protocol, number in ports)
    else:
        # If nftables did not drop the packet, iptables-legacy did.
        culprit = "an iptables-legacy rule" if dropping_chain is None else str(dropping_chain)
        fix = _open_ports(dropping_chain, ports, zone=state.zone)
    if state.is_ipv6:
        culprit, fix = (text.replace("iptables", "ip6tables") for text in (culprit, fix))
    message = f"{culprit} blocks {named} from other hosts"
    return warning("firewall.policy", message, why=_BLOCKED_PORT_EFFECT, fix=fix)


def find_blocking_rules(listing: Sequence[str], ports: Sequence[Port]) -> Iterator[tuple[str, str, str, int]]:
    """Yield (chain, rule, protocol, port) for rules in INPUT or OUTPUT that drop or reject a mesh port."""
    for line in listing:
        match = re.match(r"-A (\S+) ", line)
        if match is None or match[1] not in _CHECKED_CHAINS or not _DROPS.search(line):
            continue
        for protocol, port in ports:
            if f"-p {protocol} " in line and _covers(line, port):
                yield match[1], line, protocol, port


def _covers(line: str, port: int) -> bool:
    match = _PORTS.search(line)
    if match is None or "! --dport" in line:
        return False
    for part in match[1].split(","):
        low, _, high = part.partition(":")
        if int(low or 0) <= port <= int(high or low or 65535):
            return True
    return False


def _accept_bridges(dropping_chain: DroppingChain) -> str:
    """Return the command that lets containers on one host reach each other."""
    if dropping_chain.is_firewalld:
        return _trust_devices((BRIDGE, f"{BRIDGE_PREFIX}+"))
    if dropping_chain.is_iptables:
        end = f" -o {BRIDGE}" if dropping_chain.is_leaving else ""
        return f"{_NFT} -t {dropping_chain.table} -I {dropping_chain.base_chain} -i {BRIDGE}{end} -j ACCEPT"
    if dropping_chain.family == "bridge":
        return f"{dropping_chain.insert} meta ibrname {BRIDGE} accept{_PERSIST_HINT}"
    both_ways = dropping_chain.is_leaving
    rules = [
        f"{dropping_chain.insert} 'iifname {name}{f' oifname {name}' if both_ways else ''} accept'"
        for name in (BRIDGE, f'"{BRIDGE_PREFIX}*"')
    ]
    return "; ".join(rules) + _PERSIST_HINT


def _open_ports(dropping_chain: DroppingChain | None, ports: Sequence[Port], *, zone: str) -> str:
    """Return the command that opens ports to other hosts.

    `dropping_chain` is None outside nftables. `zone` is the firewalld zone of the device to other hosts.
    """
    if dropping_chain is None:
        return _accept_ports("iptables-legacy -I INPUT", ports)
    if dropping_chain.is_firewalld:
        added = " ".join(f"--add-port={n}/{name}" for name, n in ports)
        if zone:
            added = f"--zone={zone} {added}"
        return _configure_firewalld(added)
    if dropping_chain.is_iptables:
        return _accept_ports(f"{_NFT} -t {dropping_chain.table} -I {dropping_chain.base_chain}", ports)
    return (
        "; ".join(f"{dropping_chain.insert} {name} dport {number} accept" for name, number in ports)
        + _PERSIST_HINT
    )


def _accept_from(devices: Sequence[str], port: Port, dropping_chain: DroppingChain | None) -> str:
    """Return the command that opens a port to local containers, whose packets arrive on these devices."""
    protocol, number = port
    if dropping_chain is not None and dropping_chain.is_firewalld:
        return _trust_devices(devices)
    if dropping_chain is None or dropping_chain.is_iptables:
        program = "iptables-legacy" if dropping_chain is None else _NFT
        return "; ".join(_accept_ports(f"{program} -I INPUT -i {device}", [port]) for device in devices)
    rule = f"'iifname {{ {', '.join(devices)} }} {protocol} dport {number} accept'"
    return f"{dropping_chain.insert} {rule}{_PERSIST_HINT}"


def _trust_devices(devices: Sequence[str]) -> str:
    return _configure_firewalld(" ".join(f"--zone=trusted --change-interface={device}" for device in devices))


def _configure_firewalld(change: str) -> str:
    return f"firewall-cmd --permanent {change}; firewall-cmd {change}"


def _accept_ports(command: str, ports: Sequence[Port]) -> str:
    return "; ".join(f"{command} -p {name} --dport {number} -j ACCEPT" for name, number in ports)
