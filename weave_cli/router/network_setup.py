"""Puts the parts for the networks of `weave network` together."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from weave_cli.base.names import PeerName
from weave_cli.router.datapath.datapath import DataPlane
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.mesh.node import MeshNode
from weave_cli.router.networks.channel import CHANNEL, NetworkChannel
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.placement import SubnetSurvey
from weave_cli.router.options import Options
from weave_cli.router.pump import Pump
from weave_cli.router.store.database import Store


def make_networks(
    options: Options,
    name: PeerName,
    *,
    node: MeshNode,
    store: Store,
    registry: NameRegistry | None,
    plane: DataPlane,
    pump: Pump,
    clock: Callable[[], float],
    survey: Callable[[], Awaitable[SubnetSurvey]],
    is_owner_away: Callable[[], bool],
    on_change: Callable[[], None],
) -> tuple[NetworkChannel, NetworkDirectory]:
    """survey: asks all hosts for free subnets; is_owner_away: whether a peer with addresses is not in the
    mesh; on_change: of the definitions.
    """

    def networks_changed() -> None:
        directory.save()
        tell_registry()
        on_change()

    def tell_registry() -> None:
        if registry:
            registry.set_isolated_subnets(directory.subnets())

    networks = NetworkChannel(
        name,
        node,
        on_change=lambda: plane.set_isolated_members(networks.members()),
        on_defined=networks_changed,
        is_anybody_away=is_owner_away,
    )
    directory = NetworkDirectory(
        networks,
        store,
        whole=options.address_range,
        default=options.default_subnet,
        nickname_of=node.nickname_of,
        clock=clock,
        pump=pump.run_for_caller,
        survey=survey,
        find_mtu=plane.upkeep.find_mtu,
    )
    directory.recall()
    plane.upkeep.has_ipv6_networks = lambda: options.ipv6 or bool(options.ipv6_subnet) or directory.has_ipv6()
    tell_registry()
    node.open_channel(CHANNEL, networks)

    def announce(vnis: frozenset[int]) -> None:
        networks.set_ours(vnis, clock())
        pump.run()

    plane.report_isolated_networks_to(announce)
    return networks, directory
