"""A resolver with the records of several hosts."""

from __future__ import annotations

import random

import dns.message
import dns.rcode

from tests.fakes.names import make_resolver
from tests.fakes.records import make_record
from tests.unit.router.dns.registry_harness import OTHER, US, make_harness
from tests.unit.router.dns.server.in_memory import records_of
from weave_cli.base.peer_names import PeerName
from weave_cli.router.dns.records.messages import shared_part
from weave_cli.router.dns.records.table import RecordTable, StoredRecord
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.server.responses import DnsResponder, PreparedResponses, Unanswered
from weave_cli.router_api.container_records import ContainerRecord


class Names:
    """A host with a client on each of the networks `shop`, `blog` and `weave`. All use the same subnet."""

    def __init__(self) -> None:
        self.harness, self.table = make_harness(), RecordTable()
        self.resolver = make_resolver(self.harness.registry, self.table)
        self._responder = DnsResponder(
            self.resolver, domain="weave.local.", ttl=1, rng=random.Random(1), is_complete=lambda: True
        )
        for network in ("shop", "blog", "weave"):
            self.put(make_record(f"in-{network}", "10.32.0.99", network=network), origin=US)

    def put(self, record: ContainerRecord, explicit: str = "", *, origin: PeerName = OTHER) -> None:
        self.table.put(StoredRecord(origin, record if origin == US else shared_part(record)))
        if explicit:
            address, hostname = record.endpoints[0].addresses[0], f"{explicit}.weave.local."
            self.harness.gossip(
                NameEntry(container_id=record.id, origin=origin, address=address, hostname=hostname)
            )

    def prepare(self, client: Client, name: str, kind: str = "A") -> PreparedResponses | Unanswered:
        query = dns.message.make_query(name, kind).to_wire()
        return self._responder.prepare(query, over_udp=True, find_client=lambda: client)

    def ask(self, client: Client, name: str, kind: str = "A") -> str:
        """The sorted addresses, or else the response code or what happens instead of a response."""
        prepared = self.prepare(client, name, kind)
        if isinstance(prepared, Unanswered):
            return prepared.name
        response = dns.message.from_wire(b"\0\0" + next(prepared.bodies))
        return " ".join(sorted(records_of(response))) or dns.rcode.to_text(response.rcode())
