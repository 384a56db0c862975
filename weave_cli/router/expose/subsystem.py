"""Keeps this host's interfaces, firewall rules and DNS listeners in line with its stored exposures.

A new exposure is refused if a route conflicts with its subnet, or if the host has an address in a wider
subnet. An existing exposure is affected only by such a route: it stays in place but is reported as failed,
and after a reboot it is not restored until the route is gone.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import BRIDGE, EXPOSE_OWNER, MTU_OPTION
from weave_cli.base.errors import HostError, StoreError, UsageError, WeaveError
from weave_cli.daemon.supervision import supervise
from weave_cli.daemon.tasks import cancel, time_to_tick
from weave_cli.host.devices.exposure_link import ExposureLink, ensure_exposure_link, remove_exposure_links
from weave_cli.host.firewall.facts import IsolatedExposure
from weave_cli.host.netlink.links import find_link, remove_link
from weave_cli.host.netlink.route_conflicts import check_connected_subnets, check_routes
from weave_cli.net.addresses import Address, Cidr, Cidr6, format_address, select_family
from weave_cli.net.ip_ranges import find_ip_range
from weave_cli.net.ipv6 import derive_address6, parse_subnet6
from weave_cli.net.network_definition import Definition
from weave_cli.net.networks import Network, derive_isolated_network
from weave_cli.net.only_networks import Use
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.overlay.device_macs import exposure_mac
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.dns.subsystem import DnsSubsystem
from weave_cli.router.expose.addresses import HostAddresses
from weave_cli.router.expose.dns_listeners import DnsListeners
from weave_cli.router.expose.stored import StoredExposure, decode_stored, encode_stored
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.networks.definitions import network_key
from weave_cli.router.networks.subsystem import NetworksSubsystem
from weave_cli.router_api.exposures import EXPOSED
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.report.reports import Report

log = logging.getLogger(__name__)

#: The key in the store. The exposures on the automatic network have their own.
_KEY: Final = "network exposures"
#: How often addresses are compared with the allocator's records, and how often devices are repaired.
_CHECK_INTERVAL_S: Final = 2.0
_REPAIR_INTERVAL_S: Final = 20.0


class ExposeSubsystem(Subsystem):
    """The host's exposures on isolated networks, and the status and DNS listeners of all exposures."""

    def __init__(
        self,
        context: RouterContext,
        datapath: DataPathSubsystem,
        networks: NetworksSubsystem,
        allocator: AllocatorService | None,
        dns: DnsSubsystem | None,
    ) -> None:
        self._context = context
        self._datapath = datapath.core
        self._automatic = datapath.exposures
        self._automatic.report_changes_to(self._update_listeners)
        self._networks = networks
        self._addresses = HostAddresses(allocator)
        self._dns = dns
        self._listeners = DnsListeners(dns) if dns else None
        if dns:
            dns.follower.on_port_change.append(self._update_listeners)
        self._stored = decode_stored(context.store.find_text(_KEY) or "{}")
        self._links: dict[str, ExposureLink] = {}
        self._datapath.filters.follow_exposures(self._links.values)
        self._errors: dict[str, str] = {}
        self._changing = asyncio.Lock()
        self._listening = asyncio.Lock()
        self._is_started = asyncio.Event()
        self._is_used = asyncio.Event()
        self.inquiry_topics = {EXPOSED: self.respond}
        self._task: asyncio.Task[None] | None = None

    async def recall(self) -> None:
        """Call this before the data path starts, so that it keeps the rules of admitted connections."""
        planned = {name: link for name in self._stored if (link := self._plan(name))}
        await asyncio.to_thread(
            remove_exposure_links, keep=[link.network.exposure for link in planned.values()]
        )
        await self._set_rules(planned)

    async def start(self) -> None:
        """Restore the exposures that have their addresses. The others may have to wait for peers."""
        await self._apply()
        self._is_started.set()
        if self._stored:
            self._is_used.set()
        self._task = supervise("exposed networks", self._repair_forever)

    async def stop(self) -> None:
        """Interfaces and rules stay, so the host stays connected."""
        if self._task:
            await cancel(self._task)
        if self._listeners:
            self._listeners.stop()

    async def expose(
        self, name: str, *, allow_from: tuple[Cidr, ...], wants_dns: bool, hostnames: Sequence[str]
    ) -> None:
        """Add an exposure or replace its settings. On failure, raises WeaveError and changes nothing."""
        self._context.limit.refuse(Use.EXPOSURE)
        await self._is_started.wait()
        async with self._changing:
            definition = self._check(name, allow_from)
            before = self._stored
            old = before.get(name)
            try:
                exposure = StoredExposure(
                    cidr=await self._addresses.obtain(name, definition, old.cidr if old else None),
                    allow_from=allow_from,
                    wants_dns=wants_dns,
                    hostnames=tuple(dict.fromkeys((*(old.hostnames if old else ()), *hostnames))),
                )
                if old is None and (link := self._plan(name)):
                    for cidr in link.cidrs:
                        await asyncio.to_thread(check_connected_subnets, cidr, link.network.exposure)
                self._save({**before, name: exposure})
                await self._apply()
                # A route that came later must not keep the operator from changing who is admitted.
                if name in self._errors and (old is None or name not in self._links):
                    raise HostError(self._errors[name])
            except WeaveError:
                with suppress(WeaveError):
                    self._save(before)
                await self._apply()
                raise
            self._add_names(name)
            self._is_used.set()

    async def hide(self, name: str) -> None:
        """Remove an exposure. It is not an error if there is none."""
        await self._is_started.wait()
        async with self._changing:
            with suppress(StoreError):
                self._forget(name)
            await self._apply()
            self._context.pump.confirm()

    async def list_exposures(self) -> list[ExposureStatus]:
        """Like `report`, but wait until a starting router has restored them."""
        await self._is_started.wait()
        return self.report()

    def add_to(self, report: Report) -> None:
        if exposures := self.report():
            report["Exposures"] = exposures

    def report(self) -> list[ExposureStatus]:
        rows = [self._describe_automatic()] if self._automatic.cidrs() else []
        for name, exposure in sorted(self._stored.items()):
            link = self._links.get(name)
            row = self._describe(
                self._derive(name).exposure,
                link.cidrs if link else (),
                exposure.allow_from,
                wants_dns=exposure.wants_dns,
            )
            row["Network"] = name
            row["Error"] = self._errors.get(name) or row["Error"]
            rows.append(row)
        return rows

    async def respond(self, names: Sequence[str]) -> Mapping[str, Any]:
        """Respond to a peer's inquiry: on which of these networks is this host exposed?"""
        return {EXPOSED: sorted(self._stored.keys() & names)}

    def _describe_automatic(self) -> ExposureStatus:
        cidrs, sources = self._automatic.cidrs(), self._automatic.list_sources()
        row = self._describe(BRIDGE, cidrs, sources, wants_dns=self._automatic.wants_dns)
        by_address = {cidr: self._automatic.list_sources(cidr) for cidr in cidrs}
        if any(set(by_address[cidr]) != set(select_family(sources, like=cidr)) for cidr in cidrs):
            row["AllowFromByAddress"] = {
                str(cidr): list(map(str, admitted)) for cidr, admitted in by_address.items()
            }
        return row

    def _describe(
        self, device: str, cidrs: tuple[Cidr, ...], sources: Sequence[Cidr], *, wants_dns: bool
    ) -> ExposureStatus:
        listeners = self._listeners if wants_dns and cidrs else None
        return {
            "Network": "",
            "Device": device,
            "Addresses": list(map(str, cidrs)),
            "AllowFrom": list(map(str, sources)),
            "Domain": self._dns.registry.domain.rstrip(".") if self._dns and wants_dns else "",
            "DNSServer": format_address(cidrs[0].address)
            if listeners and listeners.is_serving(cidrs)
            else "",
            "Error": listeners.errors.get(cidrs, "") if listeners else "",
        }

    def _check(self, name: str, allow_from: Sequence[Cidr]) -> Definition:
        definition = self._find_definition(name)
        if definition is None:
            raise UsageError(f"there is no network {name!r:.80}")
        for cidr in allow_from:
            if isinstance(cidr, Cidr6) and self._find_subnet6(definition) is None:
                raise UsageError(f"cannot admit {cidr}: network {name} has no IPv6 on this host")
        return definition

    def _find_definition(self, name: str) -> Definition | None:
        definition = self._networks.channel.networks.get(name)
        return None if definition is None or definition.is_removed else definition

    def _derive(self, name: str) -> Network:
        return derive_isolated_network(network_key(name, self._find_definition(name)))

    def _find_subnet6(self, definition: Definition) -> Cidr | None:
        with suppress(UsageError):  # the network has no IPv6
            if not self._datapath.ipv6_error:
                return parse_subnet6(definition.subnet6)
        return None

    def _plan(self, name: str) -> ExposureLink | None:
        """Return the interface that the host should have; None without the network or an address."""
        definition = self._find_definition(name)
        if definition is None or (cidr := self._addresses.find(name, definition)) is None:
            return None
        network = self._derive(name)
        subnet6 = self._find_subnet6(definition)
        mtu = dict(definition.options).get(MTU_OPTION, "")
        return ExposureLink(
            network=network,
            mac=exposure_mac(self._context.name, network.vni),
            cidr=cidr,
            cidr6=_derive_cidr6(definition, subnet6, cidr.address) if subnet6 else None,
            is_internal=definition.is_internal,
            max_mtu=int(mtu) if mtu.isdecimal() else None,
        )

    def _forget(self, name: str) -> None:
        self._save({other: exposure for other, exposure in self._stored.items() if other != name})

    def _save(self, stored: dict[str, StoredExposure]) -> None:
        if stored != self._stored:
            self._stored = stored
            self._context.store.save_text(_KEY, encode_stored(stored))
            self._context.pump.run_for_caller()

    async def _repair_forever(self) -> None:
        await self._is_used.wait()
        repair_at = 0.0
        while True:
            async with self._changing:
                is_stale = any(self._plan(name) != link for name, link in self._links.items())
                is_used = self._stored or self._automatic.wants_dns
                if is_used and (is_stale or read_steady() >= repair_at):
                    await self._apply()  # first, because a lost address may be in use elsewhere
                    if await self._renew():
                        await self._apply()
                    repair_at = read_steady() + _REPAIR_INTERVAL_S
            await asyncio.sleep(time_to_tick(_CHECK_INTERVAL_S))

    async def _renew(self) -> bool:
        """Replace lost addresses, and forget removed networks. Returns whether there were any."""
        # An address that was lost a moment ago must leave its interface first, because allocating may wait.
        idle = {name: exposure for name, exposure in self._stored.items() if name not in self._links}
        unplanned = {name: exposure for name, exposure in idle.items() if self._plan(name) is None}
        for name, exposure in unplanned.items():
            if definition := self._find_definition(name):
                with suppress(WeaveError):  # the status shows that the address is missing
                    cidr = await self._addresses.obtain(name, definition, exposure.cidr)
                    self._save({**self._stored, name: replace(exposure, cidr=cidr)})
            else:
                log.warning("network %s was removed, so this host is no longer exposed on it", name)
                self._forget(name)
        return bool(unplanned)

    async def _apply(self) -> None:
        """Make the host match the stored exposures. A network that fails gets an entry in `_errors`."""
        planned = {name: link for name in self._stored if (link := self._plan(name))}
        for name in [name for name, link in self._links.items() if planned.get(name) != link]:
            await self._disconnect(name)
        await self._set_rules(planned)
        errors = dict.fromkeys(self._stored.keys() - planned.keys(), "waiting for an address")
        for name, link in planned.items():
            try:
                await self._connect(name, link)
                # The interface stays, so the exposure works again as soon as the route is gone.
                await asyncio.to_thread(_check_routes, link)
            except HostError as error:
                errors[name] = ". ".join(filter(None, (error.message, error.hint)))
                if errors[name] != self._errors.get(name):
                    log.error("cannot expose this host on network %s: %s", name, error.message)
        self._errors = errors
        await self._update_listeners()
        with suppress(StoreError):  # the disk is full: the pump retries
            self._addresses.release_others(self._stored)

    async def _connect(self, name: str, link: ExposureLink) -> None:
        is_new = name not in self._links
        try:
            if self._context.limit.names:  # it was stored before the host got the option
                raise HostError("this host has --only-networks", hint=f"Run 'weave hide --network {name}'.")
            if await asyncio.to_thread(find_link, link.network.exposure) is None:
                await asyncio.to_thread(_check_routes, link)
            async with self._datapath.isolated_networks.hold(link.network.key):
                await asyncio.to_thread(ensure_exposure_link, link)
        except HostError:
            await self._disconnect(name)
            raise
        self._links[name] = link
        if is_new:
            log.info("exposed on network %s: %s", name, link.cidr)
            self._add_names(name)

    async def _disconnect(self, name: str) -> None:
        network = self._links[name].network if name in self._links else self._derive(name)
        await asyncio.to_thread(remove_link, network.exposure)
        if (link := self._links.pop(name, None)) and self._dns:
            for cidr in link.cidrs:
                self._dns.service.remove(hostname=None, container=EXPOSE_OWNER, address=Address(cidr.address))
        await self._datapath.isolated_networks.drop(network.key)

    def _add_names(self, name: str) -> None:
        if self._dns:
            for hostname in self._stored[name].hostnames:
                for cidr in self._links[name].cidrs:
                    self._dns.service.add(hostname, EXPOSE_OWNER, Address(cidr.address))

    async def _set_rules(self, links: Mapping[str, ExposureLink]) -> None:
        await self._datapath.upkeep.set_isolated_exposures(
            tuple(
                IsolatedExposure(link.network.exposure, cidr, self._stored[name].allow_from)
                for name, link in sorted(links.items())
                for cidr in link.cidrs
            )
        )

    async def _update_listeners(self) -> None:
        self._networks.monitor.set_exposures(self.report())
        if self._listeners:
            async with self._listening:
                named = (name for name, exposure in self._stored.items() if exposure.wants_dns)
                wanted = [self._links[name].cidrs for name in named if name in self._links]
                if self._automatic.wants_dns:
                    wanted.append(self._automatic.cidrs())
                    self._is_used.set()
                await self._listeners.update(wanted)


def _check_routes(link: ExposureLink) -> None:
    for cidr in link.cidrs:
        check_routes(cidr, link.network.exposure)


def _derive_cidr6(definition: Definition, subnet6: Cidr, ipv4: int) -> Cidr6:
    """The host's IPv6 address on a network, which is in its `--ip-range` like those of containers."""
    ip_range = find_ip_range(dict(definition.options), str(subnet6)) or subnet6
    return Cidr6(derive_address6(ip_range, ipv4).address, subnet6.prefix_len)
