"""The stored formats and messages that are new in 0.12.0."""

from __future__ import annotations

from tests.unit.formats.format import NOW, ONE, RECORD, TWO, binary_message, json_message, router_texts
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.discovery.consent import Consent
from weave_cli.router.dns.records import messages as records
from weave_cli.router.dns.records.replication import FormerRecords
from weave_cli.router.dns.records.snapshot import save_record_snapshot, take_record_snapshot
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.gossip import NameGossip, decode_digest, encode_digest
from weave_cli.router.mesh import digests
from weave_cli.router.peers.other_addresses import OTHER_ADDRESSES_KEY, OtherAddresses
from weave_cli.router.placements.channel import Entry, Greeting, Update, decode_update
from weave_cli.router.placements.subsystem import load_placements, save_placements
from weave_cli.router_api.container_records import DomainNames
from weave_cli.router_api.health_file import Health, decode_health, encode_health
from weave_cli.router_api.placements import CutOff, HostPlacements, PlacedService, Placement, Source, Takeover
from weave_cli.store.database import Store

_SHARED = Placement(
    project="shop",
    networks=("shop", "edge"),
    services=(
        PlacedService(
            name="db", is_here=True, data=("5d41402a",), is_replica=False, is_on_weave=True, restored="a1"
        ),
        PlacedService(name="api", is_here=True, is_replica=True, is_on_weave=False),
    ),
    is_declared=True,
    takeovers=(Takeover(id="b2", host="7a:00:00:00:00:03", service="postgres", successor="db"),),
    settled=("a1",),
)
_OWN = _SHARED._replace(
    services=(*_SHARED.services, PlacedService(name="web", is_here=False)),
    source=Source(
        directory="/srv/shop",
        files=("/srv/shop/compose.yaml", "/srv/shop/compose.override.yaml"),
        env_files=("/srv/shop/.env",),
        outline="7d793037",
        guards=("shop_default",),
    ),
)
_CUT_OFFS = (CutOff(id="c3", project="blog", service="wiki", host="7a:00:00:00:00:02", networks=("lan",)),)
_ENTRIES = {ONE: Entry(version=int(NOW), host=HostPlacements(placements=(_SHARED,), cut_offs=_CUT_OFFS))}
_NAMES = DomainNames(
    RECORD.endpoints[0].addresses[0],
    "db.weave.local.",
    ("shop-db-1", "sql.weave.local."),
    parse_cidr("10.32.8.0/24"),
)
_GOSSIP = NameGossip([NameEntry(container_id="4f2a", origin=ONE, address=1, hostname="web.weave.local.")])


def _load_prefixes(store: Store) -> tuple[str, ...]:
    consent = Consent(store, None)
    consent.load(is_limited=True)
    return consent.prefixes


SINCE_0_12 = {
    # shared-prefixes.json has the same document.
    "stored label prefixes": router_texts(
        ("traefik.", "homepage."), lambda store, value: Consent(store, None).replace(value), _load_prefixes
    ),
    "health file": json_message(
        Health(
            {"events": "OSError: no"},
            {"EgressFaults": ["nat"], "WaitingContainers": ["db"], "AwaitsDocker": True},
        ),
        encode_health,
        decode_health,
    ),
    "stored other addresses": router_texts(
        OtherAddresses({TWO: {"ipv4": ("192.0.2.2", "2001:db8::2"), "ipv6": ("2001:db8::2",)}}),
        lambda store, value: store.save_text(OTHER_ADDRESSES_KEY, value.encode()),
        lambda store: OtherAddresses.decode(store.find_text(OTHER_ADDRESSES_KEY) or ""),
    ),
    "stored placements": router_texts(
        (HostPlacements(placements=(_OWN,), cut_offs=_CUT_OFFS), _ENTRIES),
        lambda store, value: save_placements(store, *value),
        load_placements,
    ),
    # `PUT /container` has the same record.
    "stored record snapshot with names": router_texts(
        [FormerRecords(origin=ONE, uid=11, records=[RECORD._replace(domain_names=(_NAMES,))])],
        lambda store, hosts: save_record_snapshot(store, hosts, NOW),
        lambda store: take_record_snapshot(store, NOW),
    ),
    "containers update with stopped ones": json_message(
        records.Update(records.Stamp(uid=11, version=4), 2, {}, stopped=frozenset({"4f2a0c1d9b3e"})),
        lambda update: update.encode(NOW),
        records.decode_message,
    ),
    "digest": binary_message(
        digests.DigestMessage("nameserver", b"digest"), digests.encode_message, digests.decode_message
    ),
    "request after a digest": binary_message(
        digests.DigestMessage("nameserver"), digests.encode_message, digests.decode_message
    ),
    "digest of names": binary_message(
        (int(NOW), list(_GOSSIP.list_hashes(NOW))), lambda value: encode_digest(*value), decode_digest
    ),
    "placements": json_message(
        Update(entries=_ENTRIES, greeting=Greeting(sender=TWO, is_informed=True), digest={ONE: int(NOW)}),
        lambda update: update.encode(NOW),
        decode_update,
    ),
}
