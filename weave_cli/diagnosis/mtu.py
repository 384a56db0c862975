"""Whether the hosts and their containers agree on the MTU. No I/O."""

from __future__ import annotations

from collections.abc import Container, Iterator
from typing import Final

from weave_cli.base.fixes import NO_FIX, Fix, advise, decide
from weave_cli.diagnosis.decisions import advise_on_fixed_mtu
from weave_cli.diagnosis.findings import SEE_DOCTOR, Finding, note, ok, warning
from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.router_api.report.mtu import MtuReport, PeerMtu

#: A restart is no remedy: without the plugin, a container on one of its networks would stay down.
ADJUST_BY_PLUGIN: Final = decide(
    "The plugin adjusts running containers, but stays part of this host's configuration",
    "weave relaunch --recreate plugin",
)
#: Restarting containers one by one does not help, because new ones get the MTU of those that run.
ADJUST_CONTAINERS: Final = ADJUST_BY_PLUGIN + advise("Or stop all of them for ten seconds.")


def is_at_minimum(mtu: MtuReport | None) -> bool:
    """Whether the MTU is as low as it falls by itself, so that narrower paths are expected."""
    return mtu is not None and mtu["Value"] == MIN_IPV6_MTU and (mtu["HasIpv6"] or not mtu["IsExplicit"])


def find_larger_containers(mtu: MtuReport | None) -> Finding | None:
    """Describe the containers of this host, or else of others, that keep too large an MTU."""
    if mtu is None or "Wanted" not in mtu:
        return None
    why = "their large packets to hosts with a lower MTU need sleeve, or are refused"
    if mtu["Kept"] > mtu["Wanted"]:
        message = f"containers on this host keep an MTU of {mtu['Kept']}, but the mesh needs {mtu['Wanted']}"
        if mtu["Kept"] > mtu["Value"]:  # doctor names each container that exceeds its bridge's MTU
            return warning("containers.mtu", message, why=why, fix=SEE_DOCTOR)
        return warning("connections.kept-mtu", message, why=why, fix=ADJUST_CONTAINERS)
    if hosts := ", ".join(mtu["KeptBy"]):
        message = f"containers on {hosts} keep a larger MTU than the {mtu['Wanted']} that the mesh needs"
        return warning("connections.kept-mtu", message, why=why, fix=advise(f"on {hosts}: weave doctor"))
    return None


def check_agreement(
    mtu: MtuReport, own_name: str, slowed: Container[str], *, can_fragment: bool
) -> Iterator[Finding]:
    """`slowed`: the names of the peers whose connections have left the kernel for lost large packets.

    `can_fragment`: WireGuard is in use, and no path is known to drop its fragments.
    """
    yield from _check_low_mtu(mtu, can_fragment=can_fragment)
    if larger := find_larger_containers(mtu):
        yield larger.affecting(own_name)
        return  # the hosts differ until that is fixed
    if mtu["LoweredFor"]:
        yield ok(
            "connections.agreed-mtu",
            f"the hosts use an MTU of {mtu['Value']} instead of {mtu['Uplink']}, for {mtu['LoweredFor']}",
        )
    for peer in mtu["Mismatches"]:
        ours = _describe(mtu["Value"], is_explicit=mtu["IsExplicit"])
        theirs = _describe(peer["Mtu"], is_explicit=peer["IsExplicit"])
        yield (warning if peer["Name"] in slowed else note)(
            "connections.mtu-mismatch",
            f"this host has {ours}, but {peer['NickName']} has {theirs}",
            why="traffic between them needs sleeve, which is slower",
            fix=advise_on_mismatch(mtu, peer),
        )


def _check_low_mtu(mtu: MtuReport, *, can_fragment: bool) -> Iterator[Finding]:
    value = mtu["Value"]
    if 0 < mtu.get("Kept", 0) < mtu["Wanted"]:
        message = f"containers on this host hold the MTU of all hosts at {value} instead of {mtu['Wanted']}"
        yield note("connections.held-mtu", message, fix=ADJUST_CONTAINERS)
    elif value < MIN_IPV6_MTU and mtu["LoweredFor"]:
        yield note(
            "connections.low-mtu",
            f"an MTU of {value} is too low for IPv6, and may be for QUIC, also within one host",
            why="another host has WEAVE_MTU, or containers that keep this MTU",
            fix=advise_on_fixed_mtu(MIN_IPV6_MTU),
        )
    elif is_at_minimum(mtu) and not mtu["IsExplicit"] and mtu.get("Narrowest", value) < value:
        # An explicit MTU ends the limit on the route in the tunnel, but not that of the default route.
        helps = can_fragment and mtu["Uplink"] >= value
        fix = advise("WireGuard in a VPN can fragment, slowly.") + advise_on_fixed_mtu(value, "On both hosts")
        yield note(
            "connections.narrow-path",
            f"a path to another host has room for {mtu['Narrowest']} bytes of a container's packet",
            why="TCP adapts, and UDP after losing one datagram; QUIC needs 1228 bytes on that path",
            fix=fix if helps else NO_FIX,
        )


def _describe(mtu: int, *, is_explicit: bool) -> str:
    return f"WEAVE_MTU={mtu}" if is_explicit else f"an MTU of {mtu}"


def advise_on_mismatch(mtu: MtuReport, peer: PeerMtu) -> Fix:
    """The host with the larger MTU has to change, unless IPv6 needs that MTU."""
    cost, unset = "The hosts then choose the MTU themselves", "weave relaunch --unset WEAVE_MTU"
    there = f"On {peer['NickName']}"
    if mtu["IsExplicit"] and mtu["Value"] > peer["Mtu"]:
        return decide(cost, unset)
    if peer["IsExplicit"]:
        return decide(cost, unset, when=there)
    return advise(f"{there}, upgrade weave.") + advise_on_fixed_mtu(mtu["Value"], there)
