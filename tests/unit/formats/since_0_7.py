"""The formats, keys and columns that are new in 0.7.0."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any
from unittest.mock import Mock, patch

from tests.unit.formats.format import (
    NOW,
    ONE,
    RECORD,
    TWO,
    Format,
    database,
    json_file,
    json_message,
    plugin_facts,
    router_texts,
    with_mocks,
)
from weave_cli.base.host_files import on_host
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.net.network_config import NetworkConfig
from weave_cli.plugin import gateway_keeper
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.multicast_routes import MulticastRoute
from weave_cli.router import container_files
from weave_cli.router.datapath.mtu import agreement
from weave_cli.router.datapath.mtu import channel as mtu
from weave_cli.router.ipam.journal import SqliteJournal
from weave_cli.router.networks.channel import NetworkChannel
from weave_cli.router.networks.directory import NetworkDirectory
from weave_cli.router.networks.former_blocks import Block, FormerBlocks
from weave_cli.router_api.container_records import format_record, parse_record
from weave_cli.store.database import Store


def _open_directory(store: Store, former: FormerBlocks) -> NetworkDirectory:
    return with_mocks(NetworkDirectory, with_mocks(NetworkChannel, ONE), store, former, clock=lambda: NOW)


def _save_former(store: Store, blocks: list[Block]) -> None:
    former = FormerBlocks(lambda: [TWO], lambda _: False)
    former.restore(reversed(blocks), ())
    _open_directory(store, former).save()


def _load_former(store: Store) -> list[Block]:
    former = with_mocks(FormerBlocks)
    _open_directory(store, former).restore()
    return [*former]


@contextmanager
def _in_container() -> Iterator[Any]:
    """Yield the options of a router in a container. The nonce is fixed, so that the file is too."""
    with (
        patch.dict(os.environ, WEAVE_CONTAINER_KEY="key of this launch"),
        patch.object(container_files, "RESTART_MARKER", on_host("/sentinel")),
        patch("nacl.secret.random", bytes),
    ):
        yield Mock(state_directory=on_host("/"), password_file=on_host("/password"))


def _save_password(password: bytes) -> None:
    with _in_container() as options:
        options.password_file.write_bytes(password)
        container_files.save_files(options)


def _load_password() -> bytes:
    with _in_container() as options:
        container_files.restore_files(options)
        return options.password_file.read_bytes()


def _save_multicast(path: Path, value: Any) -> None:
    with closing(Journal(str(path))) as journal:
        journal.save_network("n1", value["network"])
        journal.save_endpoint("e1", "n1", "10.32.0.5/12", "eth7", None, mac="02:00:00:00:00:01")
        journal.save_join("e1", "/sandbox", route=MulticastRoute.FALLBACK)


def _load_multicast(path: Path) -> Any:
    with closing(Journal(str(path))) as journal:
        routes = [route for route in MulticastRoute if journal.has_route("/sandbox", route, excluding="")]
        return {"network": journal.find_network("n1"), "routes": routes}


SINCE_0_7 = {
    "stored former blocks": router_texts(
        [
            Block(subnet=parse_cidr("192.168.77.0/24"), allocated_from=parse_cidr("10.32.11.0/24")),
            Block(subnet=parse_cidr("192.168.77.0/25"), allocated_from=parse_cidr("10.32.10.0/25")),
        ],
        _save_former,
        _load_former,
    ),
    "stored fixed addresses": router_texts(
        (parse_address("10.32.0.9"), parse_address("10.32.0.5")),
        lambda store, addresses: SqliteJournal(store).save_fixed(addresses),
        lambda store: SqliteJournal(store).load().fixed,
    ),
    "stored MTU limits": Format(
        {TWO: agreement.HostLimits(path=1300, own=1350)}, agreement.encode_limits, agreement.decode_limits
    ),
    "stored gateway bridge": plugin_facts(
        gateway_keeper._Record(device="br-0123456789ab", is_outdated=False, has_our_ipv6=True),
        lambda journal, record: gateway_keeper.GatewayKeeper(Mock(), journal)._save(record),
        lambda journal: gateway_keeper.GatewayKeeper(Mock(), journal)._record,
    ),
    "container.json": json_file(
        b"secret\n", lambda: on_host("/container.json"), _save_password, _load_password
    ),
    "multicast in the plugin database": database(
        {
            "network": NetworkConfig(driver="weave", has_multicast_fallback=True),
            "routes": [MulticastRoute.FALLBACK],
        },
        _save_multicast,
        _load_multicast,
    ),
    "mtu": json_message(
        {
            11: mtu._Entry(
                version=2,
                announcement=mtu.Announcement(
                    limit=1400, mtu=1300, is_explicit=True, has_ipv6=False, kept=1376
                ),
            ),
            12: mtu._Entry(version=1, announcement=mtu.Announcement(limit=1300, mtu=1300, has_ipv6=True)),
        },
        lambda entries: mtu._Update(entries).encode(NOW),
        mtu._decode,
    ),
    "container with a fixed address": Format(
        RECORD._replace(endpoints=(RECORD.endpoints[0]._replace(is_fixed=True),)), format_record, parse_record
    ),
}
