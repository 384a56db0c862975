"""The web page of `weave status --web`, and the JSON document that it reads."""

from __future__ import annotations

import base64
import hashlib
import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import cache
from pathlib import Path
from typing import Any

from weave_cli.base.constants import MESH_NETWORK
from weave_cli.base.durations import describe_duration, format_milliseconds
from weave_cli.base.errors import UsageError
from weave_cli.base.fixes import Fix, split_fix
from weave_cli.diagnosis.encryption import describe_encryption
from weave_cli.diagnosis.host_states import Host
from weave_cli.diagnosis.limited_names import describe_name_limit, read_names
from weave_cli.diagnosis.members import describe_joining
from weave_cli.diagnosis.mesh_lines import choose_lines
from weave_cli.diagnosis.networks import advise_on_problem, describe_reason
from weave_cli.diagnosis.outages import PAST_OUTAGES
from weave_cli.diagnosis.services import assess_addresses, find_unreachable
from weave_cli.diagnosis.summary import reach_verdict
from weave_cli.net.addresses import (
    Address,
    Cidr,
    is_address6,
    parse_address,
    parse_any_address,
    parse_any_cidr,
)
from weave_cli.net.ipv6 import find_ipv4
from weave_cli.net.network_definition import Definition
from weave_cli.net.roles import Role
from weave_cli.router_api.report.mesh import Member
from weave_cli.router_api.report.networks import HostExposure
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.shared_networks import NetworkEntry


@cache
def load_page() -> tuple[bytes, Mapping[str, str]]:
    """Return the page and its headers, which allow only its own script, style and requests to the router."""
    page = Path(__file__).with_suffix(".html").read_text("utf-8")
    policy = [
        *(f"{kind} 'none'" for kind in ("default-src", "base-uri", "form-action", "frame-ancestors")),
        "connect-src 'self'",
        "img-src data:",  # the empty icon
        "require-trusted-types-for 'script'",
    ]
    for tag, text in re.findall(r"<(style|script)>(.*?)</\1>", page, re.DOTALL):
        digest = base64.b64encode(hashlib.sha256(text.encode()).digest()).decode()
        policy.append(f"{tag}-src 'sha256-{digest}'")
    return page.encode(), {
        "Content-Type": "text/html; charset=utf-8",
        "Content-Security-Policy": "; ".join(policy),
        "X-Content-Type-Options": "nosniff",
        "Cache-Control": "no-store",
    }


def make_overview(
    report: Report,
    networks: Sequence[NetworkEntry],
    subnet6: Cidr | None = None,
    exposures: Mapping[str, Mapping[str, HostExposure]] | None = None,
    default_network: str = MESH_NETWORK,
) -> dict[str, Any]:
    """Build the data that the status page shows.

    subnet6: the IPv6 subnet of the automatic network.
    exposures: by peer name and network.
    default_network: the name of the automatic network in Docker.
    """
    router = report["Router"]
    verdict = reach_verdict(report, pending=None)
    others = verdict.hosts
    own = Host(key=router["Name"], label=router["NickName"], is_in_mesh=True)
    hosts = sorted([own, *others], key=lambda host: not host.needs_attention)
    lines = choose_lines(router, others)
    labels = {host.key: host.label for host in hosts if host.is_in_mesh}
    unlinked = defaultdict(list)
    for first, second in lines.pairs["missing"]:
        if first in labels and second in labels:
            unlinked[first].append(labels[second])
            unlinked[second].append(labels[first])
    containers = _list_containers(report, others, _list_subnets(report, networks, subnet6), default_network)
    ranges = _list_ranges(report)
    total = report["IPAM"]["RangeNumIPs"] if "IPAM" in report else 0
    members = {member["Name"]: member for member in router.get("Members", ())}
    about = [f"As seen from {own.label}", f"weave {report['Version']}", describe_encryption(router)]
    if "DNS" not in report:
        about.append("containers are not listed without weaveDNS")
    notes = (*verdict.notes, *verdict.list_messages(PAST_OUTAGES))
    problems = [*verdict.problems, *verdict.losses]
    return {
        "own": own.key,
        "isHealthy": verdict.is_healthy,
        "summary": verdict.summary,
        "about": " · ".join(about),
        "problems": problems,
        "alerts": [{"text": text, "steps": _list_steps(fix)} for text, fix in map(split_fix, problems)],
        "unchecked": verdict.unchecked,
        "notes": list(filter(None, (*notes, describe_name_limit(report)))),
        "networks": _list_networks(report, networks, exposures or {}, labels, default_network),
        "lines": lines.pairs,
        "note": lines.note,
        "hosts": [
            {
                **_describe(host),
                **_describe_state(host, is_affected=host.key in verdict.affected),
                "version": report.get("OtherVersions", {}).get(host.key, ""),
                "containers": containers[host.key],
                "networks": sorted({container["network"] for container in containers[host.key]} - {""}),
                "ranges": ranges[host.key],
                "share": f"{sum(size for _, size in ranges[host.key]) / total:.1%}" if total else "",
                **_describe_member(members.get(host.key)),
                "unlinked": unlinked[host.key],
            }
            for host in hosts
        ],
    }


def _list_networks(
    report: Report,
    networks: Sequence[NetworkEntry],
    exposures: Mapping[str, Mapping[str, HostExposure]],
    labels: Mapping[str, str],
    default_network: str,
) -> list[dict[str, Any]]:
    """The automatic network, the shared ones, and removed ones that still have a problem."""
    facts = {MESH_NETWORK: [report["IPAM"]["DefaultSubnet"], "automatic"]} if "IPAM" in report else {}
    facts |= {
        entry.name: _list_facts(entry.definition) for entry in networks if not entry.definition.is_removed
    }
    if listed := report.get("OnlyNetworks"):
        for name in facts.keys() - listed:
            facts[name].append("excluded here by --only-networks")
    problems = defaultdict(list)
    for problem in report.get("NetworkProblems", ()):
        facts.setdefault(problem["Network"], ["removed"])
        fix = advise_on_problem(problem)
        problems[problem["Network"]].append(
            {
                "host": problem["NickName"],
                "reason": describe_reason(problem),
                "fix": str(fix),
                "steps": _list_steps(fix),
            }
        )
    with_hubs = {entry.name for entry in networks if entry.definition.isolates_containers}
    return [
        {
            "name": _name_network(name, default_network),
            "facts": facts[name],
            "problems": problems[name],
            "exposures": [
                {"host": labels.get(host, host), "isHub": name in with_hubs, **by_network[name]}
                for host, by_network in sorted(exposures.items())
                if name in by_network
            ],
        }
        for name in sorted(facts, key=lambda name: not problems[name])
    ]


def _name_network(name: str, default_network: str) -> str:
    """Routers know the automatic network as `weave`, whatever each host calls it in Docker."""
    return default_network if name == MESH_NETWORK else name


def _list_facts(network: Definition) -> list[str]:
    facts = [
        network.subnet,
        network.subnet6,
        "internal" if network.is_internal else "",
        "containers isolated" if network.isolates_containers else "",
    ]
    return list(filter(None, facts))


def _describe_member(member: Member | None) -> dict[str, Any]:
    if member is None:
        return {"joined": "", "joinedAt": None, "invitedBy": ""}
    return {
        "joined": describe_joining(member),
        "joinedAt": member["Joined"],
        "invitedBy": member["InvitedBy"],
    }


def _describe_state(host: Host, *, is_affected: bool) -> dict[str, str]:
    """is_affected: the host has a problem other than its connection, whose age is unknown."""
    if is_affected and not host.has_problem:
        return {"state": "needs attention", "since": ""}
    return {"state": host.state, "since": "" if host.seconds is None else describe_duration(host.seconds)}


def _describe(host: Host) -> dict[str, Any]:
    return {
        "key": host.key,
        "label": host.label,
        "address": host.address,
        "isInMesh": host.is_in_mesh,
        "reason": host.reason,
        "fix": "\n".join((*host.fix.commands, *(f"# {comment}" for comment in host.fix.comments))),
        "steps": _list_steps(host.fix),
        "path": host.path,
        "roundTrip": "" if host.round_trip_ms is None else f"{format_milliseconds(host.round_trip_ms)} ms",
    }


def _list_steps(fix: Fix) -> list[dict[str, str]]:
    """The parts of a fix, which the page shows as prose and code. The keys `fix` have it as shell text."""
    steps = [*(("", command) for command in fix.commands), *fix.comments]
    return [{"text": text, "command": command} for text, command in steps]


def _list_subnets(
    report: Report, networks: Sequence[NetworkEntry], subnet6: Cidr | None
) -> list[tuple[str, Cidr]]:
    """The subnets of both families, each with the name of its network."""
    subnets = []
    for entry in networks:
        network = entry.definition
        for text in () if network.is_removed else (network.subnet, network.subnet6):
            with suppress(UsageError):  # no IPv6, or an invalid option from a peer
                subnets.append((entry.name, parse_any_cidr(text)))
    if "IPAM" in report:  # last, as other networks may be inside it
        subnets.append((MESH_NETWORK, parse_any_cidr(report["IPAM"]["Range"])))
    return [*subnets, (MESH_NETWORK, subnet6)] if subnet6 else subnets


def _find_network(address: int, subnets: Sequence[tuple[str, Cidr]]) -> str:
    """The name of the network that has this address; empty if it is unknown."""
    for name, subnet in subnets:
        if address in subnet.network:
            return name
    # `weave attach` derives an IPv6 subnet from any IPv4 subnet.
    ipv4 = find_ipv4(address) if is_address6(address) else None
    return "" if ipv4 is None else _find_network(ipv4, subnets)


def _list_containers(
    report: Report, others: Sequence[Host], subnets: Sequence[tuple[str, Cidr]], default_network: str
) -> defaultdict[str, list[dict[str, Any]]]:
    """List the containers by host, with one entry per address.

    Routers know remote containers only through weaveDNS.
    """
    dns = read_names(report)
    rows = assess_addresses(dns, find_unreachable(others)) if dns else {}
    hubs = {
        (record["Origin"], address)
        for record in (dns.get("Containers", ()) if dns else ())
        for endpoint in record["Endpoints"]
        if endpoint.get("Role") == Role.HUB
        for address in endpoint["Addresses"]
    }
    containers = defaultdict(list)
    for (host, container, address), row in rows.items():
        network = row.network or _find_network(parse_any_address(address), subnets)
        containers[host].append(
            {
                "id": container[:12],
                "names": row.names,
                "address": address,
                "network": _name_network(network, default_network),
                "isHub": (host, address) in hubs,
                "service": row.service,
                "health": row.health,
            }
        )
    return containers


def _list_ranges(report: Report) -> defaultdict[str, list[tuple[Address, int]]]:
    """List each host's parts of the address range, as first address and size."""
    ranges = defaultdict(list)
    for entry in (report["IPAM"]["Entries"] or ()) if "IPAM" in report else ():
        ranges[entry["Peer"]].append((parse_address(entry["Token"]), entry["Size"]))
    return ranges
