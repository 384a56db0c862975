"""Checks that the hosts agree on the MTU, and that no container is left with a smaller one."""

from __future__ import annotations

from collections.abc import Container, Iterator

from weave_cli.attach.smaller_mtus import SmallerMtu
from weave_cli.base.escaping import quote_argument
from weave_cli.cli.doctor.findings import Finding, note, ok, warning
from weave_cli.router_api.report.mtu import MtuReport, PeerMtu


def check_agreement(mtu: MtuReport, slowed: Container[str]) -> Iterator[Finding]:
    """`slowed`: the names of the peers whose connections have left the kernel for lost large packets."""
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
            why="traffic between them needs sleeve, which is several times slower",
            fix=_advise(mtu, peer),
        )


def _describe(mtu: int, *, is_explicit: bool) -> str:
    return f"WEAVE_MTU={mtu}" if is_explicit else f"an MTU of {mtu}"


def _advise(mtu: MtuReport, peer: PeerMtu) -> str:
    """The host with the larger MTU has to change, unless IPv6 needs that MTU."""
    if mtu["IsExplicit"] and mtu["Value"] > peer["Mtu"]:
        return "weave relaunch --unset WEAVE_MTU"
    if peer["IsExplicit"]:
        return f"# on {peer['NickName']}: weave relaunch --unset WEAVE_MTU"
    return f"# on {peer['NickName']}: upgrade weave, or run: WEAVE_MTU={mtu['Value']} weave relaunch"


def explain_smaller(smaller: SmallerMtu) -> Finding:
    if smaller.container is None:
        name = f"on port {smaller.port.name}"
        fix = "# detach it and attach it again, or launch the proxy, which raises the MTU"
    else:
        name = smaller.container
        fix = f"docker restart {quote_argument(name)}"
    return warning(
        "containers.small-mtu",
        f"container {name} has an MTU of {smaller.port.mtu}, but new containers get {smaller.wanted}",
        why="larger datagrams to it are lost",
        fix=fix,
    )
