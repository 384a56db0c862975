"""Reads the structured fields of connections in a report. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from weave_cli.base.connection_failures import Failure, FailureCode, MergeObstacle, MeshSide, MeshSides
from weave_cli.router_api.report.mesh import (
    KERNEL_OVERLAYS,
    FailureFields,
    FallbackCode,
    LocalConnection,
    OverlayFallback,
    PeerLabel,
    RefusedHost,
    Router,
    UnreachablePeer,
)

NO_FAILURE: Final = Failure("")
LIVE_STATES: Final = ("established", "pending")


def format_failure(failure: Failure | None) -> FailureFields:
    """Return the report keys for a failure; the inverse of `find_failure` and `find_refusal`."""
    if failure is None:
        return {}
    fields: FailureFields = {"ErrorCode": failure.code.value}
    if failure.skew_s is not None:
        fields["ClockSkew"] = failure.skew_s
    if sides := failure.sides:
        fields["Meshes"] = {
            "Ours": {"Addresses": sides.ours.addresses, "Obstacle": sides.ours.obstacle.value},
            "Theirs": {"Addresses": sides.theirs.addresses, "Obstacle": sides.theirs.obstacle.value},
            "IsOursSmaller": sides.is_ours_smaller,
        }
    return fields


def find_failure(connection: LocalConnection) -> Failure:
    """Return why the last attempt to connect failed; NO_FAILURE if none did."""
    if connection["State"] in LIVE_STATES:
        return NO_FAILURE
    return _read_failure(connection.get("Error", ""), connection)


def find_refusal(host: RefusedHost | UnreachablePeer) -> Failure:
    """Return why a host was refused; NO_FAILURE if it was not."""
    return _read_failure(host["Refusal"], host)


def _read_failure(message: str, fields: FailureFields) -> Failure:
    code = FailureCode(fields.get("ErrorCode", FailureCode.OTHER))
    sides = None
    if meshes := fields.get("Meshes"):
        uses = (meshes["Ours"], meshes["Theirs"])
        ours, theirs = (MeshSide(use["Addresses"], MergeObstacle(use["Obstacle"])) for use in uses)
        sides = MeshSides(ours, theirs, meshes["IsOursSmaller"])
    return Failure(message, code, fields.get("ClockSkew"), sides)


def is_self(connection: LocalConnection) -> bool:
    """Whether the target is this host. That is not an error: users give all hosts the same list of peers."""
    return find_failure(connection).code is FailureCode.SELF_CONNECTION


def is_needed(connection: LocalConnection) -> bool:
    """Whether a connection or target should lead to a peer.

    False for a target at which no peer is expected: this host, one that has left the mesh, or one that is
    connected in the other IP family.
    """
    return not (is_self(connection) or connection.get("HasLeft") or connection.get("UsesOtherFamily"))


def find_peer(connection: LocalConnection) -> PeerLabel | None:
    """Return the peer at the other end; None for a target without a connection."""
    return connection.get("Peer") if connection["State"] in LIVE_STATES else None


def is_encrypted(connection: LocalConnection) -> bool:
    return connection.get("Encrypted", False)


def find_fallback(connection: LocalConnection) -> OverlayFallback | None:
    """Return the kernel overlay that the connection does not use and why, if the router reports one."""
    return connection.get("Fallback")


def find_slowdown(connection: LocalConnection) -> OverlayFallback | None:
    """Return the fallback only if it is unintended: both hosts want a kernel overlay, but none is in use."""
    fallback = find_fallback(connection)
    if fallback is None or (connection["Attrs"] or {}).get("name") in KERNEL_OVERLAYS:
        return None
    return None if fallback["Code"] in (FallbackCode.NOT_OFFERED, FallbackCode.NOT_ENCRYPTED) else fallback


def find_live_connections(router: Router) -> dict[str, LocalConnection]:
    """Return our connections by peer name, preferring the established one if a peer has several."""
    live: dict[str, LocalConnection] = {}
    for connection in router["Connections"]:
        peer = find_peer(connection)
        if peer and (peer["Name"] not in live or connection["State"] == "established"):
            live[peer["Name"]] = connection
    return live


def may_be_blocked(connections: Sequence[LocalConnection]) -> bool:
    """Whether a firewall could explain missing or slow connections."""
    others = list(filter(is_needed, connections))
    if not others or any(connection["State"] != "established" for connection in others):
        return True
    fallbacks = filter(None, map(find_fallback, others))
    return any(fallback["Code"] == FallbackCode.NO_HEARTBEATS for fallback in fallbacks)


def uses_wireguard(router: Router) -> bool:
    return any((connection["Attrs"] or {}).get("name") == "wireguard" for connection in router["Connections"])
