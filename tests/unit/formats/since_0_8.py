"""The stored formats, keys and columns that are new in 0.8.0 to 0.10.3."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path
from typing import Any
from unittest.mock import Mock

from tests.unit.formats.format import (
    BOOT_ID,
    NETWORKS,
    NOW,
    ONE,
    RECORD,
    TWO,
    Format,
    database,
    json_file,
    plugin_facts,
    router_texts,
    with_mocks,
)
from weave_cli.addresses.table import ContainerAddress
from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.base.host_files import on_host
from weave_cli.cli.dns_default import files as dns_default
from weave_cli.deploy.config.host_config import HostConfig, config_path, read_config, write_config
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.host_keys import HostKey
from weave_cli.net.network_config import NetworkConfig
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.name_clashes import NameClashes
from weave_cli.router.dns.records.services import NameUse, Removal
from weave_cli.router.dns.records.stored_services import StoredServices
from weave_cli.router.dns.records.table import RecordTable
from weave_cli.router.members.invitations import Invitation, Invitations
from weave_cli.router.members.storage import MemberFile
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.former_blocks import FormerBlocks
from weave_cli.router.peers.configured_peers import read_invited, save_invited
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.router_api.container_records import format_record, parse_record
from weave_cli.store.database import Store

_CIDR = parse_cidr("10.32.0.5/12")


def _open_members() -> MemberFile:
    return MemberFile(on_host("/members.json"), [b"secret"], ONE, "host1", NOW)


def _save_dialled(value: Any) -> None:
    file = _open_members()
    file.is_dialled = value["is_dialled"]
    file.invitations = Invitations(value["invitations"])
    file.roster.key = HostKey(bytes(range(32)))
    file.write(file.roster)


def _load_dialled() -> Any:
    file = _open_members()
    return {"is_dialled": file.is_dialled, "invitations": [*file.invitations.all.values()]}


def _save_plugin(path: Path, value: Any) -> None:
    with closing(Journal(str(path))) as journal:
        journal.save_network("n1", value["network"])
        journal.save_container("abc", value["containers"], "db")
        for name, cidr in value["predecessors"]:
            journal.save_predecessor(name, [cidr])


def _load_plugin(path: Path) -> Any:
    with closing(Journal(str(path))) as journal:
        return {
            "network": journal.find_network("n1"),
            "containers": journal.list_container_addresses(),
            "predecessors": journal.list_predecessors(),
        }


def _save_clashes(journal: Journal, _: Any) -> None:
    networks = [Mock(labels={PROJECT_LABEL: "shop"}), Mock(labels={})]
    networks[0].name, networks[1].name = "shop", "lan"
    NameClashes(journal).update(networks, {"shop"}, set(), "router 1", with_containers=set())


def _load_clashes(journal: Journal) -> Any:
    stored = NameClashes(journal)
    return stored._local, stored._clashes, stored._standalone, stored._router_instance


def _open_services(store: Store) -> tuple[RecordTable, StoredServices]:
    table = RecordTable()
    return table, StoredServices(store, table, lambda _: False, lambda: NOW)


def _save_services(store: Store, value: Any) -> None:
    table, stored = _open_services(store)
    table.put_services(TWO, value["hosts"][TWO])
    table.services.put_removed(value["removed"])
    table.services.add_uses("db", value["uses"])
    stored.save()


def _load_services(store: Store) -> Any:
    services = _open_services(store)[0].services
    return {"hosts": services.by_host, "removed": services.removed, "uses": sorted(services.uses["db"])}


def _open_limited(store: Store) -> tuple[NetworkChannel, NetworkDirectory]:
    channel = with_mocks(NetworkChannel, ONE, only_networks=("shop",))
    return channel, with_mocks(NetworkDirectory, channel, store, with_mocks(FormerBlocks))


def _save_accepted(store: Store, accepted: Any) -> None:
    channel, directory = _open_limited(store)
    channel.accepted = accepted
    directory.save()


def _load_accepted(store: Store) -> Any:
    channel, directory = _open_limited(store)
    directory.restore()
    return channel.accepted


SINCE_0_8 = {
    "config.json of format 2": json_file(
        HostConfig(daemons={"router": {"--only-networks": "shop"}}),
        lambda: config_path("config.json"),
        write_config,
        read_config,
    ),
    "members.json with a dialled invitation": json_file(
        {
            "is_dialled": True,
            "invitations": [Invitation(digest="cd" * 32, expires=int(NOW), uses=1, dial="host2:6783")],
        },
        lambda: on_host("/members.json"),
        _save_dialled,
        _load_dialled,
    ),
    "weave-dns-default.json with replaced servers": json_file(
        dns_default.SavedChanges(
            file="/etc/docker/daemon.json",
            servers=["172.17.0.1", "192.0.2.53"],
            former='["192.0.2.54"]',
            was_missing=False,
            chosen=None,
            boot_id=BOOT_ID,
            uptime_s=12.5,
            upstream=("192.0.2.55",),
            was_listed=True,
        ),
        lambda: on_host("/etc/docker/weave-dns-default.json"),
        dns_default.write_record,
        dns_default.read_record,
    ),
    "inherited addresses in the plugin database": database(
        {
            "network": NetworkConfig(driver="weavemesh", is_internal=True),
            "containers": [
                ContainerAddress(
                    container="abc",
                    network="n1",
                    address=_CIDR.address,
                    prefix_len=12,
                    is_configured=False,
                    mac="02:00:00:00:00:01",
                    yielded_to="def",
                )
            ],
            "predecessors": [("web", parse_cidr("10.32.0.6/12"))],
        },
        _save_plugin,
        _load_plugin,
    ),
    "stored name clashes": plugin_facts(
        ({"shop", "lan"}, {"shop"}, {"lan"}, "router 1"), _save_clashes, _load_clashes
    ),
    "stored Compose services": router_texts(
        {
            "hosts": {TWO: frozenset({ComposeService("shop", "db", ("id-shop",), ("cache",))})},
            "removed": {
                ComposeService("blog", "web", ("id-shop",)): Removal(
                    {"vethwl1"}, frozenset({NameUse("wiki", "id-wiki")})
                )
            },
            "uses": [NameUse("bank", "id-bank"), NameUse("shop", "id-shop")],
        },
        _save_services,
        _load_services,
    ),
    "stored accepted networks": router_texts({"shop": NETWORKS["shop"]}, _save_accepted, _load_accepted),
    "stored invited targets": router_texts({"host2:6783": "ab" * 32}, save_invited, read_invited),
    "container of a project": Format(RECORD._replace(project="shop"), format_record, parse_record),
}
