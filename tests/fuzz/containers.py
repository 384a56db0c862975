"""Messages about container records. What is relayed is valid, and the table stays consistent."""

from __future__ import annotations

from tests.fakes.directory import AllPeersKnown, NullChannel
from tests.fakes.names import make_resolver
from tests.fakes.records import FakeTopology, make_record
from tests.fuzz.seeds import with_choice
from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.records.messages import Digest, RecordRequest, Stamp, Update, decode_message
from weave_cli.router.dns.records.replication import RecordReplicator
from weave_cli.router.dns.registry.registry import NameRegistry
from weave_cli.router.dns.registry.resolution import Client, Question
from weave_cli.router_api.compose_services import ComposeService

_US, _THEM = PeerName(1), PeerName(2)
_SERVICES = frozenset({ComposeService("shop", "db", ("id-shop",))})
_FIRST = Update(Stamp(2, 1), 0, {"db": make_record("db", "10.32.0.2 fd00::2", "sql.example.com")})


def seeds() -> list[bytes]:
    later = Update(Stamp(2, 3), 1, {"db": None, "api": make_record("api")}, _SERVICES, frozenset({"db"}))
    messages = [message.encode(0) for message in (_FIRST, later, Digest({_THEM: Stamp(2, 5)}))]
    return with_choice([*messages, RecordRequest(Stamp(1, 1)).encode()], 3)


def check(data: bytes) -> None:
    topology = FakeTopology({_US: 1, _THEM: 2})
    records = RecordReplicator(_US, topology)
    records.channel = NullChannel()
    records.put(make_record("web")._replace(project="shop"), 0)
    records.on_broadcast(_THEM, _FIRST.encode(0), 0)
    choice, message = data[0] % 3 if data else 0, data[1:]
    try:
        if choice == 0:
            if (relayed := records.on_broadcast(_THEM, message, 0)) is not None:
                assert decode_message(relayed.encode(0)) == relayed
        elif choice == 1:
            records.on_unicast(_THEM, message, 0)
        else:
            records.on_gossip(message, 0)
    except RemoteProtocolError:
        return
    registry = NameRegistry(name=_US, domain="weave.local.", directory=AllPeersKnown())
    resolver = make_resolver(registry, records.table)
    for name in ("db.weave.local.", "api.shop.weave.local."):
        resolver.resolve(Question(name), lambda: Client(interfaces=("web",)))
    del topology.uids[_THEM]
    for now in (1, 100):
        records.on_wake(now)
    assert [stored.record.id for stored in records.table] == ["web"]
    records.remove("web", 100)
    assert (records.table.size, records.table.isolated_clients) == (0, 0)
