"""Gives docker_gwbridge the operator's settings, and isolates its ports, before a container joins it.

Right after `Join`, Docker connects the container to that bridge, and creates it without those settings if it
is missing. So `CreateEndpoint`, which precedes `Join`, waits until the bridge exists, and until an outdated
one that is unused was replaced. One is also outdated if it can safely get the IPv6 that a container needs.

Docker serves no API while it starts. If the bridge is then missing or recorded as outdated, `CreateEndpoint`
fails, and the plugin starts the container later. Without a record of the bridge, its ports are isolated as a
precaution. If the bridge is pruned right after `CreateEndpoint`, Docker creates its own; doctor reports that.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from ipaddress import IPv4Network
from typing import Final, NamedTuple

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE, PLUGIN_DRIVERS
from weave_cli.base.errors import DockerError, HostError, StoreError, WeaveError
from weave_cli.base.json_values import Json
from weave_cli.deploy.gateway_ipv6 import (
    add_ipv6,
    has_ipv6_containers,
    is_host_ready,
    lacks_ipv6,
    may_add_unattended,
)
from weave_cli.deploy.gateway_isolator import should_isolate
from weave_cli.deploy.new_gateway import create_new_gateway, leave_mesh_subnets, list_subnets, overlaps
from weave_cli.engine import gateway_network
from weave_cli.engine.api_types import NetworkDetails
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.connection.client import Docker, read_engine_facts
from weave_cli.engine.connection.errors import QueryError
from weave_cli.engine.events import Event, NetworkEvent
from weave_cli.engine.gateway_settings import (
    NAME_OPTION,
    Creator,
    HostSettings,
    find_creator,
    is_isolated_by_weave,
    list_differences,
    read_options,
)
from weave_cli.engine.restarts.failed_starts import STARTS_LATER
from weave_cli.host.changes import open_firewall_events, receive_firewall_change, receive_pending
from weave_cli.host.firewall.gateway_isolation import ensure_isolation, remove_isolation
from weave_cli.host.netlink.links import find_link
from weave_cli.host.netlink.routes import read_uplink_mtu
from weave_cli.plugin.journal import Journal

log = logging.getLogger(__name__)

_JOURNAL_KEY: Final = "gateway bridge"
#: Below the deadline of Docker's call.
_LIMIT_S: Final = 8.0
#: While Docker starts, it connects containers but does not serve its API.
_STARTUP_LIMIT_S: Final = 1.0


class _Record(NamedTuple):
    """What must be known about the bridge while Docker cannot be asked, and after a prune."""

    device: str = DOCKER_GATEWAY_BRIDGE
    #: It is to be replaced once it is unused.
    is_outdated: bool = False
    has_our_ipv6: bool = False
    is_isolated_by_weave: bool = False


def _encode_record(record: _Record) -> str:
    row = {
        "device": record.device,
        "is_outdated": record.is_outdated,
        "has_our_ipv6": record.has_our_ipv6,
        "is_isolated_by_weave": record.is_isolated_by_weave,
    }
    return json.dumps(row)


def _decode_record(text: str) -> _Record:
    row = Json.parse(text)
    return _Record(
        device=row.get("device").read_or(Json.text, DOCKER_GATEWAY_BRIDGE),
        is_outdated=row.get("is_outdated").is_true,
        has_our_ipv6=row.get("has_our_ipv6").is_true,
        is_isolated_by_weave=row.get("is_isolated_by_weave").is_true,
    )


class _Observation(NamedTuple):
    """What the kernel shows. While it stays the same, a bridge that was up to date still is."""

    device_index: int | None
    uplink_mtu: int
    is_ready_for_ipv6: bool


class GatewayKeeper:
    def __init__(self, docker: AsyncDockerClient, journal: Journal) -> None:
        self._docker = docker
        self._journal = journal
        stored = journal.find_fact(_JOURNAL_KEY)
        self._record = _decode_record(stored or "{}")
        self._has_record = stored is not None
        self._subnets: list[IPv4Network] = []
        #: The subnets of the containers that have joined since the bridge was last compared.
        self._needed: set[IPv4Network] = set()
        self._defaults: Mapping[str, str] | None = None
        self._verified: _Observation | None = None
        self._lacks_ipv6 = False
        #: Another attempt would only delay each container, and each boot.
        self._has_ipv6_failed = False
        self._lock = asyncio.Lock()
        #: Shared by all waiting calls, and never cancelled: its thread would go on changing the bridge.
        self._update: asyncio.Task[bool] | None = None
        self._update_began = 0.0
        #: The bridge is being created or replaced. Its device exists long before Docker's network does.
        self._is_changing = False
        self._wake = asyncio.Event()
        #: Most hosts never need `keep_isolated`, and some have no nftables.
        self._isolates = asyncio.Event()
        if self._record.is_isolated_by_weave:
            self._isolates.set()

    def check_again(self) -> None:
        """Docker has returned, perhaps with other settings."""
        self._defaults = self._verified = None
        self._has_ipv6_failed = False
        self._wake.set()

    def on_event(self, event: Event) -> None:
        if not isinstance(event, NetworkEvent):
            return
        if (event.action, event.driver) == ("create", "bridge"):
            self._wake.set()  # a command may have recreated the bridge
        elif event.action in ("create", "destroy") and event.driver in PLUGIN_DRIVERS:
            self._verified = None  # the network may have IPv6
            self._wake.set()

    async def keep_isolated(self) -> None:
        """Restore the rules after `nft flush ruleset`. Runs forever."""
        await self._isolates.wait()
        with open_firewall_events() as events:
            while True:
                if self._record.is_isolated_by_weave:
                    await self._isolate()
                await receive_firewall_change(events)
                receive_pending(events)

    async def run(self) -> None:
        """Record whether the bridge is outdated, so that the next boot replaces it. Runs forever."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            await self._check(may_change=False)

    async def prepare(self, cidr: str, *, has_ipv6: bool) -> None:
        """Return when a container with this address may join the bridge. Raises WeaveError if it may not."""
        if has_ipv6 and self._verified and self._verified.is_ready_for_ipv6:
            self._verified = None  # it may be this host's first container with IPv6
        await self._wait_for_bridge({IPv4Network(cidr, strict=False)} if cidr else set())
        if self._record.is_isolated_by_weave:
            await self._isolate()
        elif not self._has_record:
            with suppress(HostError):  # weave does not isolate a bridge on such a kernel
                await self._isolate()

    async def _isolate(self) -> None:
        if await asyncio.to_thread(ensure_isolation):
            log.info("added the rules that isolate the containers on %s", DOCKER_GATEWAY_BRIDGE)

    async def _wait_for_bridge(self, needed: set[IPv4Network]) -> None:
        is_docker_away = self._docker.away_s() > 0
        if not is_docker_away and self._verified == self._observe() and not overlaps(needed, self._subnets):
            return
        self._needed |= needed
        if self._update is None or self._update.done():
            if is_docker_away:
                self._defaults = None
            self._update = asyncio.create_task(self._check(may_change=True))
            self._update_began = read_steady()
        limit_s = _STARTUP_LIMIT_S if is_docker_away and self._was_usable() else _LIMIT_S
        # Only a Docker that does not respond is given one time limit for all calls.
        began = read_steady() if self._is_changing else self._update_began
        has_responded = False
        with suppress(TimeoutError):
            async with asyncio.timeout(began + limit_s - read_steady()):
                has_responded = await asyncio.shield(self._update)
        if not has_responded and not self._was_usable():
            raise WeaveError(f"{STARTS_LATER}, because it has to set up {DOCKER_GATEWAY_BRIDGE} first")

    def _was_usable(self) -> bool:
        is_current = not self._is_changing and not self._record.is_outdated
        return is_current and find_link(self._record.device) is not None

    def _observe(self) -> _Observation:
        link = find_link(self._record.device)
        is_ready_for_ipv6 = self._lacks_ipv6 and is_host_ready()
        return _Observation(link.index if link else None, read_uplink_mtu(), is_ready_for_ipv6)

    async def _check(self, *, may_change: bool) -> bool:
        """Compare the bridge with the settings. Returns whether Docker has responded."""
        async with self._lock:
            try:
                await self._compare(may_change=may_change)
            except QueryError as error:  # Docker may still be able to connect the container
                log.warning("cannot give %s Docker's settings: %s", DOCKER_GATEWAY_BRIDGE, error)
            except DockerError as error:
                log.info("cannot check %s yet: %s", DOCKER_GATEWAY_BRIDGE, error)
                return False
            finally:
                self._is_changing = False
        return True

    async def _compare(self, *, may_change: bool) -> None:
        if not may_change and find_link(self._record.device) is None:
            return
        defaults = self._defaults
        if defaults is None:
            defaults = self._defaults = await self._docker.call(gateway_network.read_bridge_defaults)
        settings = HostSettings(defaults, read_uplink_mtu())
        if may_change:
            await self._update_bridge(settings)
        bridge = await self._docker.call(gateway_network.inspect_gateway)
        if bridge is None:
            return
        record = await self._docker.call(_read_record, bridge, settings)
        was_host_ready = is_host_ready()  # before the decision, so that no later change is missed
        if await self._is_ipv6_due():
            record = record._replace(is_outdated=True)
        self._subnets = list_subnets([bridge])
        self._save(record)
        try:
            await (self._isolate() if record.is_isolated_by_weave else asyncio.to_thread(remove_isolation))
        except HostError as error:
            log.error("%s", error)
        link = find_link(record.device)
        if link is None or record.is_outdated:
            self._verified = None
        else:
            self._verified = _Observation(
                link.index, settings.uplink_mtu, self._lacks_ipv6 and was_host_ready
            )

    async def _update_bridge(self, settings: HostSettings) -> None:
        call = self._docker.call
        bridge = await call(gateway_network.inspect_gateway)
        self._is_changing = (
            bridge is None or self._record.is_outdated or overlaps(self._needed, list_subnets([bridge]))
        )
        if bridge is None:
            by_weave = await call(should_isolate, did_before=self._record.is_isolated_by_weave)
            # First, so that no container joins without the rules if Docker stops responding.
            self._save(self._record._replace(is_isolated_by_weave=by_weave))
            await call(_create, settings, self._record)
        elif await call(gateway_network.replace_if_outdated, bridge, settings):
            log.info("recreated network %s with the settings of this host", DOCKER_GATEWAY_BRIDGE)
        if not (bridge and bridge.get("Containers")) and await self._is_ipv6_due():
            await self._add_ipv6(settings)
        needed, self._needed = self._needed, set()
        if subnet := await call(leave_mesh_subnets, settings, needed=needed):
            log.info(
                "moved network %s to %s: it overlapped with a weave network", DOCKER_GATEWAY_BRIDGE, subnet
            )

    async def _is_ipv6_due(self) -> bool:
        """Any host can create a network, so that alone must not change this host's published ports."""
        call = self._docker.call
        self._lacks_ipv6 = await call(lacks_ipv6)
        if not self._lacks_ipv6 or self._has_ipv6_failed:
            return False
        return await call(may_add_unattended) and await call(has_ipv6_containers)

    async def _add_ipv6(self, settings: HostSettings) -> None:
        self._is_changing = True
        try:
            await self._docker.call(add_ipv6, settings)
        except QueryError as error:
            self._has_ipv6_failed = True
            log.warning("cannot give %s IPv6: %s", DOCKER_GATEWAY_BRIDGE, error)
        else:
            log.info("recreated network %s with IPv6", DOCKER_GATEWAY_BRIDGE)

    def _save(self, record: _Record) -> None:
        if record == self._record and self._has_record:
            return
        if record.is_isolated_by_weave:
            self._isolates.set()
        if record.is_outdated:
            log.warning("%s lacks settings of this host: see 'weave doctor'", DOCKER_GATEWAY_BRIDGE)
        self._record = record
        self._has_record = True
        try:
            self._journal.save_fact(_JOURNAL_KEY, _encode_record(record))
        except StoreError as error:
            log.error("%s", error)


def _create(client: Docker, settings: HostSettings, record: _Record) -> None:
    create = partial(create_new_gateway, client, settings, by_weave=record.is_isolated_by_weave)
    try:
        create(with_ipv6=record.has_our_ipv6)
    except QueryError:
        if not record.has_our_ipv6:
            raise
        create(with_ipv6=False)  # the host may have lost IPv6 since the bridge was pruned
    log.info("created network %s", DOCKER_GATEWAY_BRIDGE)


def _read_record(client: Docker, bridge: NetworkDetails, settings: HostSettings) -> _Record:
    return _Record(
        device=read_options(bridge).get(NAME_OPTION) or f"br-{bridge['Id'][:12]}",
        is_outdated=(
            find_creator(bridge) is not Creator.OPERATOR
            and bool(list_differences(bridge, settings))
            and not read_engine_facts(client).is_in_swarm
        ),
        has_our_ipv6=gateway_network.has_our_ipv6(bridge),
        is_isolated_by_weave=is_isolated_by_weave(bridge),
    )
