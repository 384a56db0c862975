"""The pages of `weave status` as text.

Scripts parse these lines, so widths, order and wording match those of Go routers.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable

from weave_cli.diagnosis.address_conflicts import explain_overlap, list_duplicate_problems
from weave_cli.diagnosis.allocation import describe_pause
from weave_cli.diagnosis.daemons import describe_conflict, describe_missing_address, describe_storage
from weave_cli.diagnosis.devices import check_reported_devices
from weave_cli.diagnosis.encryption import describe_old_password
from weave_cli.diagnosis.exposures import describe_exposure
from weave_cli.diagnosis.limited_names import read_names
from weave_cli.diagnosis.networks import describe_with_fix, merge_problems
from weave_cli.diagnosis.versions import describe_versions
from weave_cli.net.join_advice import describe_revocation
from weave_cli.router_api.report.dns import list_live_names
from weave_cli.router_api.report.ipam import Ipam, RingState, find_ring_state, list_owners
from weave_cli.router_api.report.mesh import CONNECTION_STATES, ROUND_TRIP, LocalConnection
from weave_cli.router_api.report.reports import Report


class NoSuchPageError(Exception):
    """The page's component is disabled."""


def overview(report: Report) -> str:
    """`/status`: one block per service."""
    blocks = [_lines(("Version", report["Version"])), _router_block(report)]
    if "IPAM" in report:
        ipam = report["IPAM"]
        blocks.append(
            _lines(
                ("Service", "ipam"),
                ("Status", describe_allocator(ipam)),
                ("Range", ipam["Range"]),
                ("DefaultSubnet", ipam["DefaultSubnet"]),
            )
        )
    if (dns := read_names(report)) is not None:
        blocks.append(
            _lines(
                ("Service", "dns"),
                ("Domain", dns["Domain"]),
                ("Upstream", ", ".join(dns["Upstream"]) or "none"),
                ("TTL", dns["TTL"]),
                ("Entries", sum(1 for _ in list_live_names(dns))),
            )
        )
    return "\n".join(blocks)


def targets(report: Report) -> str:
    """`/status/targets`: the direct targets, as the user gave them."""
    return "".join(f"{target}\n" for target in report["Router"]["Targets"] or ())


def connections(report: Report) -> str:
    """`/status/connections`: our connections, then targets without one."""
    return "".join(_connection_line(connection) for connection in report["Router"]["Connections"])


def peers(report: Report) -> str:
    """`/status/peers`: every known peer with its connections."""
    lines = []
    for peer in report["Router"]["Peers"]:
        lines.append(f"{peer['Name']}({peer['NickName']})")
        for connection in peer["Connections"] or ():
            label = f"{connection['Name']}({connection['NickName']})"
            state = "established" if connection["Established"] else "pending"
            lines.append(
                f"   {_arrow(connection['Outbound'])} {connection['Address']:<21} {label:<37} {state}"
            )
    return "".join(f"{line}\n" for line in lines)


def dns(report: Report) -> str:
    """`/status/dns`: names without the domain, except for removed ones."""
    if (section := read_names(report)) is None:
        raise NoSuchPageError("dns")
    suffix = f".{section['Domain']}"
    return "".join(
        f"{entry['Hostname'].removesuffix(suffix):<12} {entry['Address']:<15} "
        f"{entry['ContainerID'][:12]:>12} {entry['Origin']}\n"
        for entry in list_live_names(section)
    )


def ipam(report: Report) -> str:
    """`/status/ipam`: how much of the range each peer owns, ourselves first; empty without a ring."""
    if "IPAM" not in report:
        raise NoSuchPageError("ipam")
    section = report["IPAM"]
    own_name = report["Router"]["Name"]
    lines = []
    for owner in list_owners(section, own_name):
        share = f"{owner.size / section['RangeNumIPs'] * 100:04.1f}"
        note = "" if owner.is_reachable else "- unreachable!"
        if owner.name == own_name:
            note = f"({section['ActiveIPs']} active)"
        label = f"{owner.name}({owner.nickname})"
        lines.append(f"{label:<37} {owner.size:>8} IPs ({share}% of total) {note}\n")
    return "".join(lines)


def _router_block(report: Report) -> str:
    router = report["Router"]
    listed = report.get("OnlyNetworks", ())
    low, high = router["ProtocolMinVersion"], router["ProtocolMaxVersion"]
    established = Counter(
        connection["Established"] for peer in router["Peers"] for connection in peer["Connections"] or ()
    )
    links = _counts([("established", established[True]), ("pending", established[False])])
    states = Counter(connection["State"] for connection in router["Connections"])
    networks = merge_problems(report.get("NetworkProblems", ()))
    by_state = _counts((state, states[state]) for state in CONNECTION_STATES)
    return _lines(
        ("Service", "router"),
        ("Protocol", f"{router['Protocol']} {low}" + (f"..{high}" if high != low else "")),
        ("Name", f"{router['Name']}({router['NickName']})"),
        ("Encryption", "enabled" if router["Encryption"] else "disabled"),
        ("PeerDiscovery", "enabled" if router["PeerDiscovery"] else "disabled"),
        ("Targets", len(router["Targets"] or ())),
        ("Connections", f"{len(router['Connections'])}" + (f" ({by_state})" if by_state else "")),
        ("Peers", f"{len(router['Peers'])}" + (f" (with {links} connections)" if links else "")),
        ("TrustedSubnets", ", ".join(router["TrustedSubnets"]) or "none"),
        *([("OnlyNetworks", ", ".join(listed))] if listed else []),
        *(("Waiting", message) for message in describe_missing_address(router)),
        *(("NameConflict", describe_conflict(conflict)) for conflict in router.get("NameConflicts", ())),
        *(("DeviceProblem", finding.summarize()) for finding in check_reported_devices(report)),
        *(("Exposed", describe_exposure(exposure)) for exposure in report.get("Exposures", ())),
        *(("NetworkProblem", describe_with_fix(problem)) for problem in networks),
        *(("Duplicate", text) for text in list_duplicate_problems(report)),
        *(("Overlap", explain_overlap(row).summarize()) for row in report.get("OverlappingNetworks", ())),
        *([("Note", describe_versions(report))] if "OtherVersions" in report else []),
        *describe_old_password(router),
        *([] if router.get("IsAdmitted", True) else [("Revoked", describe_revocation(listed))]),
        *([("Storage", describe_storage(report["Storage"]))] if "Storage" in report else []),
    )


def describe_allocator(ipam: Ipam) -> str:
    """The allocator's state, in the wording that scripts expect."""
    if "Refusal" in ipam:
        return f"no addresses: {ipam['Refusal']}"
    if "Pause" in ipam:
        return describe_pause(ipam["Pause"])
    match find_ring_state(ipam):
        case RingState.UNREACHABLE:
            return "all IP ranges owned by unreachable peers - use 'rmpeer' if they are dead"
        case RingState.WAITING:
            return "waiting for IP(s) to become available"
        case RingState.AWAITING_CONSENSUS if paxos := ipam["Paxos"]:
            return f"awaiting consensus (quorum: {paxos['Quorum']}, known: {paxos['KnownNodes']})"
        case state:
            return str(state)


def _connection_line(connection: LocalConnection) -> str:
    # The round-trip time is omitted so that consecutive pages can be compared.
    omitted = ("name", ROUND_TRIP)
    attributes = {key: value for key, value in (connection["Attrs"] or {}).items() if key not in omitted}
    text = " ".join(f"{key}={_format_attribute(value)}" for key, value in sorted(attributes.items()))
    arrow = _arrow(connection["Outbound"])
    address = connection["Address"]
    state = connection["State"]
    return f"{arrow} {address:<21} {state:<11} {connection['Info']} {text}\n"


def _format_attribute(value: str | int | bool) -> str:
    return str(value).lower() if isinstance(value, bool) else str(value)


def _arrow(outbound: bool) -> str:
    return "->" if outbound else "<-"


def _counts(pairs: Iterable[tuple[str, int]]) -> str:
    return ", ".join(f"{count} {label}" for label, count in pairs if count)


def _lines(*pairs: tuple[str, object]) -> str:
    return "".join(f"{label:>15}: {value}\n" for label, value in pairs)
