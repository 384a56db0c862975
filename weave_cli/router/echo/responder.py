"""Responds to connectivity tests from other hosts on a port of the weave bridge.

The responder has an allocated address, a DNS name and a TAP device, so the bridge treats it like a container.
It exists only while a test is running. On request, it also gets a port on a shared network. It has the same
address there, so that it takes none of that network's.

`weave connectivity test --hosts` starts no containers on other hosts, because that would give peers access to
Docker. The responder never sends back more than it gets.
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

from weave_cli.base.constants import TEST_DEVICE, TEST_DEVICE_PREFIX, TEST_OWNER
from weave_cli.base.errors import HostError, RouterError, WeaveError
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.host.devices.bridge import bridge_not_found, read_bridge
from weave_cli.host.devices.tap import ensure_tap_port, open_tap
from weave_cli.host.netlink.links import get_link
from weave_cli.host.system.sysctls import set_sysctls
from weave_cli.net.addresses import Address, Cidr
from weave_cli.net.ipv6 import derive_address6
from weave_cli.net.networks import AUTOMATIC, Network
from weave_cli.router.context import RouterContext, Subsystem
from weave_cli.router.datapath.forwarder.tap import BATCH, Tap
from weave_cli.router.datapath.subsystem import DataPathSubsystem
from weave_cli.router.dns.service import NameRecordService
from weave_cli.router.echo.echo_host import EchoHost
from weave_cli.router.echo.echo_host6 import EchoHost6
from weave_cli.router.ipam.service import AllocatorService
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.peers.inquiry_messages import RESPONDER, RESPONDER_DONE, SEEN

log = logging.getLogger(__name__)

#: The responder closes this long after the last request.
_IDLE_TIMEOUT_S: Final = 60.0
_ALLOCATION_TIMEOUT_S: Final = 2.0
#: Locally administered, and not that of an isolated container, so the responder counts as a hub.
_MAC_PREFIX: Final = b"\x02\x00"


@dataclass(slots=True)
class _Endpoint:
    hosts: Sequence[EchoHost]
    cidrs: Sequence[Cidr]
    """The IPv4 address, and the IPv6 address if the network has IPv6."""
    fqdn: str
    taps: dict[Network, Tap]
    timer: asyncio.TimerHandle


def _make_label(name: PeerName, nickname: str) -> str:
    """The DNS label of this host's responder."""
    label = re.sub(r"[^a-z0-9]+", "-", nickname.lower()).strip("-")[:40]
    return f"weave-test-{label or 'host'}-{format_peer_name(name).replace(':', '')}"


class Responder(Subsystem):
    """The endpoint on this host's bridge that responds to `weave connectivity test`.

    Stays open as long as `offer` is called repeatedly; `close` closes it at once.
    """

    def __init__(
        self,
        context: RouterContext,
        datapath: DataPathSubsystem,
        networks: NetworkDirectory,
        addresses: AllocatorService | None,
        names: NameRecordService | None,
    ) -> None:
        """Create a responder, which stays closed until `offer` is called."""
        self._addresses = addresses
        self._names = names
        self._label = _make_label(context.name, context.options.nickname)
        self._ipv6_subnets = datapath.ipv6_subnets
        self._isolated_networks = datapath.core.isolated_networks
        self._networks = networks
        self._endpoint: _Endpoint | None = None
        self._lock = asyncio.Lock()
        self.inquiry_topics = {RESPONDER: self.offer, RESPONDER_DONE: self.leave, SEEN: lambda _: self.seen()}

    async def offer(self, keys: Sequence[str]) -> dict[str, Any]:
        """Respond to tests for another minute, also on those of the networks `keys` that this host knows.

        Returns the addresses and those networks. Raises WeaveError on failure.
        """
        if listed := self._isolated_networks.limit.names:  # its address is one of the automatic network
            return {"problem": f"it has --only-networks {','.join(listed)}", "limited": True}
        async with self._lock:
            if self._endpoint is None:
                self._endpoint = await self._create_endpoint()
            endpoint = self._endpoint
            endpoint.timer.cancel()
            endpoint.timer = asyncio.get_running_loop().call_later(_IDLE_TIMEOUT_S, self.close)
            await self._add_port(endpoint, AUTOMATIC)
            known = sorted(set(keys).intersection(network.key for network in self._networks.networks()))
            for key in known:
                async with self._isolated_networks.hold(key) as network:
                    await self._add_port(endpoint, network)
            addresses = dict(zip(("address", "address6"), map(str, endpoint.cidrs), strict=False))
            return {**addresses, "fqdn": endpoint.fqdn, "networks": known}

    async def leave(self, keys: Sequence[str]) -> dict[str, Any]:
        """Leave these shared networks. As long as their devices exist, other hosts take them to be in use."""
        async with self._lock:
            taps = {} if self._endpoint is None else self._endpoint.taps
            networks = [network for network in taps if network.key in keys and not network.is_automatic]
            for network in networks:
                _close_port(taps.pop(network))
            for network in networks:
                await self._isolated_networks.drop(network.key)
        return {}

    async def seen(self) -> dict[str, Any]:
        hosts = () if self._endpoint is None else self._endpoint.hosts
        return {"seen": {sender: counts for host in hosts for sender, counts in host.seen().items()}}

    async def _create_endpoint(self) -> _Endpoint:
        bridge = await asyncio.to_thread(read_bridge)
        if bridge is None:
            raise bridge_not_found("weave")
        cidr = await self._allocate_address()
        subnet6 = self._ipv6_subnets.find(cidr)
        cidrs = (cidr,) if subnet6 is None else (cidr, derive_address6(subnet6, cidr.address))
        mac = _MAC_PREFIX + random.SystemRandom().randbytes(4)
        families = zip((EchoHost, EchoHost6), cidrs, strict=False)
        hosts = [host_class(mac, own.address, bridge.mtu) for host_class, own in families]
        loop = asyncio.get_running_loop()
        fqdn = "" if self._names is None else f"{self._label}.{self._names.domain}"
        endpoint = _Endpoint(hosts, cidrs, fqdn, {}, loop.call_later(_IDLE_TIMEOUT_S, self.close))
        if self._names is not None:
            for address in cidrs:
                self._names.add(fqdn, TEST_OWNER, Address(address.address))
        log.info("responding to connectivity tests at %s", cidr)
        return endpoint

    async def _add_port(self, endpoint: _Endpoint, network: Network) -> None:
        name = TEST_DEVICE if network.is_automatic else f"{TEST_DEVICE_PREFIX}{network.vni:06x}"
        if network not in endpoint.taps:
            tap = await asyncio.to_thread(_open_tap, name)
            if endpoint is not self._endpoint:
                tap.close()
                raise RouterError("the responder has been closed")
            endpoint.taps[network] = tap
        # Also for an open device, since an unused network's bridge may have been recreated.
        await asyncio.to_thread(_join_bridge, name, network)
        if port := endpoint.taps.get(network):
            asyncio.get_running_loop().add_reader(port.fd, self._on_readable, endpoint, port)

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

    def _on_readable(self, endpoint: _Endpoint, tap: Tap) -> None:
        try:
            for _ in range(BATCH):  # containers can send faster than the router reads
                frame = tap.read().frames[0]
                for reply in filter(None, [host.receive(frame) for host in endpoint.hosts]):
                    tap.write(reply)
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
        while endpoint.taps:
            _, tap = endpoint.taps.popitem()
            _close_port(tap)
        if self._names is not None:
            self._names.remove(hostname=None, container=TEST_OWNER, address=None)
        self._release()
        log.info("no longer responding to connectivity tests")

    def _release(self) -> None:
        if self._addresses is not None:
            with suppress(WeaveError):
                self._addresses.delete(TEST_OWNER)


def _open_tap(name: str) -> Tap:
    descriptor = open_tap(name=name)
    try:
        return Tap(descriptor)
    except BaseException:
        os.close(descriptor)
        raise


def _close_port(tap: Tap) -> None:
    asyncio.get_running_loop().remove_reader(tap.fd)
    tap.close()


def _join_bridge(name: str, network: Network) -> None:
    # With a link-local address on this device, the host itself would be on the network.
    set_sysctls({f"ipv6/conf/{name}/disable_ipv6": "1"})
    mtu = get_link(network.bridge).mtu
    if ensure_tap_port(mtu, name=name, bridge=network.bridge, leads_to_peers=False) is None:
        raise HostError(f"network device {name} has disappeared")
