"""Gives docker_gwbridge the operator's settings before a container joins it.

Right after `Join`, Docker connects the container to that bridge, and creates it without those settings if it
is missing. So `Join` waits until the bridge exists, and until an outdated one that is unused was replaced.
"""

from __future__ import annotations

import asyncio
import json
import logging
from collections.abc import Mapping
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.base.clock import read_steady
from weave_cli.base.errors import DockerError, StoreError, WeaveError
from weave_cli.base.json_values import Json
from weave_cli.base.names import DOCKER_GATEWAY_BRIDGE
from weave_cli.engine import gateway_network
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.engine.client import Docker, read_engine_facts
from weave_cli.engine.errors import QueryError
from weave_cli.engine.gateway_settings import (
    NAME_OPTION,
    Creator,
    HostSettings,
    find_creator,
    list_differences,
    read_options,
)
from weave_cli.engine.recovery import STARTS_LATER
from weave_cli.host.netlink.links import find_link
from weave_cli.host.netlink.uplink import read_uplink_mtu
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
    is_outdated: bool = False
    """It is to be replaced once it is unused."""
    has_our_ipv6: bool = False


def _encode_record(record: _Record) -> str:
    row = {"device": record.device, "is_outdated": record.is_outdated, "has_our_ipv6": record.has_our_ipv6}
    return json.dumps(row)


def _decode_record(text: str) -> _Record:
    row = Json.parse(text)
    return _Record(
        device=row.get("device").read_or(Json.text, DOCKER_GATEWAY_BRIDGE),
        is_outdated=row.get("is_outdated").is_true,
        has_our_ipv6=row.get("has_our_ipv6").is_true,
    )


class _Observation(NamedTuple):
    """What the kernel shows. While it stays the same, a bridge that was up to date still is."""

    device_index: int | None
    uplink_mtu: int


class GatewayKeeper:
    def __init__(self, docker: AsyncDockerClient, journal: Journal) -> None:
        self._docker = docker
        self._journal = journal
        self._record = _decode_record(journal.find_fact(_JOURNAL_KEY) or "{}")
        self._defaults: Mapping[str, str] | None = None
        self._verified: _Observation | None = None
        self._lock = asyncio.Lock()
        self._update: asyncio.Task[bool] | None = None
        """Shared by all waiting calls, and never cancelled: its thread would go on changing the bridge."""
        self._update_began = 0.0
        self._wake = asyncio.Event()

    def check_again(self) -> None:
        """Docker has returned, perhaps with other settings."""
        self._defaults = self._verified = None
        self._wake.set()

    async def run(self) -> None:
        """Record whether the bridge is outdated, so that the next boot replaces it. Runs forever."""
        while True:
            await self._wake.wait()
            self._wake.clear()
            await self._check(may_change=False)

    async def prepare(self) -> None:
        """Return when a container may join the bridge. Raises WeaveError if it has to start later."""
        is_docker_away = self._docker.away_s() > 0
        if not is_docker_away and self._verified == self._observe():
            return
        if self._update is None or self._update.done():
            if is_docker_away:
                self._defaults = None
            self._update = asyncio.create_task(self._check(may_change=True))
            self._update_began = read_steady()
        limit_s = _STARTUP_LIMIT_S if is_docker_away and self._was_usable() else _LIMIT_S
        has_responded = False
        with suppress(TimeoutError):
            async with asyncio.timeout(self._update_began + limit_s - read_steady()):
                has_responded = await asyncio.shield(self._update)
        if not has_responded and not self._was_usable():
            raise WeaveError(f"{STARTS_LATER}, because it has to set up {DOCKER_GATEWAY_BRIDGE} first")

    def _was_usable(self) -> bool:
        return not self._record.is_outdated and find_link(self._record.device) is not None

    def _observe(self) -> _Observation:
        link = find_link(self._record.device)
        return _Observation(link.index if link else None, read_uplink_mtu())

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
        return True

    async def _compare(self, *, may_change: bool) -> None:
        if not may_change and find_link(self._record.device) is None:
            return
        defaults = self._defaults
        if defaults is None:
            defaults = self._defaults = await self._docker.call(gateway_network.read_bridge_defaults)
        settings = HostSettings(defaults, read_uplink_mtu())
        if may_change:
            await self._docker.call(_update, settings, with_ipv6=self._record.has_our_ipv6)
        record = await self._docker.call(_read_record, settings)
        if record is None:
            return
        self._save(record)
        link = find_link(record.device)
        if link is None or record.is_outdated:
            self._verified = None
        else:
            self._verified = _Observation(link.index, settings.uplink_mtu)

    def _save(self, record: _Record) -> None:
        if record == self._record:
            return
        if record.is_outdated:
            log.warning("%s lacks settings of this host: see 'weave doctor'", DOCKER_GATEWAY_BRIDGE)
        self._record = record
        try:
            self._journal.save_fact(_JOURNAL_KEY, _encode_record(record))
        except StoreError as error:
            log.error("%s", error)


def _update(client: Docker, settings: HostSettings, *, with_ipv6: bool) -> None:
    bridge = gateway_network.inspect_gateway(client)
    if bridge is None:
        try:
            gateway_network.create_gateway(client, settings, None, with_ipv6=with_ipv6)
        except QueryError:
            if not with_ipv6:
                raise
            # The host may have lost IPv6 since the bridge was pruned.
            gateway_network.create_gateway(client, settings, None, with_ipv6=False)
        log.info("created network %s", DOCKER_GATEWAY_BRIDGE)
    elif gateway_network.replace_if_outdated(client, bridge, settings):
        log.info("recreated network %s with the settings of this host", DOCKER_GATEWAY_BRIDGE)


def _read_record(client: Docker, settings: HostSettings) -> _Record | None:
    bridge = gateway_network.inspect_gateway(client)
    if bridge is None:
        return None
    return _Record(
        device=read_options(bridge).get(NAME_OPTION) or f"br-{bridge['Id'][:12]}",
        is_outdated=(
            find_creator(bridge) is not Creator.OPERATOR
            and bool(list_differences(bridge, settings))
            and not read_engine_facts(client).is_in_swarm
        ),
        has_our_ipv6=gateway_network.has_our_ipv6(bridge),
    )
