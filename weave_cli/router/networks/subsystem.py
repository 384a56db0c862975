"""Builds the parts for `weave network`. They have no sockets or timers to start and stop."""

from __future__ import annotations

from collections.abc import Awaitable, Callable

from weave_cli.router.context import RouterContext
from weave_cli.router.datapath.datapath import DataPlane
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.placement import SubnetSurvey


class NetworksSubsystem:
    """Keeps the store, the data path and weaveDNS up to date with the networks."""

    def __init__(
        self,
        context: RouterContext,
        datapath: DataPlane,
        registry: NameRegistry | None,
        *,
        survey: Callable[[], Awaitable[SubnetSurvey]],
        is_owner_away: Callable[[], bool],
        on_defined: Callable[[], None],
    ) -> None:
        """registry: None without weaveDNS. For the callbacks, see NetworkChannel and NetworkDirectory."""
        options = context.options
        self._context = context
        self._registry = registry
        self._on_defined = on_defined
        self.channel: NetworkChannel = NetworkChannel(
            context.name,
            context.node,
            on_change=lambda: datapath.set_isolated_members(self.channel.members()),
            on_defined=self._definitions_changed,
            is_owner_away=is_owner_away,
        )
        self.directory = NetworkDirectory(
            self.channel,
            context.store,
            whole=options.address_range,
            default=options.default_subnet,
            nickname_of=context.node.nickname_of,
            clock=context.clock,
            pump=context.pump.run_for_caller,
            survey=survey,
            find_mtu=datapath.upkeep.find_mtu,
        )
        self.directory.restore()
        self._update_registry()
        datapath.upkeep.has_ipv6_networks = lambda: (
            options.ipv6 or bool(options.ipv6_subnet) or self.directory.has_ipv6()
        )
        datapath.report_isolated_networks_to(self._announce)

    def _definitions_changed(self) -> None:
        self.directory.save()
        self._update_registry()
        self._on_defined()

    def _update_registry(self) -> None:
        if self._registry:
            self._registry.set_isolated_subnets(self.directory.subnets())

    def _announce(self, vnis: frozenset[int]) -> None:
        self.channel.set_ours(vnis, self._context.clock())
        self._context.pump.run()
