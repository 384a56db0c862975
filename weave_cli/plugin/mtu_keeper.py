"""Gives running containers the MTU of their bridge.

It affects Docker's own containers with `dockerd --bridge=weave` as soon as they are connected, and all
containers when the mesh's MTU changes. The plugin does this because the router, which parses untrusted
input, may not enter the containers' network namespaces.
"""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Collection, Iterator
from contextlib import contextmanager, suppress
from typing import Final

from weave_cli.base.backoff import Backoff
from weave_cli.base.errors import DockerError, WeaveError
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.engine.connection.client import open_docker
from weave_cli.host.changes import receive_event, receive_pending
from weave_cli.host.devices.bridge_ports import open_device_events, read_changed
from weave_cli.host.devices.guest_mtu import find_larger_mtus, lower_mtu, raise_mtu
from weave_cli.host.devices.port_mtus import (
    find_port_network,
    is_container_port,
    list_guests,
    read_network_mtu,
)
from weave_cli.host.netlink.interfaces import read_mtu
from weave_cli.host.netlink.links import Link
from weave_cli.local.smaller_mtus import find_smaller_mtus
from weave_cli.net.networks import find_network

log = logging.getLogger(__name__)

#: Minimum time between two checks, however often devices change.
_MIN_INTERVAL_S: Final = 0.01
#: While a change waits for Docker, the interval of checks doubles between these.
_MIN_RETRY_S: Final = 0.25
_MAX_RETRY_S: Final = 15.0


async def keep_mtus(settings: Settings) -> None:
    """Check all containers now, and again whenever an event shows that one may have the wrong MTU."""
    keeper = _MtuKeeper(settings)
    backoff = Backoff(_MIN_RETRY_S, _MAX_RETRY_S)
    with open_device_events() as events:
        while True:
            await in_thread(keeper.lower_all, "MTU of containers")
            if await in_thread(keeper.raise_all, "MTU of containers"):
                backoff.reset()
                retry_s = None
            else:
                retry_s = backoff.take()
            await asyncio.sleep(_MIN_INTERVAL_S)
            with suppress(TimeoutError):
                async with asyncio.timeout(retry_s):
                    is_due = False
                    while not is_due:
                        is_due = keeper.follow([await receive_event(events), *receive_pending(events)])


class _MtuKeeper:
    """Changes the MTU of containers. `raise_all` returns False if it must be repeated later."""

    def __init__(self, settings: Settings) -> None:
        self._settings = settings
        self._logged_errors: set[str] = set()
        #: The bridges that had smaller containers at the last check, with their MTUs.
        self._checked: set[tuple[int | None, int]] = set()
        #: The MTU and the alias in the last event of each of our bridges. The alias has the containers' MTU.
        self._bridges: dict[str, tuple[int, str]] = {}

    def follow(self, datagrams: Collection[bytes]) -> bool:
        """Take the kernel's events, and return whether the containers must be checked."""
        if not all(datagrams):  # events were lost
            self._bridges = {}
            return True
        devices = [device for datagram in datagrams for device in read_changed(datagram)]
        has_changed = False
        for device in devices:
            if device.kind == "bridge" and find_network(device.name):
                has_changed |= self._bridges.get(device.name) != (device.mtu, device.alias)
                self._bridges[device.name] = device.mtu, device.alias
        return has_changed or any(map(self._has_other_mtu, devices))

    def _has_other_mtu(self, port: Link) -> bool:
        if port.is_guest and port.namespace is not None and (network := find_port_network(port)):
            with suppress(OSError):  # the bridge has just been removed
                mtu = read_network_mtu(read_mtu(network.bridge))
                return port.mtu > mtu or (port.mtu < mtu and (port.master, mtu) not in self._checked)
        return False

    def lower_all(self) -> None:
        for larger in find_larger_mtus():
            with self._logging_errors(larger.port):
                if (mtu := lower_mtu(larger)) < larger.mtu:
                    text = "container on port %s: lowered the MTU of %s from %d to %d"
                    log.info(text, larger.port, larger.interface, larger.mtu, mtu)

    def raise_all(self) -> bool:
        """Only Docker knows whether a network asks for a smaller MTU, so it is asked once for each change."""
        bridges = {
            (port.master, mtu)
            for port, mtu in list_guests()
            if is_container_port(port.name) and port.mtu < mtu
        }
        if not bridges <= self._checked:
            try:
                self._raise()
            except DockerError:
                return False
        self._checked = bridges
        return True

    def _raise(self) -> None:
        for port, _, wanted in find_smaller_mtus(open_docker(self._settings)):
            with self._logging_errors(port.name):
                raise_mtu(port, wanted)
                log.info("container on port %s: raised the MTU from %d to %d", port.name, port.mtu, wanted)

    @contextmanager
    def _logging_errors(self, port: str) -> Iterator[None]:
        """Log each distinct error once."""
        try:
            yield
        except ProcessLookupError:  # the container has exited
            pass
        except (WeaveError, OSError) as error:
            text = f"cannot set the MTU of the container on port {port}: {error}"
            if text not in self._logged_errors:
                log.warning("%s", text)
                self._logged_errors.add(text)
