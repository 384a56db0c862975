"""Compares the MTU of containers with that of the host's network, and with the one that new ones get."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.base.fixes import advise
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.advice import advise_on_mtu
from weave_cli.diagnosis.connections import uses_wireguard
from weave_cli.diagnosis.findings import Finding, note, ok, warning
from weave_cli.diagnosis.mtu import ADJUST_BY_PLUGIN, is_at_minimum
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.host.devices.port_mtus import read_network_mtu
from weave_cli.host.netlink.routes import read_underlay_mtu
from weave_cli.local.smaller_mtus import SmallerMtu, find_smaller_mtus
from weave_cli.net.overlays import IPV6_OVERHEAD, VXLAN_OVERHEAD, WIREGUARD_OVERHEAD
from weave_cli.router_api.report.mesh import Router


def check_mtu(context: CheckContext) -> Iterator[Finding]:
    if context.report is None:
        return
    if bridge := read_bridge():
        yield check_own_mtu(context.report["Router"], read_network_mtu(bridge.mtu), read_underlay_mtu())
    if context.client is not None:
        for smaller in find_smaller_mtus(context.client):
            yield explain_smaller(smaller)


def check_own_mtu(router: Router, mtu: int, underlay_mtu: int) -> Finding:
    """`mtu` is that of the bridge and containers, `underlay_mtu` that of the device to other hosts."""
    overhead = VXLAN_OVERHEAD
    if uses_wireguard(router):
        overhead += WIREGUARD_OVERHEAD
    if any(each["Address"].startswith("[") and each["Attrs"] for each in router["Connections"]):
        overhead += IPV6_OVERHEAD
    needed = mtu + overhead
    if needed <= underlay_mtu:
        return ok("connections.own-mtu", f"container MTU {mtu}, host network MTU {underlay_mtu}")
    if is_at_minimum(router.get("Mtu")):
        return note(
            "connections.own-mtu", f"the host's network is too narrow for whole packets of {mtu} bytes"
        )
    return warning(
        "connections.own-mtu",
        f"an MTU of {mtu} needs packets of {needed} bytes between hosts, but the network device allows"
        f" {underlay_mtu}",
        why="large packets are fragmented or lost",
        fix=advise_on_mtu(underlay_mtu - overhead, router),
    )


def explain_smaller(smaller: SmallerMtu) -> Finding:
    name = smaller.container or f"on port {smaller.port.name}"
    fix = ADJUST_BY_PLUGIN
    if smaller.container is None:
        fix += advise("Or detach it and attach it again.")
    return warning(
        "containers.small-mtu",
        f"container {name} has an MTU of {smaller.port.mtu}, but new containers get {smaller.wanted}",
        why="larger datagrams to it are lost",
        fix=fix,
    )
