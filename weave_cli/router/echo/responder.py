"""Responds to connectivity tests from other hosts on a port of the weave bridge.

The responder has an allocated address, a DNS name and a TAP device, so the bridge treats it like a container.
It exists only while a test is running.
"""

from __future__ import annotations

import asyncio
import logging
import os
import random
import re
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import Any, Final

from weave_cli.base.errors import HostError, RouterError, WeaveError
from weave_cli.base.names import TEST_DEVICE, TEST_OWNER, PeerName, format_peer_name
from weave_cli.host.devices.bridge import bridge_not_found, read_bridge
from weave_cli.host.devices.tap import ensure_tap_port, open_tap
from weave_cli.net.addresses import Address, Cidr
from weave_cli.net.ipv6 import Ipv6Subnets, derive_address6
from weave_cli.router.datapath.forwarder.tap import Tap
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.echo.echo_host import EchoHost
from weave_cli.router.echo.echo_host6 import EchoHost6
from weave_cli.router.ipam.service import AllocatorService

log = logging.getLogger(__name__)

#: The responder closes this long after the last request.
_IDLE_TIMEOUT_S: Final = 60.0
_ALLOCATION_TIMEOUT_S: Final = 2.0


@dataclass(slots=True)
class _Endpoint:
    hosts: Sequence[EchoHost]
    cidrs: Sequence[Cidr]
    """The IPv4 address, and the IPv6 address if the network has IPv6."""
    fqdn: str
    tap: Tap
    timer: asyncio.TimerHandle


def responder_label(name: PeerName, nickname: str) -> str:
    """The DNS label of this host's responder."""
    label = re.sub(r"[^a-z0-9]+", "-", nickname.lower()).strip("-")[:40]
    return f"weave-test-{label or 'host'}-{format_peer_name(name).replace(':', '')}"


class Responder:
    """The endpoint on this host's bridge that responds to `weave connectivity test`.

    Stays open as long as `offer` is called repeatedly; `close` closes it at once.
    """

    def __init__(
        self,
        addresses: AllocatorService | None,
        names: NameRecordService | None,
        label: str,
        ipv6_subnets: Ipv6Subnets,
    ) -> None:
        """Create a responder, which stays closed until `offer` is called.

        label: the first label of its name in weaveDNS.
        """
        self._addresses = addresses
        self._names = names
        self._label = label
        self._ipv6_subnets = ipv6_subnets
        self._endpoint: _Endpoint | None = None
        self._lock = asyncio.Lock()

    async def offer(self) -> dict[str, Any]:
        """Respond to tests for another minute and return the addresses. Raises WeaveError on failure."""
        async with self._lock:
            if self._endpoint is None:
                self._endpoint = await self._create_endpoint()
            self._endpoint.timer.cancel()
            self._endpoint.timer = asyncio.get_running_loop().call_later(_IDLE_TIMEOUT_S, self.close)
            addresses = dict(zip(("address", "address6"), map(str, self._endpoint.cidrs), strict=False))
            return {**addresses, "fqdn": self._endpoint.fqdn}

    async def seen(self) -> dict[str, Any]:
        hosts = () if self._endpoint is None else self._endpoint.hosts
        return {"seen": {sender: counts for host in hosts for sender, counts in host.seen().items()}}

    async def _create_endpoint(self) -> _Endpoint:
        cidr = await self._allocate_address()
        subnet6 = self._ipv6_subnets.find(cidr)
        cidrs = (cidr,) if subnet6 is None else (cidr, derive_address6(subnet6, cidr.address))
        try:
            hosts, tap = await asyncio.to_thread(_make_port, cidrs)
        except BaseException:
            self._release()
            raise
        loop = asyncio.get_running_loop()
        fqdn = "" if self._names is None else f"{self._label}.{self._names.domain}"
        endpoint = _Endpoint(hosts, cidrs, fqdn, tap, loop.call_later(_IDLE_TIMEOUT_S, self.close))
        loop.add_reader(tap.fd, self._on_readable, endpoint)
        if self._names is not None:
            for address in cidrs:
                self._names.add(fqdn, TEST_OWNER, Address(address.address))
        log.info("responding to connectivity tests at %s", cidr)
        return endpoint

    async def _allocate_address(self) -> Cidr:
        if self._addresses is None:
            raise RouterError("address allocation is disabled on this router")
        allocation = self._addresses.allocate(TEST_OWNER, self._addresses.default_subnet, is_container=False)
        try:
            cidr = await asyncio.wait_for(allocation, _ALLOCATION_TIMEOUT_S)
        except TimeoutError:
            cidr = None
        if cidr is None:
            raise RouterError("no address is free, or the hosts have not divided the range yet")
        return cidr

    def _on_readable(self, endpoint: _Endpoint) -> None:
        try:
            while True:
                frame = endpoint.tap.read().frames[0]
                for reply in filter(None, [host.receive(frame) for host in endpoint.hosts]):
                    endpoint.tap.write(reply)
        except BlockingIOError:
            pass
        except OSError as error:
            # The device was deleted; the next request creates a new one.
            log.warning("cannot respond to connectivity tests: %s", error.strerror)
            self.close()

    def close(self) -> None:
        endpoint = self._endpoint
        self._endpoint = None
        if endpoint is None:
            return
        endpoint.timer.cancel()
        asyncio.get_running_loop().remove_reader(endpoint.tap.fd)
        endpoint.tap.close()
        if self._names is not None:
            self._names.remove(hostname=None, container=TEST_OWNER, address=None)
        self._release()
        log.info("no longer responding to connectivity tests")

    def _release(self) -> None:
        if self._addresses is not None:
            with suppress(WeaveError):
                self._addresses.delete(TEST_OWNER)


def _make_port(cidrs: Sequence[Cidr]) -> tuple[list[EchoHost], Tap]:
    """Create the TAP device and add it to the bridge. Blocks."""
    bridge = read_bridge()
    if bridge is None:
        raise bridge_not_found("weave")
    descriptor = open_tap(name=TEST_DEVICE)
    try:
        tap = Tap(descriptor)
        if ensure_tap_port(bridge.mtu, name=TEST_DEVICE, leads_to_peers=False) is None:
            raise HostError(f"network device {TEST_DEVICE} has disappeared")
    except BaseException:
        os.close(descriptor)
        raise
    mac = bytes((0x02, *random.SystemRandom().randbytes(5)))
    hosts = zip((EchoHost, EchoHost6), cidrs, strict=False)
    return [host_class(mac, cidr.address, bridge.mtu) for host_class, cidr in hosts], tap
