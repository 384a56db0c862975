"""Updates on channel `networks`, sent to a router with local networks. Its output must stay decodable."""

from __future__ import annotations

from tests.fakes.directory import AllPeersKnown
from tests.fuzz.seeds import with_choice
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.net.network_definition import MAX_VERSION, Definition
from weave_cli.router.mesh.gossip import GossipData
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.messages import NetworkUpdate, Presence, decode_update

_US, _THEM = PeerName(0x7A0000000001), PeerName(0x7A0000000002)
_NOW = 1_450_000_000.0


class _Listener:
    """Records broadcasts."""

    def __init__(self) -> None:
        self.broadcasts: list[bytes] = []

    def unicast(self, destination: PeerName, data: bytes) -> bool:
        raise AssertionError("unexpected unicast")

    def gossip(self, data: GossipData) -> None:
        raise AssertionError("updates must be broadcast")

    def broadcast(self, data: GossipData) -> None:
        self.broadcasts.append(data.encode(_NOW))


def seeds() -> list[bytes]:
    networks = {
        "shop": Definition(version=17, subnet="10.32.8.0/24", options=(("mtu", "1400"),)),
        "bank": Definition(version=MAX_VERSION, subnet="10.32.9.0/24", is_internal=True, is_removed=True),
    }
    news = [
        NetworkUpdate({_THEM: Presence(5, frozenset({0xB198F4, 7}))}),
        NetworkUpdate({_US: Presence(MAX_VERSION, frozenset({9}))}, networks),
        NetworkUpdate({}, {"own": Definition(version=MAX_VERSION, subnet="10.32.7.0/24")}),
    ]
    raw = [b"{}", b"[]", b'{"peers": [1]}', b'{"later": 1}', b'{"peers": ' + b"[" * 900]
    return with_choice([*(update.encode(_NOW) for update in news), *raw], 3)


def check(data: bytes) -> None:
    channel = NetworkChannel(
        _US, AllPeersKnown(), on_change=lambda: None, on_defined=lambda: None, is_owner_away=lambda: False
    )
    listener = _Listener()
    channel.channel = listener
    channel.set_ours({9}, _NOW)
    own = Definition(version=0, subnet="10.32.7.0/24")
    channel.define("own", own, _NOW)
    choice, raw = data[:1], data[1:]
    try:
        if choice == b"\0":
            channel.on_unicast(_THEM, raw, _NOW)
            relayed = None
        else:
            receive = (
                channel.on_gossip if choice == b"\1" else lambda *args: channel.on_broadcast(_THEM, *args)
            )
            relayed = receive(raw, _NOW)
        received = decode_update(raw)
    except RemoteProtocolError:
        return
    assert channel.on_gossip(raw, _NOW) is None, "a known update must not be relayed"
    assert received.merge(received) == received
    state = channel.complete_state(_NOW)
    assert state is not None
    for update in (received, relayed, state):
        if update is not None:
            assert decode_update(update.encode(_NOW)) == update
    # Whatever the peer sent, local changes still take effect and can be decoded by others.
    assert channel.holders(9) >= {_US}
    channel.set_ours({9, 10}, _NOW)
    channel.define("own", own, _NOW)
    assert channel.holders(10) >= {_US}
    channel.members()
    for message in listener.broadcasts:
        decode_update(message)
    channel.peers_forgotten([_THEM])
