"""What the router remembers of overlay sleeve; its process is not there."""

from __future__ import annotations

from typing import Any

import pytest

from weave_cli.base.names import PeerName
from weave_cli.router.datapath.forwarder.messages import MacWithdrawn, Message
from weave_cli.router.datapath.overlay.interface import Failed, Neighbour, VxlanMode
from weave_cli.router.datapath.sleeve.connection import sleeve_features
from weave_cli.router.datapath.sleeve.paths import SleevePaths

US, THEM = PeerName(1), PeerName(2)
MAC = bytes.fromhex("0a0000000001")


class Paths(SleevePaths):
    """With an address of a container that is at the other peer; `asked` is what connections wanted."""

    def __init__(self) -> None:
        self.asked: list[tuple[int, Any]] = []
        super().__init__(
            US,
            udp_port=6783,
            act=lambda conn_id, event: self.asked.append((conn_id, event)),
        )
        self.taps.automatic.fdb.learned(MAC, THEM, 0)

    def meet(self, conn_id: int, session_key: bytes | None = None) -> None:
        neighbour = Neighbour(
            conn_id=conn_id, uid=conn_id, name=THEM, nickname="host2", address="10.0.0.2", udp_port=6783
        )
        self.connect(
            neighbour,
            is_initiator=True,
            session_key=session_key,
            vxlan_address=("10.0.0.2", 6784),
            features=sleeve_features(),
        )

    def puts_behind_tap(self) -> bool:
        return self.taps.automatic.fdb.wanted() == (MAC,)

    def _note(self, conn_id: int, event: Any) -> None:
        self.asked.append((conn_id, event))


async def test_containers_are_behind_the_tap_unless_a_connection_has_vxlan_carry() -> None:
    paths = Paths()
    paths.meet(1)
    paths.meet(2)
    assert paths.puts_behind_tap()
    paths.set_vxlan_mode(1, VxlanMode.UNICAST)
    paths.set_vxlan_mode(2, VxlanMode.EVERYTHING)
    paths.set_vxlan_mode(1, VxlanMode.NOTHING)
    assert not paths.puts_behind_tap()
    paths.release(1)
    assert not paths.puts_behind_tap()
    paths.release(2)
    assert paths.puts_behind_tap(), "a third host may still lead there"
    paths.release(2)
    paths.set_vxlan_mode(2, VxlanMode.EVERYTHING)
    assert paths.puts_behind_tap()


async def test_only_sealed_connections_end_with_the_process() -> None:
    paths = Paths()
    paths.meet(1)
    paths.meet(2, session_key=bytes(32))
    paths._lose_process("it ended")
    ((conn_id, event),) = paths.asked
    assert (conn_id, type(event)) == (2, Failed)
    assert not paths.puts_behind_tap(), "its memory is gone"


async def test_addresses_at_peers_that_do_not_respond_are_withdrawn(monkeypatch: pytest.MonkeyPatch) -> None:
    paths = Paths()
    sent: list[Message] = []
    monkeypatch.setattr(paths.process, "send", sent.append)
    paths.taps.forget_all_macs({PeerName(3)})
    assert not sent
    paths.taps.forget_all_macs({THEM})
    assert sent == [MacWithdrawn(mac=MAC, peer=THEM)]
