"""Routers that consist only of mesh node, runner and transport, on real loopback sockets.

Their data path establishes every connection at once. Their clock runs faster than real time, so that tests do
not wait long for a redial.
"""

from __future__ import annotations

import asyncio
import os
import random
import time
from collections.abc import AsyncIterator, Callable, Iterable, Mapping
from contextlib import asynccontextmanager
from typing import Any, Final, cast
from unittest.mock import Mock

from tests.fakes.gossip import FakeWordChannel, words
from tests.fakes.mesh_nodes import make_node
from tests.fakes.ports import reserve_port
from tests.fakes.router_disk import MemoryStore
from tests.fakes.until import until
from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.control_messages import ControlCodec
from weave_cli.router.mesh.dialling.schedule import DirectTarget
from weave_cli.router.mesh.topology import topology_features
from weave_cli.router.peers.mesh_runner import MeshRunner
from weave_cli.router.peers.name_guard import NameGuard
from weave_cli.router.peers.peer_contacts import PeerContacts
from weave_cli.router.peers.peer_link import Introduction, PeerLink
from weave_cli.router.wire.intro import Features
from weave_cli.router.wire.session_keys import KEY_SIZE, Secret

_SPEED: Final = 30.0


def clock() -> float:
    """The accelerated clock."""
    return 1_000_000.0 + time.monotonic() * _SPEED


class _FakeDataPath:
    """A data path on which every connection works at once."""

    def __init__(self) -> None:
        self.established: Callable[[int], None] = lambda _: None
        self.controls: list[tuple[int, str, int, bytes]] = []
        self._codec = ControlCodec(("vxlan", "sleeve"), is_compatible=False)
        self.ended: list[int] = []
        self.expelled: list[str] = []

    def start_connection(self, number: int, features: Features, **_: Any) -> None:
        asyncio.get_running_loop().call_soon(self.established, number)

    def receive_control(self, number: int, tag: int, payload: bytes) -> None:
        self.controls.append((number, *self._codec.decode(tag, payload)))

    def set_routes(
        self, unicast: Mapping[PeerName, PeerName], broadcast: Callable[[PeerName], tuple[PeerName, ...]]
    ) -> None: ...

    def attributes(self, number: int) -> dict[str, str]:
        return {"name": "vxlan"}

    def end_connection(self, number: int) -> None:
        self.ended.append(number)

    def expel_host(self, ip: str) -> None:
        self.expelled.append(ip)


class LoopbackPeer:
    """One router. Like the real pump, `pump` sends nothing while `is_disk_full`."""

    def __init__(self, number: int, *, discovery: bool = True, password: bytes | None = None) -> None:
        self.name = PeerName(0x7A0000000000 + number)
        self.reservation = reserve_port()
        self.port: int = self.reservation.getsockname()[1]
        self.uid = random.getrandbits(63) + 1
        self.node = make_node(
            self.name,
            nickname=f"host{number}",
            uid=self.uid,
            short_id=number,
            port=self.port,
            discovery=discovery,
            rng=random.Random(number),
            now=clock(),
        )
        self.words = FakeWordChannel()
        self.node.open_channel("words", self.words)
        self.channel = self.words.channel
        self.datapath = _FakeDataPath()
        self.contacts = PeerContacts(
            cast(Any, MemoryStore()), clock, self.node.is_known, tuple, self.node.rejections.current
        )
        introduction = Introduction(
            features=self._features,
            admits=lambda _: True,
            make_secret=None if password is None else lambda: Secret(password, os.urandom(KEY_SIZE)),
        )
        self.runner = MeshRunner(
            self.node,
            cast(Any, self.datapath),
            introduction=introduction,
            port=self.port,
            guard=Mock(NameGuard, refusal=lambda: None),
            contacts=self.contacts,
            clock=clock,
            pump=self.pump,
            trusts=lambda remote_ip: False,
            on_forgotten=lambda names: None,
            on_ipv6=lambda: None,
        )
        self.transport = self.runner.transport
        self.datapath.established = self.runner.overlay_established
        self.is_disk_full = False
        self._timer: asyncio.TimerHandle | None = None
        self._is_pumping = self._pump_again = False

    @property
    def address(self) -> str:
        return f"127.0.0.1:{self.port}"

    @property
    def links(self) -> list[PeerLink]:
        """The links whose handshake is complete."""
        return list(self.runner._links.values())

    @property
    def neighbours(self) -> set[PeerName]:
        """Peers with an established connection to this one."""
        return {connection.remote for connection in self.node.connections() if connection.established}

    def connect(self, *others: LoopbackPeer) -> None:
        self.connect_to(other.address for other in others)

    def connect_to(self, addresses: Iterable[str]) -> None:
        targets = [DirectTarget(text=address, address=address) for address in addresses]
        self.node.connect(targets, replace=False, now=clock())
        self.pump()

    def say(self, *texts: str) -> None:
        self.words.known.update(texts)
        self.channel.broadcast(words(*texts))
        self.pump()

    async def start(self) -> None:
        await self.transport.listen()
        self.pump()

    async def stop(self) -> None:
        await self.transport.stop()
        if self._timer:
            self._timer.cancel()

    def pump(self) -> None:
        self._pump_again = True
        if self._is_pumping:
            return
        self._is_pumping = True
        try:
            while self._pump_again:
                self._pump_again = False
                self.runner.settle()
                if not self.is_disk_full:
                    self.runner.send_all()
        finally:
            self._is_pumping = False
        self._set_timer()

    def _set_timer(self) -> None:
        if self._timer:
            self._timer.cancel()
        delay_s = max(0.0, self.node.next_wake() - clock()) / _SPEED
        self._timer = asyncio.get_running_loop().call_later(delay_s, self._on_timer)

    def _on_timer(self) -> None:
        self.node.on_wake(clock())
        self.pump()

    def _features(self, remote_ip: str) -> Features:
        return Features(
            name=self.name,
            nickname=f"host{self.name & 0xFF}",
            uid=self.uid,
            conn_id=random.getrandbits(64),
            short_id=1,
            overlays=("vxlan",),
            extra=topology_features(),
        )


@asynccontextmanager
async def loopback_peers(*peers: LoopbackPeer) -> AsyncIterator[None]:
    """Start the peers on entry; stop them and release their ports on exit."""
    for peer in peers:
        await peer.start()
    try:
        yield
    finally:
        for peer in peers:
            await peer.stop()
            peer.reservation.close()
        # Aborted transports notify their protocols in the loop's next iteration.
        await asyncio.sleep(0)


@asynccontextmanager
async def connected_peers() -> AsyncIterator[tuple[LoopbackPeer, LoopbackPeer]]:
    """Two peers; the first has dialled the second."""
    host1, host2 = LoopbackPeer(1), LoopbackPeer(2)
    async with loopback_peers(host1, host2):
        host1.connect(host2)
        await until(lambda: host1.neighbours == {host2.name} and host2.neighbours == {host1.name})
        yield host1, host2
