"""What is stored on a host: files, the two databases, and the texts in the router's."""

from __future__ import annotations

import asyncio
import random
from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock, Mock, patch

from tests.unit.formats.format import (
    BOOT_ID,
    NETWORKS,
    NOW,
    ONE,
    RECORD,
    RING,
    THREE,
    TWO,
    Format,
    database,
    json_file,
    plugin_facts,
    router_texts,
    with_mocks,
)
from weave_cli.addresses.states import State
from weave_cli.addresses.table import ContainerAddress
from weave_cli.base.errors import DockerError
from weave_cli.base.host_files import on_host
from weave_cli.cli.dns_default import files as dns_default
from weave_cli.deploy.config.host_config import HostConfig, config_path, read_config, write_config
from weave_cli.engine.restarts.reconnection import DisconnectedContainer
from weave_cli.host.firewall.facts import Exposure
from weave_cli.lifecycle import record
from weave_cli.lifecycle.transaction import Goal, Phase, Snapshot, Transaction
from weave_cli.net.addresses import parse_any_address, parse_cidr
from weave_cli.net.host_keys import HostKey
from weave_cli.net.network_config import NetworkConfig
from weave_cli.plugin import lost_interfaces
from weave_cli.plugin.journal import Endpoint, Journal
from weave_cli.plugin.multicast_routes import MulticastRoute
from weave_cli.router.datapath.exposures import decode_exposures, encode_exposures
from weave_cli.router.discovery.storage import Storage
from weave_cli.router.dns.records.replication import FormerRecords
from weave_cli.router.dns.records.snapshot import save_record_snapshot, take_record_snapshot
from weave_cli.router.dns.registry import stored_names
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.expose.stored import StoredExposure, decode_stored, encode_stored
from weave_cli.router.ipam.journal import SqliteJournal
from weave_cli.router.ipam.merge import vote as merge_vote
from weave_cli.router.ipam.share_copy import ShareCopy, read_copy, write_copy
from weave_cli.router.members.invitations import Invitation, Invitations
from weave_cli.router.members.records import sign_record
from weave_cli.router.members.roster import Roster
from weave_cli.router.members.storage import MemberFile
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.definitions import Held
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.former_blocks import FormerBlocks
from weave_cli.router.peers import name_history, peer_contacts
from weave_cli.router.peers.address_book import BOOK_KEY, AddressBook, Neighbour, TargetPeer
from weave_cli.router_api.discovery_settings import NetworkSettings, read_settings_file, write_settings_file
from weave_cli.store.database import Store

_CIDR = parse_cidr("10.32.0.5/12")
_CONFIG = HostConfig(
    daemons={"router": {"--port": 7000, "--nickname": "host1"}, "plugin": {}},
    peers=("host2",),
    password=b"secret",
    is_member=True,
    disabled=frozenset({"proxy"}),
    stopped=frozenset({"plugin"}),
)
_DISCOVERY = NetworkSettings(network_id="id-shop", prefixes=("traefik.",), has_real_names=True)
_NAME = NameEntry(container_id="abc", origin=TWO, address=_CIDR.address, hostname="db.weave.local.")
_KEY = HostKey(bytes(range(32)))
_GUEST = HostKey(bytes(range(32, 64))).public


def _change(bit: int) -> Format:
    """An open transaction. Over bits 0 to 2, no two switches of a part have the same values."""

    def choose(*switches: str) -> dict[str, bool]:
        return {name: bool(number >> bit & 1) for number, name in enumerate(switches, 1)}

    before = Snapshot(
        config=_CONFIG,
        router_name="weave",
        running=frozenset({"router", "plugin"}),
        containers={"proxy": {"Name": "always"}},
        services=frozenset({"router"}),
        units={"weave-router.service": "[Unit]\n"},
        service_password=b"former" if bit else None,
        networks=frozenset({"weave"}),
        **choose("has_managed", "has_resumer", "has_router_state", "has_wait_volume", "has_bridge"),
    )
    goal = Goal(
        config=HostConfig(daemons={"router": {}}),
        run=frozenset({"router", "plugin"}),
        recreate=frozenset({"router"}),
        idle=frozenset({"plugin"}),
        remove=frozenset({"proxy"}),
        kept=frozenset({"proxy", "router"}),
        **choose("as_services", "installs_managed", "enables_managed", "resumes", "is_launch", "upgrades"),
    )
    transaction = Transaction(before=before, goal=goal, phase=Phase.COMMITTED if bit else Phase.STARTING)
    return json_file(transaction, lambda: config_path("change.json"), record.begin, record.read)


def _open_members() -> MemberFile:
    return MemberFile(on_host("/members.json"), [b"secret"], ONE, "host1", NOW)


def _save_members(value: Any) -> None:
    roster = Roster(_KEY, bytes, None)
    roster.merge([sign_record(_KEY, "admission", key=_GUEST, nickname="host2", time=int(NOW))])
    file = _open_members()
    file.invitations = Invitations(value["invitations"])
    file.write(roster)


def _load_members() -> Any:
    file = _open_members()
    invitations = [*file.invitations.all.values()]
    return {"key": file.roster.key.public, "trusted": file.roster.trusted, "invitations": invitations}


def _save_router(path: Path, value: Any) -> None:
    with closing(Store(path)) as store:
        journal = SqliteJournal(store)
        journal.save_peer_name(value["name"])
        journal.save_ring(value["ring"])
        journal.add_owned("abc", _CIDR, is_container=True)
        journal.save_lease(THREE, *value["leases"])
        store.save_targets(value["targets"])


def _load_router(path: Path) -> Any:
    with closing(Store(path)) as store:
        journal = SqliteJournal(store)
        state = journal.load()
        owned = {ident: (item.is_container, item.cidrs) for ident, item in state.holdings.items()}
        leases = journal.load_leases()
        return {
            "name": journal.peer_name(),
            "ring": state.ring,
            "owned": owned,
            "leases": leases,
            "targets": store.targets(),
        }


def _save_plugin(path: Path, value: Any) -> None:
    with closing(Journal(str(path))) as journal:
        journal.save_network("n1", value["network"])
        journal.save_endpoint(
            "e1", "n1", str(_CIDR), "eth7", parse_any_address("fd00::2"), mac="02:00:00:00:00:01"
        )
        journal.save_join("e1", "/sandbox", route=MulticastRoute.EXACT)
        journal.mark_endpoint_gone("e2")
        for cidr, state in value["addresses"]:
            journal.save_address(cidr, state)
        journal.save_container("abc", value["containers"], "db")
        journal.save_fact("a fact", value["fact"])


def _load_plugin(path: Path) -> Any:
    with closing(Journal(str(path))) as journal:
        return {
            "network": journal.find_network("n1"),
            "endpoint": journal.read_endpoint("e1"),
            "gone": journal.list_endpoints(is_gone=True),
            "addresses": journal.list_addresses(),
            "containers": journal.list_container_addresses(),
            "ids": journal.read_container_ids(),
            "fact": journal.find_fact("a fact"),
        }


def _save_reconnect(journal: Journal, value: Any) -> None:
    container, network = value
    endpoint = Mock(id="e1", is_fixed=False, network_name=network)
    running = Mock(id=container.id, endpoints=[endpoint])
    docker = Mock(call=AsyncMock(side_effect=[[running], container, DockerError("interrupted")]))
    with patch.object(lost_interfaces, "_find_lost", return_value={"e1"}):
        asyncio.run(lost_interfaces.restore_interfaces(docker, AsyncMock(), journal, Mock()))


def _load_reconnect(journal: Journal) -> Any:
    docker = AsyncMock()
    asyncio.run(lost_interfaces.restore_interfaces(docker, AsyncMock(), journal, Mock()))
    return docker.call.call_args.args[1:]


def _open_directory(channel: NetworkChannel, store: Store) -> NetworkDirectory:
    return with_mocks(NetworkDirectory, channel, store, with_mocks(FormerBlocks))


def _save_networks(store: Store, value: Any) -> None:
    channel = with_mocks(NetworkChannel, ONE)
    channel.restore(value["latest"])
    channel.held.update(value["held"])
    _open_directory(channel, store).save()


def _load_networks(store: Store) -> Any:
    channel = with_mocks(NetworkChannel, ONE)
    _open_directory(channel, store).restore()
    return {"latest": dict(channel.latest), "held": channel.held}


def _open_vote(store: Store) -> merge_vote.MergeVote:
    return with_mocks(merge_vote.MergeVote, Mock(), Mock(ring=RING), store)


def _save_vote(store: Store, value: Any) -> None:
    vote = _open_vote(store)
    vote.level, vote._promise = value
    vote._save()


def _load_vote(store: Store) -> Any:
    vote = _open_vote(store)
    return vote.level, vote._promise


def _open_contacts(store: Store) -> peer_contacts.PeerContacts:
    return with_mocks(
        peer_contacts.PeerContacts, store, clock=lambda: NOW, owners=lambda: [TWO], is_known=lambda _: False
    )


def _save_contacts(store: Store, value: Any) -> None:
    contacts = _open_contacts(store)
    contacts._contacts.update(value)
    contacts._save()


def _load_contacts(store: Store) -> Any:
    contacts = _open_contacts(store)
    contacts.restore()
    return contacts._contacts


def _save_history(store: Store, _: Any) -> None:
    name_history.NameHistory(store, ["192.0.2.1"], NOW - 9)
    store.commit()
    name_history.NameHistory(store, ["192.0.2.2"], NOW)


def _load_history(store: Store) -> Any:
    history = name_history.NameHistory(store, ["192.0.2.2"], NOW + 9)
    return history.since, history.former


FILES = {
    "config.json": json_file(_CONFIG, lambda: config_path("config.json"), write_config, read_config),
    **{f"change.json {bit}": _change(bit) for bit in range(3)},
    "change-failure.json": json_file(
        "the disk is full",
        lambda: on_host("/run/weave/change-failure.json"),
        record.write_failure,
        record.read_failure,
    ),
    "weave-dns-default.json": json_file(
        dns_default.SavedChanges(
            file="/etc/docker/daemon.json",
            servers=["172.17.0.1", "192.0.2.53"],
            former='["192.0.2.54"]',
            was_missing=True,
            chosen=["192.0.2.53"],
            boot_id=BOOT_ID,
            uptime_s=12.5,
            options=["ndots:1"],
        ),
        lambda: on_host("/etc/docker/weave-dns-default.json"),
        dns_default.write_record,
        dns_default.read_record,
    ),
    "networks.json of discovery": json_file(
        {"shop": _DISCOVERY},
        lambda: on_host("/networks.json"),
        lambda networks: write_settings_file(on_host("/"), networks),
        lambda: read_settings_file(on_host("/")),
    ),
    "share.json": json_file(
        ShareCopy(generation=4, name=TWO, ring=RING),
        lambda: on_host("/share.json"),
        lambda copy: write_copy(on_host("/share.json"), copy),
        lambda: read_copy(on_host("/share.json")),
    ),
    "members.json": json_file(
        {
            "key": _KEY.public,
            "trusted": {_GUEST},
            "invitations": [Invitation(digest="cd" * 32, expires=int(NOW), uses=3, used_by=[_GUEST])],
        },
        lambda: on_host("/members.json"),
        _save_members,
        _load_members,
    ),
    "plugin database": database(
        {
            "network": NetworkConfig(
                driver="weavemesh", has_multicast=True, isolated_network="shop", mtu=1400, is_guess=False
            ),
            "endpoint": Endpoint(
                network="n1",
                cidr=str(_CIDR),
                sandbox="/sandbox",
                interface="eth7",
                address6="fd00::2",
                mac="02:00:00:00:00:01",
            ),
            "gone": ["e2"],
            "addresses": [
                (_CIDR, State.GRANTED),
                (parse_cidr("10.32.0.6/12"), State.KEPT),
                (parse_cidr("10.32.0.7/12"), State.RELEASING),
            ],
            "containers": [
                ContainerAddress(
                    container="abc",
                    network="n1",
                    address=_CIDR.address,
                    prefix_len=12,
                    is_configured=True,
                    mac="02:00:00:00:00:01",
                )
            ],
            "ids": {"db": "abc"},
            "fact": "yes",
        },
        _save_plugin,
        _load_plugin,
    ),
    "pending reconnection": plugin_facts(
        (DisconnectedContainer("abc", "db", {"Aliases": ["database"]}), "shop"),
        _save_reconnect,
        _load_reconnect,
    ),
    "router database": database(
        {
            "name": ONE,
            "ring": RING,
            "owned": {"abc": (True, [_CIDR])},
            "leases": [b"\1\2"],
            "targets": ["host3", "host2:7000"],
        },
        _save_router,
        _load_router,
    ),
    "stored networks": router_texts(
        {"latest": NETWORKS, "held": {"bank": Held(definition=NETWORKS["shop"], yields_to="office")}},
        _save_networks,
        _load_networks,
    ),
    "stored discovery": router_texts(
        {"shop": (_DISCOVERY, [TWO])},
        lambda store, state: Storage(store, None).save_state(state),
        lambda store: Storage(store, None).load(),
    ),
    "stored merge vote": router_texts((2, merge_vote._Promise(leader=TWO, round=9)), _save_vote, _load_vote),
    "stored contacts": router_texts(
        {TWO: peer_contacts._Contact(nickname="host2", address="192.0.2.2", since=NOW - 9)},
        _save_contacts,
        _load_contacts,
    ),
    "stored name history": router_texts((NOW, ("192.0.2.1",)), _save_history, _load_history),
    "stored name replacement": router_texts(
        True,
        lambda store, _: name_history.replace_name(store, ONE, random.Random(1)),
        lambda store: (
            name_history.joins_existing_mesh(store) and name_history.find_replacement(store, ONE) != ONE
        ),
    ),
    "stored address book": router_texts(
        AddressBook(
            neighbours={
                TWO: Neighbour(address="192.0.2.2:6783", uid=11, name_since=1000, is_local=True, expires=NOW)
            },
            targets={"host3": TargetPeer(name=THREE, uid=12, address="192.0.2.3:6783", has_left=True)},
            has_lost_target=True,
            departed=[13],
        ),
        lambda store, book: store.save_text(BOOK_KEY, book.encode()),
        lambda store: AddressBook.decode(store.find_text(BOOK_KEY)),
    ),
    "stored names": router_texts(
        stored_names.PersistentName(
            hostname="db.weave.local.",
            owner="abc",
            address=_CIDR.address,
            link=8,
            boot=BOOT_ID,
            local_subnet="10.32.0.0/24",
        ),
        lambda store, name: stored_names.PersistentNames(store).add(name),
        lambda store: stored_names.PersistentNames(store).recall((), {_CIDR.address: [8]})[0],
    ),
    "stored name snapshot": router_texts(
        [_NAME.identity],
        lambda store, _: stored_names.save_name_snapshot(store, [_NAME], NOW),
        lambda store: stored_names.take_name_snapshot(store, NOW),
    ),
    "stored record snapshot": router_texts(
        [FormerRecords(origin=TWO, uid=11, records=[RECORD])],
        lambda store, hosts: save_record_snapshot(store, hosts, NOW),
        lambda store: take_record_snapshot(store, NOW),
    ),
    "stored exposures": Format(
        (BOOT_ID, (Exposure(cidr=_CIDR), Exposure(cidr=parse_cidr("10.33.0.5/24"), masquerades=False))),
        lambda value: encode_exposures(*value),
        decode_exposures,
    ),
    "stored network exposures": Format(
        {
            "shop": StoredExposure(
                cidr=_CIDR,
                allow_from=(parse_cidr("192.168.1.0/24"),),
                wants_dns=True,
                hostnames=("host1.weave.local",),
            )
        },
        encode_stored,
        decode_stored,
    ),
}
