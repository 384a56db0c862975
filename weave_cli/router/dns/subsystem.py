"""Builds, starts and stops weaveDNS."""

from __future__ import annotations

import socket
from collections.abc import Awaitable, Callable
from pathlib import Path

from weave_cli.base.constants import HOST_LINK_PREFIX, host_link
from weave_cli.base.escaping import escape_line
from weave_cli.base.peer_names import PeerName
from weave_cli.host.devices.veth import is_link_present
from weave_cli.host.firewall.facts import DnsRedirection
from weave_cli.host.system.host_names import follow_replaced_servers
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.dns.late_addresses import may_come_later
from weave_cli.router.dns.records.limited_resolver import LimitedResolver
from weave_cli.router.dns.records.messages import CHANNEL as RECORD_CHANNEL
from weave_cli.router.dns.records.replication import RecordReplicator
from weave_cli.router.dns.records.resolver import NameResolver
from weave_cli.router.dns.records.snapshot import save_record_snapshot, take_record_snapshot
from weave_cli.router.dns.records.stored_services import StoredServices
from weave_cli.router.dns.registry.previous_names import RecoveringNames
from weave_cli.router.dns.registry.registry import CHANNEL, CHANNEL6, NameRegistry
from weave_cli.router.dns.registry.stored_names import PersistentNames, save_name_snapshot, take_name_snapshot
from weave_cli.router.dns.reporting import report_containers, report_listed_networks, report_names
from weave_cli.router.dns.server.address import DnsAddressFollower
from weave_cli.router.dns.server.clients import RecursionPolicy
from weave_cli.router.dns.server.server import DnsServer
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router_api.report.reports import Report


class DnsSubsystem(Subsystem):
    """The name registry, the container records, the DNS server and the API's service for names."""

    def __init__(
        self,
        context: RouterContext,
        listen: tuple[str, int],
        *,
        redirect: Callable[[DnsRedirection], Awaitable[None]],
    ) -> None:
        """Build the parts of weaveDNS, and restore the previous run's names and records."""
        options = context.options
        store = context.store
        clock = context.clock
        self.registry = NameRegistry(
            name=context.name,
            domain=options.dns_domain,
            directory=context.node,
            default_subnet=options.default_subnet,
            to_unix=context.to_unix,
        )
        names = RecoveringNames(self.registry, take_name_snapshot(store, context.unix_time()), clock)
        self._context = context
        self._names = names
        #: Stops the servers inside networks.
        self.on_stop: list[Callable[[], None]] = []
        self.records = records = RecordReplicator(context.name, context.node)
        records.restore(take_record_snapshot(store, context.unix_time()), clock())
        inherited = _list_container_interfaces()
        records.table.expect_records_for(lambda: filter(is_link_present, inherited))
        self.services = StoredServices(store, records.table, context.node.is_known, context.unix_time)
        self.resolver = NameResolver(self.registry, names, records.table)
        if context.limit.names:
            self.resolver = LimitedResolver(self.registry, names, records.table, context.name, context.limit)
        self.is_complete = names.is_complete
        follows_bridge = options.dns_follows_bridge
        recursion = RecursionPolicy(options.dns_allow_recursion, options.docker_bridge)
        self.server = DnsServer(
            listen_address=listen[0],
            port=listen[1],
            registry=self.resolver,
            domain=self.registry.domain,
            ttl=options.dns_ttl,
            resolv_conf=Path(options.resolv_conf),
            read_replaced=follow_replaced_servers(options.resolv_conf),
            # The router must keep running if Docker has no bridge.
            freebind=follows_bridge or may_come_later(listen[0], options),
            is_complete=names.is_complete,
            # On Docker's bridge, the firewall blocks other machines.
            may_recurse=(lambda client: True) if follows_bridge else recursion.allows,
        )
        bridge = options.docker_bridge if follows_bridge else None
        self.follower = DnsAddressFollower(self.server, bridge, store, redirect=redirect)
        self.service = NameRecordService(
            self.registry,
            self.server,
            clock,
            context.pump.run,
            PersistentNames(store),
            names,
            records,
            set_port_published=self.follower.set_published,
        )
        self.channels = {CHANNEL: self.registry, CHANNEL6: self.registry.ipv6, RECORD_CHANNEL: records}
        self.timers = (self.registry, records)

    def add_to(self, report: Report) -> None:
        report["DNS"] = report_names(self.registry, self.server, self.records.table)
        if self.server.spare_port:
            report["DNS"]["SparePort"] = self.server.spare_port
        if self.follower.error:
            report["DNS"]["Error"] = escape_line(self.follower.error)
        if former := self.records.list_former():
            report["DNS"]["FormerContainers"] = report_containers(former)
        if self._context.limit.names:
            report["DNS"]["ListedNetworks"] = report_listed_networks(self._context.limit)

    def peers_forgotten(self, names: frozenset[PeerName]) -> None:
        self.registry.peers_forgotten(names, self._context.clock())

    def set_silent(self, silent: frozenset[PeerName]) -> None:
        self.registry.set_silent(silent)

    async def start(self) -> None:
        """Start serving. Raises HostError if weaveDNS cannot listen."""
        await self.follower.start(resumes=self._context.resumes)

    def save(self) -> None:
        """Save snapshots for the next run. Call this before connections close, which removes peers' names."""
        store = self._context.store
        now = self._context.unix_time()
        missing = () if self._names.is_complete() else self._names.list_missing()
        save_name_snapshot(store, self.registry.entries(), now, missing)
        save_record_snapshot(store, self.records.export(), now)
        self.services.save()

    async def stop(self) -> None:
        for callback in self.on_stop:
            callback()
        await self.follower.stop()


def _list_container_interfaces() -> list[str]:
    prefixes = (host_link(""), HOST_LINK_PREFIX)
    return [name for _, name in socket.if_nameindex() if name.startswith(prefixes)]
