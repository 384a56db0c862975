"""Explains the firewall: are our rules there and in front, whose rules stop the network, and the commands
that let it through. Pure.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from typing import Final

from weave_cli.base.names import BRIDGE, DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE
from weave_cli.cli.doctor.findings import Finding, Verdict, failure, note, ok, warning
from weave_cli.host.firewall.probe_results import BlockedPort, BridgeTrial, Dropper, Port, PortTrial
from weave_cli.net.networks import BRIDGE_PREFIX

_STOPS: Final = re.compile(r"-j (DROP|REJECT)\b")
_PORTS: Final = re.compile(r"--dports? (\S+)")
_JUMP: Final = re.compile(r"-(?:D|I|A) \S+ (?:1 )?-j WEAVE\S*")
#: An operator's exception from the policy of FORWARD.
_ACCEPTED: Final = re.compile(r"-A (FORWARD|DOCKER-USER) .*-j ACCEPT$")
_CHECKED_CHAINS: Final = ("INPUT", "OUTPUT")
_NFT: Final = "iptables-nft"
_KEEP: Final = " (and the same in /etc/nftables.conf, to keep it)"


@dataclass(frozen=True, slots=True, kw_only=True)
class FirewallState:
    """backend: the program that our rules are made with. docker_backends: those in which Docker has
    rules; none where it makes them without iptables.

    repairs: lines that `iptables-restore` would need to bring ours about. listing: the filter table, as
    `iptables -S` prints it. ports: the mesh's, as (protocol, number).
    """

    backend: str
    docker_backends: tuple[str, ...]
    repairs: tuple[str, ...]
    listing: tuple[str, ...]
    ports: tuple[Port, ...]
    router_runs: bool
    has_bridge: bool
    bridge_trial: BridgeTrial | None = None
    """None: there is no bridge."""
    port_trial: PortTrial | None = None
    """None: there is no way to other hosts, or `untried` says why it could not be tried."""
    untried: str = ""
    zone: str = ""
    """firewalld's, of the device that leads to other hosts."""
    dns_trial: PortTrial | None = None
    """Of weaveDNS, as containers ask it; None: it does not run."""
    docker_bridges: tuple[str, ...] = (DOCKER_BRIDGE, DOCKER_GATEWAY_BRIDGE)
    """By which their questions come."""
    docker_in_nftables: bool = False
    """Docker has rules in a table of its own there, as with its firewall-backend nftables."""
    ipv6: FirewallState | None = None
    """Rules and ports in that family, on a host that has a route in it."""
    uses_ipv6: bool = False
    """It has peers there, or no IPv4."""
    drops_bridged_ipv6: bool = False
    """Containers have IPv6 addresses, and firewalld drops their packets."""

    @property
    def is_ipv6(self) -> bool:
        return self.backend.startswith("ip6")


def check_firewall(facts: FirewallState) -> Iterator[Finding]:
    same = ", as Docker's are" if facts.backend in facts.docker_backends else ""
    yield ok("firewall.backend", f"rules are made with {facts.backend}{same}")
    if len(facts.docker_backends) > 1:
        yield warning(
            "firewall.backend",
            "Docker has rules in both backends, iptables-nft and iptables-legacy",
            why="a packet must pass both, and rules of one do not show in the other",
            mend="update-alternatives --config iptables, then reboot",
        )
    if facts.docker_in_nftables:
        yield from _check_changed_backend(facts)
    if facts.router_runs or facts.has_bridge:
        yield from _check_ours(facts)
    if facts.bridge_trial is not None:
        yield from _check_bridge(facts.bridge_trial)
    if facts.drops_bridged_ipv6:
        yield failure(
            "firewall.bridge",
            "IPv6: containers do not reach each other: firewalld's reverse path filter drops their packets",
            why="with br_netfilter it sees packets that stay in a bridge, and this host has no route there",
            mend="sed -i '/^IPv6_rpfilter=/d' /etc/firewalld/firewalld.conf;"
            " echo IPv6_rpfilter=no >>/etc/firewalld/firewalld.conf; firewall-cmd --reload",
        )
    if facts.port_trial is not None or facts.untried or facts.ipv6 is None:
        yield from _check_ports(facts)
    if facts.ipv6 is not None:
        ours = _check_ours(facts.ipv6) if facts.router_runs else ()
        for one in (*ours, *_check_ports(facts.ipv6)):
            # Ports that no host uses need not be open.
            verdict = (
                one.verdict
                if facts.uses_ipv6 or one.code == "firewall.rules"
                else min(one.verdict, Verdict.NOTE)
            )
            yield replace(one, seen=f"IPv6: {one.seen}", verdict=verdict)
    if facts.dns_trial is not None:
        yield from _check_dns(facts.dns_trial, facts.docker_bridges)


def _check_changed_backend(facts: FirewallState) -> Iterator[Finding]:
    """What Docker leaves behind when its firewall-backend is changed, until a reboot."""
    why = "containers may reach nothing outside, and their published ports may not answer"
    if "-A FORWARD -j DOCKER-FORWARD" in facts.listing:
        yield warning(
            "firewall.backend",
            "Docker uses iptables, but its former rules in nftables are still there",
            why=why,
            mend="nft delete table ip docker-bridges; nft delete table ip6 docker-bridges",
        )
    elif "-P FORWARD DROP" in facts.listing and not any(map(_ACCEPTED.match, facts.listing)):
        yield warning(
            "firewall.forward",
            "Docker uses nftables, but iptables drops what this host forwards",
            why=why,
            mend=f"{facts.backend} -P FORWARD ACCEPT",
        )


def _check_ours(facts: FirewallState) -> Iterator[Finding]:
    if not facts.repairs:
        yield ok("firewall.rules", "our rules are there and in front")
        return
    missing = [line for line in facts.repairs if line.startswith(("-A", "-I", "-D"))]
    if all(_JUMP.fullmatch(line) for line in missing) and any(line.startswith("-D") for line in missing):
        yield _out_of_place(facts)
        return
    shown = "; ".join(missing[:3]) + (f"; and {len(missing) - 3} more" if len(missing) > 3 else "")
    yield failure(
        "firewall.rules",
        f"our rules are not as they should be; needed: {shown}",
        why="containers may be cut off from each other, from weaveDNS, or the mesh be open to containers",
        mend="docker restart weave; if its image is outdated: weave stop; weave launch ..."
        if facts.router_runs
        else "weave launch",
    )


def _out_of_place(facts: FirewallState) -> Finding:
    seen = "our rules are there, but others stand in front of them"
    if facts.router_runs:
        return note(
            "firewall.rules",
            seen,
            why="Docker puts its own there when it makes a network; the router moves ours back within 20 s",
        )
    return warning(
        "firewall.rules",
        seen,
        why="Docker's may stop what ours let through, and no router runs that would put them back in front",
        mend="weave launch",
    )


def _check_bridge(trial: BridgeTrial) -> Iterator[Finding]:
    if trial.passes:
        yield ok("firewall.bridge", "containers of this host reach each other")
        return
    who = "something" if trial.dropper is None else str(trial.dropper)
    yield failure(
        "firewall.bridge",
        f"containers of this host do not reach each other: {who} drops what passes the weave bridge",
        why="what one table accepts, another can still drop; Docker's own networks may fail alike",
        mend="iptables-legacy -S; ebtables -L; nft list ruleset"
        if trial.dropper is None
        else _accept_bridges(trial.dropper),
    )


def _check_ports(facts: FirewallState) -> Iterator[Finding]:
    blocked = () if facts.port_trial is None else facts.port_trial.blocked
    stopping = [
        one
        for one in find_stopping(facts.listing, facts.ports)
        if one[0] != "INPUT" or facts.port_trial is None or one[2:] in [found.port for found in blocked]
    ]
    for chain, rule, protocol, port in stopping:
        yield failure(
            "firewall.ports",
            f"a rule in {chain} stops {protocol.upper()} port {port}: {rule}",
            why="other hosts cannot connect, or frames go a slow way round",
            mend=f"{facts.backend} -D {_quote_rule(rule.removeprefix('-A '))}",
        )
    named = [one[2:] for one in stopping]
    others = [one for one in blocked if one.port not in named]
    for dropper in dict.fromkeys(one.dropper for one in others):
        yield _describe_blocked(dropper, [one for one in others if one.dropper == dropper], facts)
    if facts.untried:
        yield note("firewall.ports", f"could not try whether other hosts reach this one: {facts.untried}")
    elif not stopping and not others:
        yield ok("firewall.ports", "the firewall lets other hosts reach the ports of the mesh")


def _quote_rule(rule: str) -> str:
    """iptables prints comments in double quotes, within which a shell expands `$` and backticks."""
    return re.sub(r'"((?:\\.|[^"\\])*)"', lambda match: shlex.quote(re.sub(r"\\(.)", r"\1", match[1])), rule)


def _check_dns(trial: PortTrial, docker_bridges: Sequence[str]) -> Iterator[Finding]:
    if not trial.blocked:
        yield ok("firewall.dns", "the firewall lets containers ask weaveDNS")
    for one in trial.blocked:
        yield failure(
            "firewall.dns",
            f"{one.dropper or 'a rule of iptables-legacy'} keeps containers from asking weaveDNS",
            why="containers do not find each other by name",
            mend=_accept_from(docker_bridges, one.port, one.dropper),
        )


def _describe_blocked(
    dropper: Dropper | None, blocked: Sequence[BlockedPort], facts: FirewallState
) -> Finding:
    ports = [one.port for one in blocked]
    named = ", ".join(f"{number}/{protocol}" for protocol, number in ports)
    has_ufw = any(line.startswith(("-N ufw-", "-N ufw6-")) for line in facts.listing)
    # What nftables has not dropped, iptables-legacy has.
    who = "a rule of iptables-legacy" if dropper is None else str(dropper)
    mend = _open_ports(dropper, ports, zone=facts.zone, has_ufw=has_ufw)
    if has_ufw and (dropper is None or dropper.is_iptables):
        who = "ufw"
    if facts.is_ipv6:
        who, mend = (text.replace("iptables", "ip6tables") for text in (who, mend))
    return warning(
        "firewall.policy",
        f"{who} keeps other hosts from {named}",
        why="other hosts cannot connect, or frames go a slow way round",
        mend=mend,
    )


def find_stopping(listing: Sequence[str], ports: Sequence[Port]) -> Iterator[tuple[str, str, str, int]]:
    """Chain, rule, protocol and port of rules of the built-in chains that drop or reject a port of ours."""
    for line in listing:
        match = re.match(r"-A (\S+) ", line)
        if match is None or match[1] not in _CHECKED_CHAINS or not _STOPS.search(line):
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


def _accept_bridges(dropper: Dropper) -> str:
    """Let containers of one host reach each other."""
    if dropper.is_firewalld:
        change = (
            f"--zone=trusted --change-interface={BRIDGE} --zone=trusted --change-interface={BRIDGE_PREFIX}+"
        )
        return _configure_firewalld(change)
    if dropper.is_iptables:
        end = f" -o {BRIDGE}" if dropper.is_leaving else ""
        return f"{_NFT} -t {dropper.table} -I {dropper.base_chain} -i {BRIDGE}{end} -j ACCEPT"
    if dropper.family == "bridge":
        return f"{dropper.insert} meta ibrname {BRIDGE} accept{_KEEP}"
    rules = [
        f"{dropper.insert} 'iifname {name}{f' oifname {name}' if dropper.is_leaving else ''} accept'"
        for name in (BRIDGE, f'"{BRIDGE_PREFIX}*"')
    ]
    return "; ".join(rules) + _KEEP


def _open_ports(dropper: Dropper | None, ports: Sequence[Port], *, zone: str, has_ufw: bool) -> str:
    """Let other hosts reach these ports. zone: firewalld's, of the device that leads to them.

    dropper: None for rules that nftables knows nothing of.
    """
    if has_ufw and (dropper is None or dropper.is_iptables):
        return "; ".join(f"ufw allow {number}/{name}" for name, number in ports)
    if dropper is None:
        return _accept_ports("iptables-legacy -I INPUT", ports)
    if dropper.is_firewalld:
        added = " ".join([f"--zone={zone}"] * bool(zone) + [f"--add-port={n}/{name}" for name, n in ports])
        return _configure_firewalld(added)
    if dropper.is_iptables:
        return _accept_ports(f"{_NFT} -t {dropper.table} -I {dropper.base_chain}", ports)
    return "; ".join(f"{dropper.insert} {name} dport {number} accept" for name, number in ports) + _KEEP


def _accept_from(devices: Sequence[str], port: Port, dropper: Dropper | None) -> str:
    """Let what comes by these devices, containers of this host, reach the port."""
    protocol, number = port
    if dropper is not None and dropper.is_firewalld:
        changes = " ".join(f"--zone=trusted --change-interface={device}" for device in devices)
        return _configure_firewalld(changes)
    if dropper is None or dropper.is_iptables:
        program = "iptables-legacy" if dropper is None else _NFT
        return "; ".join(
            f"{program} -I INPUT -i {device} -p {protocol} --dport {number} -j ACCEPT" for device in devices
        )
    rule = f"'iifname {{ {', '.join(devices)} }} {protocol} dport {number} accept'"
    return f"{dropper.insert} {rule}{_KEEP}"


def _configure_firewalld(change: str) -> str:
    return f"firewall-cmd --permanent {change}; firewall-cmd {change}"


def _accept_ports(command: str, ports: Sequence[Port]) -> str:
    return "; ".join(f"{command} -p {name} --dport {number} -j ACCEPT" for name, number in ports)
