"""Interprets the firewall state: weave's own rules, what blocks containers' traffic, and the fix. No I/O."""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import replace
from typing import Final

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.base.docker_service import advise_on_docker_restart
from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.base.plurals import abbreviate
from weave_cli.cli.doctor import firewall_fixes as fixes
from weave_cli.cli.doctor.checks.firewall_ports import (
    check_mesh_ports,
    check_tunnel,
    describe_skipped,
    format_ports,
    group_by_chain,
    name_culprit,
)
from weave_cli.cli.doctor.firewall_state import FirewallState
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.host.firewall import saved_rules
from weave_cli.host.firewall.probe_results import BridgeProbe, PortProbe

_JUMP: Final = re.compile(r"-(?:D|I|A) \S+ (?:\d+ )?-j WEAVE\S*")
#: A rule that an operator added as an exception to the FORWARD policy.
_ACCEPTED: Final = re.compile(r"-A (FORWARD|DOCKER-USER) .*-j ACCEPT$")
_NO_WAY_OUT: Final = (
    "containers may have no external connectivity, and their published ports may be unreachable"
)


def check_firewall(state: FirewallState) -> Iterator[Finding]:
    same = ", like Docker's" if state.backend in state.docker_backends else ""
    yield ok("firewall.backend", f"rules are created with {state.backend}{same}")
    if len(state.docker_backends) > 1:
        yield warning(
            "firewall.backend",
            "Docker has rules in both backends, iptables-nft and iptables-legacy",
            why="packets must pass both, and neither lists the other's rules",
            fix=decide(
                "This chooses the backend for all programs on this host, and needs a reboot afterwards",
                "update-alternatives --config iptables",
            ),
        )
    if state.save_problem:
        yield note(
            "firewall.save",
            state.save_problem,
            why=saved_rules.CONSEQUENCE,
            fix=advise(saved_rules.REMEDY),
        )
    backend_problems = list(_check_changed_backend(state)) if state.nftables_bridges else []
    yield from backend_problems
    if state.forward_probe is not None and not backend_problems:
        yield _check_forwarding(state.forward_probe, state)
    if state.router_runs or state.has_bridge:
        yield from _check_weave_rules(state)
    if state.bridge_probe is not None:
        yield from _check_bridge(state.bridge_probe, state)
    if state.drops_bridged_ipv6:
        yield failure(
            "firewall.bridge",
            "IPv6: containers cannot reach each other: firewalld's reverse path filter drops their packets",
            why="with br_netfilter it also sees bridged packets, for which this host has no route",
            fix=decide(
                "firewalld cannot exempt one device. This turns that filter off for all of them,"
                " and discards firewalld's runtime-only settings",
                "sed -i '/^IPv6_rpfilter=/d' /etc/firewalld/firewalld.conf;"
                " echo IPv6_rpfilter=no >>/etc/firewalld/firewalld.conf; firewall-cmd --reload",
            ),
        )
    has_ipv4_route = state.port_probe is not None or bool(state.probe_error)
    if has_ipv4_route or state.ipv6 is None:
        yield from check_mesh_ports(state)
    if state.ipv6 is not None:
        rule_findings = _check_weave_rules(state.ipv6) if state.router_runs else ()
        for finding in (*rule_findings, *check_mesh_ports(state.ipv6)):
            yield replace(finding, message=f"IPv6: {finding.message}")
    if state.tunnel_probe is not None:
        yield from check_tunnel(state.tunnel_probe, state)
    if state.dns_probes:
        yield from _check_dns(state)


def _check_changed_backend(state: FirewallState) -> Iterator[Finding]:
    """Find rules that stay until a reboot after Docker's firewall-backend is changed."""
    if "-A FORWARD -j DOCKER-FORWARD" in state.listing:
        yield _report_old_rules(state.docker_firewall)
    elif "-P FORWARD DROP" in state.listing and not any(map(_ACCEPTED.match, state.listing)):
        rules = fixes.accept_forwarding(
            state.backend, sorted({*state.docker_bridges, *state.nftables_bridges})
        )
        yield warning(
            "firewall.forward",
            "Docker uses nftables, but iptables drops forwarded packets",
            why=_NO_WAY_OUT,
            fix=rules.to_decide(state.omitted_suffix, "Only Docker's own rules then protect its bridges"),
        )


def _report_old_rules(docker_firewall: str) -> Finding:
    if docker_firewall == "nftables":
        return warning(
            "firewall.backend",
            "Docker uses nftables, but its old iptables rules remain",
            why=_NO_WAY_OUT,
            fix=advise(
                "remove Docker's chains, and the FORWARD policy that it has set, from the rules that are"
                " loaded at boot (see /etc/iptables or /etc/sysconfig). The next reboot then ends this"
            ),
        )
    if docker_firewall == "iptables":
        return warning(
            "firewall.backend",
            "Docker uses iptables, but its old nftables rules remain",
            why=_NO_WAY_OUT,
            fix=decide(
                "This cuts off the containers of any other Docker engine on this host that uses nftables",
                "nft delete table ip docker-bridges; nft delete table ip6 docker-bridges",
            ),
        )
    message = "Docker has rules in both iptables and nftables, and does not say which it uses"
    return note("firewall.backend", message, why=_NO_WAY_OUT)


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
    shown = abbreviate(missing, 3, separator="; ", before_rest="; ")
    yield failure(
        "firewall.rules",
        f"weave's rules are incomplete; needed: {shown}",
        why="containers may be unable to reach each other or weaveDNS, or may have access to the mesh ports",
        fix=paste(Safe.RECREATE, "router") if state.router_runs else state.resume,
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
        fix=state.resume,
    )


def _check_bridge(probe: BridgeProbe, state: FirewallState) -> Iterator[Finding]:
    if probe.passes:
        yield ok("firewall.bridge", "containers on this host can reach each other")
        return
    culprit = "something" if probe.dropping_chain is None else str(probe.dropping_chain)
    yield failure(
        "firewall.bridge",
        f"containers on this host cannot reach each other: {culprit} drops packets on the weave bridge",
        why="one table can drop what another accepts; Docker's own networks may be affected as well",
        fix=paste(Safe.LIST_ALL_RULES)
        if probe.dropping_chain is None
        else fixes.accept_bridges(probe.dropping_chain).to_paste(state.omitted_suffix),
    )


def _check_forwarding(probe: PortProbe, state: FirewallState) -> Finding:
    destination = f"{probe.other}, which stands for the internet"
    traffic = f"HTTPS from {DOCKER_GATEWAY_BRIDGE} to {destination}{describe_skipped(probe)}"
    if not probe.blocked:
        # The probe covers neither NAT nor whether the kernel forwards at all.
        return ok("firewall.forward", f"the filter rules allow {traffic}")
    chain = probe.blocked[0].dropping_chain
    message = f"{chain or 'the firewall'} blocks {traffic}"
    why = "containers on weave's networks use that bridge for all connections to other machines"
    if state.lacks_docker_filter:
        fix = advise_on_docker_restart(effect="Docker restores its rules only when it starts")
        return warning("firewall.forward", f"Docker's filter rules are gone: {message}", why=why, fix=fix)
    fix = advise(f"unless you want that, accept packets from {DOCKER_GATEWAY_BRIDGE} and their replies there")
    # A firewall that also stops Docker's own containers is probably meant to.
    report = warning if state.forwards_for_docker else note
    return report("firewall.forward", message, why=why, fix=fix)


def _check_dns(state: FirewallState) -> Iterator[Finding]:
    probe = next((probe for probe in state.dns_probes if probe.blocked), None)
    if probe is None:
        bridges = " and ".join(probe.device for probe in state.dns_probes)
        skipped = describe_skipped(state.dns_probes[0])
        yield ok("firewall.dns", f"the firewall allows containers to query weaveDNS from {bridges}{skipped}")
        return
    for chain, ports in group_by_chain(probe.blocked).items():
        zone = state.zones.get(probe.device, "")
        rules = fixes.accept_from(chain, ports, state.dns_bridges, address=probe.own, zone=zone)
        fix = rules.to_paste(state.omitted_suffix)
        culprit = name_culprit(chain, state)
        message = (
            f"{culprit} blocks queries from containers to weaveDNS: {format_ports(ports)} on {probe.device}"
        )
        if all(protocol != "udp" for protocol, _ in ports):
            yield note("firewall.dns", message, why="containers cannot receive long answers", fix=fix)
        elif probe.device == DOCKER_GATEWAY_BRIDGE:
            yield failure("firewall.dns", message, why="containers cannot find each other by name", fix=fix)
        else:
            report = warning if state.is_default_dns else note
            why = "containers on Docker's own networks, as in Compose projects, get no answer from weaveDNS"
            yield report("firewall.dns", message, why=why, fix=fix)
