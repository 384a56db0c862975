"""Router reports for meshes of any size and shape, with the fields that router/reporting.py sends."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping

from weave_cli import __version__
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.diagnosis.connections import format_failure
from weave_cli.router_api.report.ipam import RingEntry
from weave_cli.router_api.report.mesh import ROUND_TRIP, FallbackCode, LocalConnection, Peer, RefusedHost
from weave_cli.router_api.report.reports import NO_VERSION_CHECK, Report

Pair = tuple[int, int]

NO_ROUTER = Failure("connect: connection refused", FailureCode.CONNECTION_REFUSED)
NO_RESPONSE = Failure("i/o timeout", FailureCode.DIAL_TIMEOUT)
NO_ROUTE = Failure("connect: no route to host", FailureCode.UNREACHABLE)
WRONG_PASSWORD = Failure(
    "Unable to decrypt TCP msg: the password of the peer is not ours", FailureCode.WRONG_PASSWORD
)


def name_of(number: int) -> str:
    """Return the peer name of host 1, 2, ..."""
    return f"7a:42:00:00:00:{number:02x}"


def mesh_report(
    count: int,
    *,
    missing: Collection[Pair] = (),
    pending: Collection[Pair] = (),
    one_sided: Collection[Pair] = (),
    is_line: bool = False,
    by_sleeve: Collection[int] = (),
    is_encrypted: bool = False,
    in_clear: Collection[int] = (),
    dead_targets: Iterable[str] = (),
    gone: Iterable[str] = (),
    nicknames: Mapping[int, str] | None = None,
) -> Report:
    """Return the report of host 1. Pairs have the smaller number first; in one-sided ones the second lags."""
    labels = {number: f"host{number}" for number in range(1, count + 1)} | dict(nicknames or {})

    def are_linked(host: int, other: int) -> bool:
        pair = (min(host, other), max(host, other))
        return abs(host - other) == 1 if is_line else host != other and pair not in missing

    def is_established(host: int, other: int) -> bool:
        pair = (min(host, other), max(host, other))
        return pair not in pending and not (pair in one_sided and host > other)

    peers: list[Peer] = [
        {
            "Name": name_of(host),
            "NickName": labels[host],
            "UID": host,
            "ShortID": host,
            "Version": 1,
            "Connections": [
                {
                    "Name": name_of(other),
                    "NickName": labels[other],
                    "Address": f"10.0.0.{other}:6783",
                    "Outbound": host < other,
                    "Established": is_established(host, other),
                }
                for other in labels
                if are_linked(host, other)
            ],
        }
        for host in labels
    ]
    connections = [
        _connection(
            other,
            labels[other],
            is_pending=(1, other) in pending,
            is_sleeve=other in by_sleeve,
            encryption="" if not is_encrypted else "unencrypted " if other in in_clear else "encrypted   ",
        )
        for other in labels
        if are_linked(1, other)
    ]
    connections += (failed_target(address) for address in dead_targets)
    entries: list[RingEntry] = [
        {
            "Token": "10.32.0.0",
            "Size": 1000,
            "Peer": "7a:42:00:00:ff:ff",
            "Nickname": nickname,
            "IsKnownPeer": False,
            "Version": 1,
        }
        for nickname in gone
    ]
    return {
        "Ready": True,
        "Version": __version__,
        "VersionCheck": NO_VERSION_CHECK,
        "Router": {
            "Protocol": "weave",
            "ProtocolMinVersion": 1,
            "ProtocolMaxVersion": 2,
            "Encryption": is_encrypted,
            "PeerDiscovery": True,
            "Name": name_of(1),
            "NickName": labels[1],
            "Port": 6783,
            "Peers": peers,
            "UnicastRoutes": [
                {
                    "Dest": name_of(other),
                    "Via": "00:00:00:00:00:00" if other == 1 else name_of(2 if is_line else other),
                }
                for other in labels
            ],
            "BroadcastRoutes": [],
            "Connections": connections,
            "UnreachablePeers": [],
            "SilentPeers": [],
            "RefusedHosts": [],
            "TerminationCount": 0,
            "Targets": [],
            "OverlayDiagnostics": {},
            "TrustedSubnets": [],
            "Interface": "",
            "CaptureStats": None,
            "MACs": None,
        },
        "IPAM": {
            "Paxos": None,
            "Range": "10.32.0.0/12",
            "RangeNumIPs": 1 << 20,
            "ActiveIPs": 1,
            "DefaultSubnet": "10.32.0.0/12",
            "Entries": entries,
            "PendingClaims": None,
            "PendingAllocates": None,
        },
    }


def absent_host_report(
    *,
    seconds: int = 600,
    refusal: Failure | None = None,
    address: str = "10.0.0.7",
    failure: Failure | None = None,
) -> Report:
    """host7 owns 1000 addresses and is absent; `failure` ended our last attempt to connect to it."""
    report = mesh_report(2, gone=["host7"])
    if failure:
        report["Router"]["Connections"].append(failed_target("10.0.0.7:6783", failure))
    report["Router"]["UnreachablePeers"] = [
        {
            "Name": "7a:42:00:00:ff:ff",
            "NickName": "",
            "Address": address,
            "Seconds": seconds,
            "Refusal": str(refusal or ""),
            **format_failure(refusal),
        }
    ]
    return report


def troubled_report(count: int) -> Report:
    """host3 is slow, and host7 has just stopped responding."""
    report = mesh_report(count, by_sleeve={3})
    for connection in report["Router"]["Connections"]:
        connection["Seconds"] = 7200
    report["Router"]["SilentPeers"] = [
        {"Name": name_of(7), "NickName": "host7", "Address": "10.0.0.7", "Seconds": 40}
    ]
    return report


def _connection(
    number: int, nickname: str, *, is_pending: bool, is_sleeve: bool, encryption: str
) -> LocalConnection:
    peer = f"{name_of(number)}({nickname})"
    overlay = "none" if is_pending else "sleeve" if is_sleeve else "vxlan"
    attributes: dict[str, str | int | bool] = {"name": overlay, "mtu": 1438 if is_sleeve else 1450}
    attributes[ROUND_TRIP] = 100 * number
    if encryption.startswith("encrypted"):
        attributes["encrypted"] = True
    connection: LocalConnection = {
        "Address": f"10.0.0.{number}:6783",
        "Outbound": True,
        "State": "pending" if is_pending else "established",
        "Info": f"{encryption}{overlay:<6} {peer}",
        "Attrs": None if is_pending else attributes,
        "Peer": {"Name": name_of(number), "NickName": nickname},
        "Encrypted": encryption.startswith("encrypted"),
    }
    if is_sleeve and not is_pending:
        attributes["vxlan"] = reason = f"no heartbeats through UDP port 6784 from {nickname} for 5 s"
        connection["Fallback"] = {
            "Overlay": "vxlan",
            "Reason": reason,
            "Code": FallbackCode.NO_HEARTBEATS,
            "Port": 6784,
        }
    return connection


def failed_target(address: str, failure: Failure | None = None) -> LocalConnection:
    """By default, no router runs at the address."""
    failure = failure or Failure(f"dial tcp {address}: {NO_ROUTER}", NO_ROUTER.code)
    return {
        "Address": address,
        "Outbound": True,
        "State": "failed",
        "Info": f"{failure}, retry: never",
        "Attrs": None,
        "Error": failure.message,
        **format_failure(failure),
    }


def refused_host(address: str, failure: Failure = WRONG_PASSWORD, seconds: int = 60) -> RefusedHost:
    return {"Address": address, "Refusal": failure.message, "Seconds": seconds, **format_failure(failure)}
