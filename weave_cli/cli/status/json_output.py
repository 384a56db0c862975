"""`weave status -o json`, made from the router's report."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Mapping
from typing import Any, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import RouterError
from weave_cli.base.names import SWARM_DRIVER
from weave_cli.base.settings import Settings
from weave_cli.cli.output.result import Data, Output
from weave_cli.cli.status.topology import Link, read_topology
from weave_cli.deploy.status import Services, read_report, read_services
from weave_cli.router_api.report.leaks import Leaks
from weave_cli.router_api.report.report_states import (
    CONNECTION_STATES,
    find_ring_state,
    list_owners,
    living_names,
)
from weave_cli.router_api.report.reports import Dns, Ipam, Peer, PeerConnection, Report
from weave_cli.router_api.report.storage import Storage
from weave_cli.router_api.responses import NoAllocator, NoDns


def answer_status(page: str, settings: Settings, output: Output) -> bool:
    """Answer with a page, or the overview; returns whether the router is ready."""
    try:
        report = read_report(settings)
    except RouterError:
        if not page:  # plugin and proxy may run all the same
            output.answer("Status", overview(None, read_services(settings)))
        raise
    if page:
        kind, make_data = _PAGES[page]
        output.answer(kind, make_data(report))
    else:
        output.answer("Status", overview(report, read_services(settings)))
    if not report["Ready"]:
        output.fail(
            RouterError("the router is not ready yet", hint="Try again soon.", code=Code.ROUTER_NOT_READY)
        )
    return report["Ready"]


def overview(report: Report | None, services: Services) -> dict[str, Any]:
    """`weave status`; parts that are switched off or do not run are null."""
    return {
        "ready": report is not None and report["Ready"],
        "version": None if report is None else report["Version"],
        "router": None if report is None else _router(report),
        "ipam": None if report is None or "IPAM" not in report else _ipam_overview(report["IPAM"]),
        "dns": None if report is None or "DNS" not in report else _dns_overview(report["DNS"]),
        "plugin": {"driver": "weave", "leaks": _leaks(services.leaks)} if services.has_plugin else None,
        "proxy": {"addresses": list(services.proxy)} if services.proxy else None,
        "storage": None if report is None or "Storage" not in report else _storage(report["Storage"]),
        "swarmPlugin": {"driver": SWARM_DRIVER} if services.has_swarm_plugin else None,
    }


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
    """`weave status connections`; the peer is null if it is unknown."""
    router = report["Router"]
    known = {
        (one["Address"], one["Outbound"]): one
        for peer in router["Peers"]
        if peer["Name"] == router["Name"]
        for one in peer["Connections"] or ()
    }
    found = []
    for one in router["Connections"]:
        peer = known.get((one["Address"], one["Outbound"]))
        attributes = dict(one["Attrs"] or {})
        found.append(
            {
                "address": one["Address"],
                "outbound": one["Outbound"],
                "state": one["State"],
                "peer": None if peer is None else _name(peer),
                "overlay": attributes.pop("name", None),
                "attributes": attributes,
                "info": one["Info"],
            }
        )
    return {"connections": found}


def peers(report: Report) -> dict[str, Any]:
    """`weave status peers`: each known peer with its connections."""
    return {
        "peers": [
            {
                **_name(peer),
                "connections": [
                    {
                        "peer": _name(one),
                        "address": one["Address"],
                        "outbound": one["Outbound"],
                        "established": one["Established"],
                    }
                    for one in peer["Connections"] or ()
                ],
            }
            for peer in report["Router"]["Peers"]
        ]
    }


def dns(report: Report) -> dict[str, Any]:
    """`weave status dns`, without removed names."""
    if (part := report.get("DNS")) is None:
        raise NoDns
    return {
        "domain": part["Domain"],
        "entries": [
            {
                "name": entry["Hostname"],
                "address": entry["Address"],
                "container": entry["ContainerID"],
                "origin": entry["Origin"],
            }
            for entry in living_names(part)
        ],
    }


def ipam(report: Report) -> dict[str, Any]:
    """`weave status ipam`: what each peer owns of the range, this host first."""
    if (part := report.get("IPAM")) is None:
        raise NoAllocator
    own_name = report["Router"]["Name"]
    return {
        "range": part["Range"],
        "rangeAddresses": part["RangeNumIPs"],
        "state": str(find_ring_state(part)),
        "owners": [
            {
                "peer": {"name": one.name, "nickname": one.nickname},
                "addresses": one.size,
                "share": one.size / part["RangeNumIPs"],
                "reachable": one.is_reachable,
                "active": part["ActiveIPs"] if one.name == own_name else None,
            }
            for one in list_owners(part, own_name)
        ],
    }


def topology(report: Report) -> dict[str, Any]:
    """`weave status topology`; null for what this host cannot know."""
    mesh = read_topology(report)
    return {
        "self": mesh.own.name,
        "nodes": [
            {"name": node.name, "nickname": node.nickname, "hops": node.hops, "via": node.via}
            for node in mesh.nodes
        ],
        "links": [_link(link) for link in mesh.links],
        "absent": [{"label": one.label, "reason": one.reason} for one in mesh.absent],
    }


def _link(link: Link) -> dict[str, Any]:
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
    states = Counter(one["State"] for one in router["Connections"])
    links = Counter(one["Established"] for peer in router["Peers"] for one in peer["Connections"] or ())
    return {
        "name": router["Name"],
        "nickname": router["NickName"],
        "protocol": {"lowest": router["ProtocolMinVersion"], "highest": router["ProtocolMaxVersion"]},
        "encryption": router["Encryption"],
        "peerDiscovery": router["PeerDiscovery"],
        "trustedSubnets": list(router["TrustedSubnets"]),
        "nameConflicts": [
            {
                "name": one["Name"],
                "nickname": one["NickName"],
                "original": one["Original"],
                "copy": one["Copy"],
            }
            for one in router.get("NameConflicts", ())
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


def _ipam_overview(part: Ipam) -> dict[str, Any]:
    paxos = part["Paxos"]
    return {
        "state": str(find_ring_state(part)),
        "quorum": None if paxos is None else {"needed": paxos["Quorum"], "known": paxos["KnownNodes"]},
        "refusal": part.get("Refusal"),
        "range": part["Range"],
        "defaultSubnet": part["DefaultSubnet"],
    }


def _dns_overview(part: Dns) -> dict[str, Any]:
    return {
        "domain": part["Domain"],
        "upstream": list(part["Upstream"]),
        "ttlSeconds": part["TTL"],
        "entries": sum(1 for _ in living_names(part)),
    }


def _name(peer: Peer | PeerConnection) -> dict[str, str]:
    return {"name": peer["Name"], "nickname": peer["NickName"]}


_PAGES: Final[Mapping[str, tuple[str, Callable[[Report], Data]]]] = {
    "targets": ("Targets", targets),
    "connections": ("Connections", connections),
    "peers": ("Peers", peers),
    "dns": ("Names", dns),
    "ipam": ("AddressShares", ipam),
    "topology": ("Topology", topology),
}
