"""Builds, starts and stops the data path."""

from __future__ import annotations

import asyncio
import random
from typing import Final

from weave_cli.base.peer_names import PeerName
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel
from weave_cli.host.system.own_addresses import list_external_addresses
from weave_cli.net.addresses import is_ipv6
from weave_cli.net.ipv6 import Ipv6Subnets
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.announcer import Announcer
from weave_cli.router.datapath.datapath import DataPath
from weave_cli.router.datapath.exposures import ExposureManager
from weave_cli.router.datapath.mac_withdrawal import MacWithdrawal
from weave_cli.router.datapath.mtu.channel import CHANNEL as MTU_CHANNEL
from weave_cli.router.datapath.mtu.service import MtuService, MtuUsers
from weave_cli.router.datapath.settings import DataPathSettings
from weave_cli.router.datapath.shortcut.service import Shortcut
from weave_cli.router.mesh import ipv6_notice
from weave_cli.router_api.report.reports import Report

#: Stored, so that the IPv6 devices exist from the start after a reboot.
_USES_IPV6_KEY: Final = "uses_ipv6"


class DataPathSubsystem(Subsystem):
    """The host's network devices, the overlays, and the addresses of `weave expose`."""

    def __init__(self, context: RouterContext, mtu_users: MtuUsers) -> None:
        options = context.options
        self._store = context.store
        self.ipv6 = ipv6_notice.Ipv6Notice(is_in_use=self._detect_ipv6(context), on_first_use=self._use_ipv6)
        settings = DataPathSettings(
            name=context.name,
            mesh_port=options.port,
            host=options.host,
            mtu=options.mtu,
            docker_bridge=options.docker_bridge,
            control_address=options.http_address,
            dns_address=options.dns_listen[0] if options.dns_listen and options.dns_follows_bridge else "",
            wants_vxlan=options.wants_fastdp,
            clear_sources=None if options.password_file is None else options.trusted_subnets,
            uses_ipv6=self.ipv6.is_in_use,
            limit=context.limit,
        )
        self.core = DataPath(settings, rng=random.Random(context.uid + 1))
        self.mtu = MtuService(context, self.core, mtu_users, expects_ipv6=self.ipv6.is_in_use)
        self._mtu_task: asyncio.Task[None] | None = None
        self.mac_withdrawal = MacWithdrawal(context, self.core.forget_macs)
        self.announcer = Announcer(context.clock)
        self.core.connections.report_routes_to(self.announcer.set_routed)
        self.shortcut = Shortcut(is_enabled=options.wants_shortcut)
        self.ipv6_subnets = Ipv6Subnets(
            is_on=options.ipv6 or options.ipv6_subnet is not None,
            default=options.default_subnet,
            chosen=options.ipv6_subnet,
        )
        self.exposures = ExposureManager(
            context.store, self.core.upkeep.set_exposures, context.pump.confirm, self.ipv6_subnets
        )
        self.channels = {ipv6_notice.CHANNEL: self.ipv6, MTU_CHANNEL: self.mtu.channel}

    def add_to(self, report: Report) -> None:
        if mtu := self.mtu.report():
            report["Router"]["Mtu"] = mtu
        if problems := self.core.list_device_problems():
            report["DeviceProblems"] = problems

    def set_silent(self, silent: frozenset[PeerName]) -> None:
        self.announcer.set_silent(silent)

    async def start(self) -> None:
        await self.core.prepare(await self.mtu.choose_initial())
        await self.core.open()
        self._mtu_task = supervise("MTU", self.mtu.run)
        self.mac_withdrawal.start()
        self.announcer.start()
        self.shortcut.start()

    def stop_timers(self) -> None:
        self.mac_withdrawal.stop()
        self.announcer.stop()

    async def stop(self) -> None:
        if self._mtu_task:
            await cancel(self._mtu_task)
        await self.shortcut.stop()
        await self.core.close()

    def _detect_ipv6(self, context: RouterContext) -> bool:
        """Whether the mesh uses IPv6 between hosts.

        A host that is launched without IPv4 does not wait for its first IPv6 connection. A restarting host
        does, because it may not have received its IPv4 address yet.
        """
        if self._store.find_text(_USES_IPV6_KEY) is not None:
            return True
        if context.resumes:
            return False
        host = context.options.host
        addresses = list_external_addresses() if host in (None, "::") else [host or ""]
        if is_in_use := any(map(is_ipv6, addresses)):
            self._store.save_text(_USES_IPV6_KEY, "yes")
        return is_in_use

    def _use_ipv6(self) -> None:
        self._store.save_text(_USES_IPV6_KEY, "yes")
        self.core.use_ipv6()
