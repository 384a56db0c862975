"""`weave status -o json`, built from the router's report. A page imports what only it needs."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Container, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.constants import MESH_NETWORK, SWARM_DRIVER
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import Settings
from weave_cli.cli.output.result import Data, Output
from weave_cli.cli.status.service_table import services_as_data
from weave_cli.diagnosis.findings import Finding
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.limited_names import read_names
from weave_cli.diagnosis.networks import ASK_DOCTOR, advise_on_problem
from weave_cli.diagnosis.services import UNREACHABLE, assess_addresses, find_unreachable
from weave_cli.diagnosis.summary import reach_verdict
from weave_cli.local.status import DaemonStatus, read_daemon_status, read_report
from weave_cli.router_api.container_records import Health
from weave_cli.router_api.report.dns import Dns, DnsContainer, list_live_names
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.report.ipam import Ipam, find_ring_state, list_owners
from weave_cli.router_api.report.leaks import Leaks
from weave_cli.router_api.report.mesh import CONNECTION_STATES, Peer, PeerConnection
from weave_cli.router_api.report.networks import NetworkProblem
from weave_cli.router_api.report.reports import Report, Storage
from weave_cli.router_api.responses import NoAllocatorError, NoDnsError
from weave_cli.router_api.sync import STATUS_TIMEOUT_S

if TYPE_CHECKING:
    from weave_cli.cli.status.topology import HostLink


def emit_status(
    page: str, settings: Settings, output: Output, read_pending: Callable[[], Sequence[Finding] | None]
) -> bool:
    """Emit a page or the overview, and return whether the router is ready."""
    try:
        report = read_report(settings, STATUS_TIMEOUT_S)
    except RouterError:
        if not page:  # the plugin and proxy may still be running
            output.emit("Status", overview(None, read_daemon_status(settings), None))
        raise
    if page:
        kind, make_data = _PAGES[page]
        output.emit(kind, make_data(report))
    else:
        output.emit("Status", overview(report, read_daemon_status(settings), read_pending()))
    if not report["Ready"]:
        output.fail(
            RouterError("the router is not ready yet", hint="Try again soon.", code=Code.ROUTER_NOT_READY)
        )
    return report["Ready"]


def overview(
    report: Report | None, services: DaemonStatus, pending: Sequence[Finding] | None
) -> dict[str, Any]:
    """Return the data of `weave status`; components that are disabled or not running are null."""
    names = None if report is None else read_names(report)
    return {
        "ready": report is not None and report["Ready"],
        "verdict": _verdict(report, pending),
        "version": None if report is None else report["Version"],
        "router": None if report is None else _router(report),
        "ipam": None if report is None or "IPAM" not in report else _ipam_overview(report["IPAM"]),
        "dns": None if names is None else _dns_overview(names),
        "exposures": [] if report is None else list(map(_exposure, report.get("Exposures", ()))),
        "deviceProblems": [] if report is None else _device_problems(report),
        "networkProblems": [] if report is None else list(map(_problem, report.get("NetworkProblems", ()))),
        "duplicateAddresses": [] if report is None else _duplicates(report),
        "overlappingNetworks": [] if report is None else _overlaps(report),
        "otherVersions": {} if report is None else report.get("OtherVersions", {}),
        "plugin": {"driver": "weave", "leaks": _leaks(services.leaks)} if services.has_plugin else None,
        "proxy": {"addresses": list(services.proxy)} if services.proxy else None,
        "storage": None if report is None or "Storage" not in report else _storage(report["Storage"]),
        "swarmPlugin": {"driver": SWARM_DRIVER} if services.has_swarm_plugin else None,
    }


def _verdict(report: Report | None, pending: Sequence[Finding] | None) -> dict[str, Any]:
    if report is None:
        problem = "the router does not respond"
        return {"healthy": False, "summary": problem, "problems": [problem], "unchecked": []}
    verdict = reach_verdict(report, pending)
    hosts = (f"{host.label} is {host.state}: {host.reason}" for host in verdict.hosts if host.needs_attention)
    return {
        "healthy": verdict.is_healthy,
        "summary": verdict.summary,
        "problems": [*verdict.problems, *hosts, *verdict.losses],
        "unchecked": verdict.unchecked,
    }


def _device_problems(report: Report) -> list[dict[str, str]]:
    return [{"device": row["Device"], "code": row["Code"]} for row in report.get("DeviceProblems", ())]


def _exposure(exposure: ExposureStatus) -> dict[str, Any]:
    return {
        "network": exposure["Network"] or None,
        "addresses": exposure["Addresses"],
        "allowFrom": exposure["AllowFrom"],
        "dnsServer": exposure["DNSServer"] or None,
        "error": exposure["Error"] or None,
    }


def _problem(problem: NetworkProblem) -> dict[str, Any]:
    return {
        "network": problem["Network"],
        "host": problem["NickName"],
        "state": problem["State"],
        "details": problem["Details"],
        "fix": str(advise_on_problem(problem)) or None,
    }


def _duplicates(report: Report) -> list[dict[str, Any]]:
    return [
        {
            "address": duplicate["Address"],
            "users": [
                {
                    "host": user["NickName"],
                    "container": user["Container"] or None,
                    "network": user["Network"],
                    "fix": None if user["IsRightful"] else ASK_DOCTOR,
                }
                for user in duplicate["Users"]
            ],
        }
        for duplicate in report.get("DuplicateAddresses", ())
    ]


def _overlaps(report: Report) -> list[dict[str, Any]]:
    return [
        {"network": overlap["Network"], "overlaps": overlap["OtherNetwork"]}
        for overlap in report.get("OverlappingNetworks", ())
    ]


def _storage(storage: Storage) -> dict[str, Any]:
    return {
        "file": storage["File"],
        "disk": storage["Disk"],
        "freeBytes": storage["FreeBytes"],
        "error": storage["Error"] or None,
    }


def _leaks(leaks: Leaks | None) -> dict[str, dict[str, int]] | None:
    return None if leaks is None else {"suspected": dict(leaks.suspected), "removed": dict(leaks.removed)}


def targets(report: Report) -> dict[str, Any]:
    return {"targets": list(report["Router"]["Targets"] or ())}


def connections(report: Report) -> dict[str, Any]:
    """Return the data of `weave status connections`; the peer is null if it is unknown."""
    router = report["Router"]
    known = {
        (link["Address"], link["Outbound"]): link
        for peer in router["Peers"]
        if peer["Name"] == router["Name"]
        for link in peer["Connections"] or ()
    }
    rows = []
    for connection in router["Connections"]:
        peer = known.get((connection["Address"], connection["Outbound"]))
        attributes = dict(connection["Attrs"] or {})
        rows.append(
            {
                "address": connection["Address"],
                "outbound": connection["Outbound"],
                "state": connection["State"],
                "peer": None if peer is None else _name(peer),
                "overlay": attributes.pop("name", None),
                "attributes": attributes,
                "info": connection["Info"],
            }
        )
    return {"connections": rows}


def members(report: Report) -> Data:
    from weave_cli.cli.members.table import members_as_data

    return members_as_data(report)


def peers(report: Report) -> dict[str, Any]:
    """Return the data of `weave status peers`: each known peer with its connections."""
    return {
        "peers": [
            {
                **_name(peer),
                "connections": [
                    {
                        "peer": _name(link),
                        "address": link["Address"],
                        "outbound": link["Outbound"],
                        "established": link["Established"],
                    }
                    for link in peer["Connections"] or ()
                ],
            }
            for peer in report["Router"]["Peers"]
        ]
    }


def dns(report: Report) -> dict[str, Any]:
    """Return the data of `weave status dns`, without removed names."""
    if (section := read_names(report)) is None:
        raise NoDnsError
    unreachable = find_unreachable(list_hosts(report))
    rows = assess_addresses(section, unreachable)
    return {
        "domain": section["Domain"],
        "entries": [
            {
                "name": entry["Hostname"],
                "address": entry["Address"],
                "container": entry["ContainerID"],
                "origin": entry["Origin"],
                "network": row.network or None,
                "service": row.service or None,
                "health": row.health or None,
            }
            for entry in list_live_names(section)
            for row in [rows[entry["Origin"], entry["ContainerID"], entry["Address"]]]
        ],
        "containers": [_container(record, unreachable) for record in section.get("Containers", ())],
    }


def _container(record: DnsContainer, unreachable: Container[str]) -> dict[str, Any]:
    health = UNREACHABLE if record["Origin"] in unreachable else record["Health"]
    return {
        "id": record["ContainerID"],
        "name": record["Name"],
        "origin": record["Origin"],
        "service": record["Service"] or None,
        "health": None if health == Health.NONE else health,
        "endpoints": [
            {
                "network": endpoint["Network"] or MESH_NETWORK,
                "addresses": endpoint["Addresses"],
                "names": endpoint["Names"],
            }
            for endpoint in record["Endpoints"]
        ],
    }


def ipam(report: Report) -> dict[str, Any]:
    """Return the data of `weave status ipam`: each peer's share of the range, this host first."""
    if (section := report.get("IPAM")) is None:
        raise NoAllocatorError
    own_name = report["Router"]["Name"]
    return {
        "range": section["Range"],
        "rangeAddresses": section["RangeNumIPs"],
        "state": str(find_ring_state(section)),
        "owners": [
            {
                "peer": {"name": owner.name, "nickname": owner.nickname},
                "addresses": owner.size,
                "share": owner.size / section["RangeNumIPs"],
                "reachable": owner.is_reachable,
                "active": section["ActiveIPs"] if owner.name == own_name else None,
            }
            for owner in list_owners(section, own_name)
        ],
    }


def topology(report: Report) -> dict[str, Any]:
    """Return the data of `weave status topology`, with null for what this host cannot know."""
    from weave_cli.cli.status.topology import read_topology

    mesh = read_topology(report)
    return {
        "self": mesh.own.name,
        "nodes": [
            {"name": node.name, "nickname": node.nickname, "hops": node.hops, "via": node.via}
            for node in mesh.nodes
        ],
        "links": [_link(link) for link in mesh.links],
        "absent": [{"label": peer.label, "reason": peer.reason} for peer in mesh.absent],
    }


def _link(link: HostLink) -> dict[str, Any]:
    return {
        "ends": list(link.ends),
        "state": link.state.value,
        "address": link.address,
        "overlay": link.overlay,
        "encrypted": link.is_encrypted,
        "roundTripMs": link.round_trip_ms,
        "mtu": link.mtu,
        "pathMtu": link.path_mtu,
        "trouble": link.trouble,
    }


def _router(report: Report) -> dict[str, Any]:
    router = report["Router"]
    states = Counter(connection["State"] for connection in router["Connections"])
    links = Counter(link["Established"] for peer in router["Peers"] for link in peer["Connections"] or ())
    return {
        "name": router["Name"],
        "nickname": router["NickName"],
        "protocol": {"lowest": router["ProtocolMinVersion"], "highest": router["ProtocolMaxVersion"]},
        "encryption": router["Encryption"],
        "peerDiscovery": router["PeerDiscovery"],
        "trustedSubnets": list(router["TrustedSubnets"]),
        "onlyNetworks": list(report.get("OnlyNetworks", ())),
        "missingAddress": router.get("MissingAddress"),
        "nameConflicts": [
            {
                "name": conflict["Name"],
                "nickname": conflict["NickName"],
                "original": conflict["Original"],
                "copy": conflict["Copy"],
            }
            for conflict in router.get("NameConflicts", ())
        ],
        "targets": len(router["Targets"] or ()),
        "connections": {
            "total": len(router["Connections"]),
            **{state: states[state] for state in CONNECTION_STATES},
        },
        "peers": {
            "total": len(router["Peers"]),
            "establishedConnections": links[True],
            "pendingConnections": links[False],
        },
    }


def _ipam_overview(section: Ipam) -> dict[str, Any]:
    paxos = section["Paxos"]
    return {
        "state": str(find_ring_state(section)),
        "quorum": None if paxos is None else {"needed": paxos["Quorum"], "known": paxos["KnownNodes"]},
        "refusal": section.get("Refusal"),
        "range": section["Range"],
        "defaultSubnet": section["DefaultSubnet"],
    }


def _dns_overview(section: Dns) -> dict[str, Any]:
    return {
        "domain": section["Domain"],
        "upstream": list(section["Upstream"]),
        "ttlSeconds": section["TTL"],
        "entries": sum(1 for _ in list_live_names(section)),
    }


def _name(peer: Peer | PeerConnection) -> dict[str, str]:
    return {"name": peer["Name"], "nickname": peer["NickName"]}


_PAGES: Final[Mapping[str, tuple[str, Callable[[Report], Data]]]] = {
    "targets": ("Targets", targets),
    "connections": ("Connections", connections),
    "members": ("Members", members),
    "peers": ("Peers", peers),
    "services": ("Services", services_as_data),
    "dns": ("Names", dns),
    "ipam": ("AddressShares", ipam),
    "topology": ("Topology", topology),
}
