"""Answers connectivity tests of other hosts, from a port of the weave bridge.

It takes an address from the allocator, a name, and a TAP device, so that to the bridge it is a container. It
exists only while somebody tests.
"""

from __future__ import annotations

import asyncio
import logging
import os
import random
from collections.abc import Sequence
from contextlib import suppress
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.errors import HostError, RouterError, WeaveError
from weave_cli.base.names import TEST_DEVICE, TEST_OWNER
from weave_cli.host.devices.bridge import absence, read_bridge
from weave_cli.host.devices.tap import ensure_tap_port, open_tap
from weave_cli.net.addresses import Address, Cidr
from weave_cli.net.ipv6 import Ipv6Subnets, derive_address6
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.ipam.service import AllocatorService

if TYPE_CHECKING:
    from weave_cli.router.datapath.forwarder.tap import Tap
    from weave_cli.router.echo.echo_host import EchoHost

log = logging.getLogger(__name__)

#: It ends this long after the last request.
_LIFE_S: Final = 60.0
_ADDRESS_PATIENCE_S: Final = 2.0


@dataclass(slots=True)
class _Open:
    hosts: Sequence[EchoHost]
    cidrs: Sequence[Cidr]
    """Of IPv4, and of IPv6 if the network has it."""
    fqdn: str
    tap: Tap
    end: asyncio.TimerHandle


class Responder:
    """Open while it is requested again and again; `close` ends it at once."""

    def __init__(
        self,
        addresses: AllocatorService | None,
        names: NameRecordService | None,
        label: str,
        ipv6_subnets: Ipv6Subnets,
    ) -> None:
        """label: beginning of its name in weaveDNS."""
        self._addresses = addresses
        self._names = names
        self._label = label
        self._ipv6_subnets = ipv6_subnets
        self._open: _Open | None = None
        self._opening = asyncio.Lock()

    async def offer(self) -> dict[str, Any]:
        """Answer tests for another minute; returns the address. Raises WeaveError if that is not possible."""
        async with self._opening:
            if self._open is None:
                self._open = await self._begin()
            self._open.end.cancel()
            self._open.end = asyncio.get_running_loop().call_later(_LIFE_S, self._close)
            addresses = dict(zip(("address", "address6"), map(str, self._open.cidrs), strict=False))
            return {**addresses, "fqdn": self._open.fqdn}

    async def seen(self) -> dict[str, Any]:
        hosts = () if self._open is None else self._open.hosts
        return {"seen": {sender: counts for host in hosts for sender, counts in host.seen().items()}}

    def close(self) -> None:
        if self._open is not None:
            self._open.end.cancel()
            self._close()

    async def _begin(self) -> _Open:
        cidr = await self._find_address()
        subnet6 = self._ipv6_subnets.find(cidr)
        cidrs = (cidr,) if subnet6 is None else (cidr, derive_address6(subnet6, cidr.address))
        try:
            hosts, tap = await asyncio.to_thread(_make_port, cidrs)
        except BaseException:
            self._release()
            raise
        loop = asyncio.get_running_loop()
        fqdn = "" if self._names is None else f"{self._label}.{self._names.domain}"
        made = _Open(hosts, cidrs, fqdn, tap, loop.call_later(_LIFE_S, self._close))
        loop.add_reader(tap.fd, self._answer, made)
        if self._names is not None:
            for one in cidrs:
                self._names.add(fqdn, TEST_OWNER, Address(one.address))
        log.info("answering trials of other hosts at %s", cidr)
        return made

    async def _find_address(self) -> Cidr:
        if self._addresses is None:
            raise RouterError("this router gives out no addresses")
        allocation = self._addresses.allocate(TEST_OWNER, self._addresses.default_subnet, is_container=False)
        try:
            cidr = await asyncio.wait_for(allocation, _ADDRESS_PATIENCE_S)
        except TimeoutError:
            cidr = None
        if cidr is None:
            raise RouterError("no address is free, or the hosts have not divided the range yet")
        return cidr

    def _answer(self, made: _Open) -> None:
        with suppress(BlockingIOError):
            while True:
                try:
                    frame = made.tap.read().frames[0]
                    for answer in filter(None, [host.receive(frame) for host in made.hosts]):
                        made.tap.write(answer)
                except BlockingIOError:
                    raise
                except OSError as error:
                    # somebody deleted the device; the next request gets a new one
                    log.warning("cannot answer trials any more: %s", error.strerror)
                    self.close()
                    return

    def _close(self) -> None:
        made, self._open = self._open, None
        if made is None:
            return
        asyncio.get_running_loop().remove_reader(made.tap.fd)
        made.tap.close()
        if self._names is not None:
            self._names.remove(hostname=None, container=TEST_OWNER, address=None)
        self._release()
        log.info("no longer answering trials")

    def _release(self) -> None:
        if self._addresses is not None:
            with suppress(WeaveError):
                self._addresses.delete(TEST_OWNER)


def _make_port(cidrs: Sequence[Cidr]) -> tuple[list[EchoHost], Tap]:
    """Make the device and add it to the bridge. Blocks."""
    # Most routers are never tested.
    from weave_cli.router.datapath.forwarder.tap import Tap
    from weave_cli.router.echo.echo_host import EchoHost
    from weave_cli.router.echo.echo_host6 import EchoHost6

    bridge = read_bridge()
    if bridge is None:
        raise absence("weave")
    descriptor = open_tap(name=TEST_DEVICE)
    try:
        tap = Tap(descriptor)
        if ensure_tap_port(bridge.mtu, name=TEST_DEVICE, leads_to_peers=False) is None:
            raise HostError(f"network device {TEST_DEVICE} has vanished")
    except BaseException:
        os.close(descriptor)
        raise
    mac = bytes((0x02, *random.SystemRandom().randbytes(5)))
    kinds = zip((EchoHost, EchoHost6), cidrs, strict=False)
    return [kind(mac, cidr.address, bridge.mtu) for kind, cidr in kinds], tap
