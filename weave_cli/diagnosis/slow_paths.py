"""Explains paths that work, but are slower because of NAT or a kernel without WireGuard. No I/O."""

from __future__ import annotations

from typing import NamedTuple

from weave_cli.base.fixes import Fix, advise
from weave_cli.base.host_port import host_of
from weave_cli.diagnosis.connections import find_fallback, find_peer, find_slowdown
from weave_cli.router_api.report.mesh import FallbackCode, LocalConnection, NatPeer, Router


class NatEffect(NamedTuple):
    """An explanation of how NAT slows down a path.

    reason: short, for the other host's row. note: a sentence that names the host that is the cause.
    """

    reason: str
    note: str
    fix: Fix


def explain_relay(router: Router, name: str, label: str, relay: str) -> NatEffect | None:
    """Explain that NAT causes the traffic to a host to be relayed.

    None unless both hosts are behind NAT; otherwise one of them should be able to dial the other.
    """
    ours = find_nat(router, router["Name"])
    theirs = find_nat(router, name)
    port = router["Port"]
    if ours is None or theirs is None:
        return None
    hosts = f"{label} and this host"
    effect = f"so {relay} relays their traffic"
    ports = f"TCP port {port} and UDP ports {port} and {port + 1}"
    if set(ours["Public"]).isdisjoint(theirs["Public"]):
        fix = advise(f"for a direct path, forward {ports} to one of the two hosts")
        return NatEffect("behind another NAT", f"{hosts} are behind different NATs, {effect}", fix)
    if ours["Own"] and theirs["Own"]:
        obstacle = f"it does not respond at {' or '.join(theirs['Own'])}"
        fix = advise(f"if they are on one network, open {ports} between them")
    else:
        obstacle = "discovery is off"
        fix = advise("for a direct path, run 'weave connect' with its private address")
    return NatEffect("behind the same NAT", f"{hosts} are behind the same NAT, but {obstacle}, {effect}", fix)


def explain_sleeve(router: Router, connection: LocalConnection) -> NatEffect | None:
    """Explain that NAT causes a connection to use sleeve.

    None unless NAT keeps VXLAN from working. WireGuard passes through NAT, so its failures are real.
    """
    slowdown = find_slowdown(connection)
    peer = find_peer(connection)
    if not (slowdown and peer) or (slowdown["Overlay"], slowdown["Code"]) != (
        "vxlan",
        FallbackCode.NO_HEARTBEATS,
    ):
        return None
    if udp_source := connection.get("UdpSource"):
        return NatEffect(
            "UDP from a second address",
            f"{peer['NickName']} sends UDP from a second address ({udp_source}), so its traffic uses sleeve,"
            " which is slower",
            advise(
                f"vxlan needs that address in --allow-from, and UDP port {router['Port'] + 1} forwarded by"
                " any NAT, but an encrypted mesh needs neither"
            ),
        )
    if connection["Outbound"]:
        nat = find_nat(router, router["Name"])
        label = "this host"
        links = next(
            (other["Connections"] for other in router["Peers"] if other["Name"] == peer["Name"]), None
        )
        source = next((link["Address"] for link in links or () if link["Name"] == router["Name"]), "")
    else:
        nat = find_nat(router, peer["Name"])
        label = peer["NickName"]
        source = connection["Address"]
    if nat is None or host_of(source) not in nat["Public"]:
        return None
    return NatEffect(
        "through NAT",
        f"{label} is behind NAT ({host_of(source)}), so traffic through it uses sleeve, which is slower",
        advise(f"vxlan needs UDP port {router['Port'] + 1} forwarded, but an encrypted mesh does not"),
    )


def explain_missing_wireguard(router: Router, connection: LocalConnection) -> str:
    """Name the host because of which an encrypted connection cannot use WireGuard; empty if there is none."""
    fallback = find_fallback(connection)
    peer = find_peer(connection)
    effect = "so its traffic is encrypted by sleeve, which is slower"
    if fallback and fallback["Code"] == FallbackCode.NO_WIREGUARD:
        return f"the kernel of this host ({router['NickName']}) has no WireGuard, {effect}"
    if (
        fallback
        and peer
        and (fallback["Overlay"], fallback["Code"]) == ("wireguard", FallbackCode.NOT_OFFERED)
    ):
        return f"{peer['NickName']} does not offer WireGuard, {effect}"
    return ""


def find_nat(router: Router, name: str) -> NatPeer | None:
    return next((peer for peer in router.get("NatPeers", ()) if peer["Name"] == name), None)
