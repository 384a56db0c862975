"""Describes a format by an example value, and by how that is written to a sample and read from one.

A sample is JSON. Values name their fields, so that a test notices two fields that have swapped places.
"""

from __future__ import annotations

import inspect
import json
import os
import sqlite3
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple
from unittest.mock import Mock, patch

from weave_cli.base.host_files import on_host
from weave_cli.base.peer_names import PeerName
from weave_cli.base.settings import HOST_ROOT
from weave_cli.deploy.config.host_config import config_path
from weave_cli.host.system import identity
from weave_cli.net.addresses import parse_any_address, parse_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.net.roles import Role
from weave_cli.plugin.journal import Journal
from weave_cli.router.ipam.ring import Entry, Ring
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord, Health
from weave_cli.store.database import Store

NOW = 1_790_000_000.0
BOOT_ID = "6f1c0a52-93b7-4d0e-8a41-5c2e7d9b3f10"
ONE, TWO, THREE = (PeerName(0x7A0000000000 + number) for number in (1, 2, 3))
WHOLE = parse_cidr("10.32.0.0/12")
RING = Ring(
    WHOLE.network,
    [
        Entry(token=WHOLE.address, peer=TWO, version=3, free=500),
        Entry(token=WHOLE.address + 4096, peer=THREE, version=7, free=900),
    ],
    (TWO, THREE),
)
RECORD = ContainerRecord(
    id="c0ffee" * 8,
    name="shop-db-1",
    service="db",
    health=Health.HEALTHY,
    endpoints=(
        EndpointRecord(
            network_id="id-shop",
            network_name="shop",
            addresses=(parse_any_address("10.32.8.2"), parse_any_address("fd00::2")),
            names=("db", "shop-db-1"),
            is_isolated=True,
            role=Role.HUB,
        ),
    ),
)
NETWORKS = {
    "shop": Definition(
        version=17, subnet="10.32.8.0/24", options=(("mtu", "1400"),), is_internal=True, origin=5
    ),
    "bank": Definition(version=18, subnet="10.32.9.0/24", is_removed=True),
    "office": Definition(version=19, subnet="192.168.77.0/24", allocated_from="10.32.10.0/24"),
}


class Format(NamedTuple):
    value: Any
    write: Callable[[Any], Any]
    read: Callable[[Any], Any]
    describes_itself: bool = False
    """True for gob, whose bytes list all fields of the type. A new field changes them, but no meaning."""


@contextmanager
def empty_host(root: Path) -> Iterator[None]:
    """Keep the host's files in a directory."""
    root.mkdir()
    (root / "boot_id").write_text(BOOT_ID)
    with (
        patch.dict(os.environ, {HOST_ROOT: str(root)}),
        patch.object(identity, "_BOOT_ID", root / "boot_id"),
    ):
        config_path().mkdir(parents=True)
        yield


def with_mocks(kind: Any, *arguments: Any, **options: Any) -> Any:
    """Create an object, with a mock for each further argument that it requires."""
    signature = inspect.signature(kind)
    given = signature.bind_partial(*arguments, **options).arguments
    required = [name for name, item in signature.parameters.items() if item.default is item.empty]
    return kind(*arguments, **options, **{name: Mock() for name in required if name not in given})


def json_message(value: Any, encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]) -> Format:
    return Format(
        value, lambda value: json.loads(encode(value)), lambda sample: decode(json.dumps(sample).encode())
    )


def binary_message(value: Any, encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]) -> Format:
    return Format(value, lambda value: encode(value).hex(), lambda sample: decode(bytes.fromhex(sample)))


def gob_message(value: Any, encode: Callable[[Any], bytes], decode: Callable[[bytes], Any]) -> Format:
    return binary_message(value, encode, decode)._replace(describes_itself=True)


def json_file(
    value: Any, find: Callable[[], Path], save: Callable[[Any], Any], load: Callable[[], Any]
) -> Format:
    def write(value: Any) -> Any:
        find().parent.mkdir(parents=True, exist_ok=True)
        save(value)
        return json.loads(find().read_text())

    def read(sample: Any) -> Any:
        find().parent.mkdir(parents=True, exist_ok=True)
        find().write_text(json.dumps(sample))
        return load()

    return Format(value, write, read)


def router_texts(value: Any, save: Callable[[Store, Any], Any], load: Callable[[Store], Any]) -> Format:
    """Rows of the table `meta` in the router's database."""

    def write(value: Any) -> Any:
        with closing(Store(on_host("/router.db"))) as store:
            save(store, value)
            store.commit()
            return dict(store.query("SELECT key, value FROM meta"))

    def read(sample: Any) -> Any:
        with closing(Store(on_host("/router.db"))) as store:
            for key, text in sample.items():
                store.save_text(key, text)
            store.commit()
            return load(store)

    return Format(value, write, read)


def plugin_facts(value: Any, save: Callable[[Journal, Any], Any], load: Callable[[Journal], Any]) -> Format:
    """Rows of the table of facts in the plugin's database."""

    def write(value: Any) -> Any:
        with closing(Journal(":memory:")) as journal:
            save(journal, value)
            return dict(journal.list_facts(""))

    def read(sample: Any) -> Any:
        with closing(Journal(":memory:")) as journal:
            for key, text in sample.items():
                journal.save_fact(key, text)
            return load(journal)

    return Format(value, write, read)


def database(value: Any, save: Callable[[Path, Any], Any], load: Callable[[Path], Any]) -> Format:
    """A SQLite file. The sample's `sql` recreates it, and its `rows` are what a later release must write."""

    def write(value: Any) -> Any:
        save(on_host("/sample.db"), value)
        with closing(sqlite3.connect(on_host("/sample.db"))) as connection:
            (version,) = connection.execute("PRAGMA user_version").fetchone()
            sql = [*connection.iterdump(), f"PRAGMA user_version={version};"]
            connection.row_factory = sqlite3.Row
            query = "SELECT name FROM sqlite_master WHERE type = 'table' AND name NOT LIKE 'sqlite%'"
            tables = [row["name"] for row in connection.execute(query)]
            rows = {table: [*map(dict, connection.execute(f"SELECT * FROM {table}"))] for table in tables}
        if "meta" in rows:  # it gains a row with each new feature
            return {"sql": sql, "rows": {**rows, "meta": {row["key"]: row["value"] for row in rows["meta"]}}}
        return {"sql": sql, "rows": rows}

    def read(sample: Any) -> Any:
        with closing(sqlite3.connect(on_host("/sample.db"))) as connection:
            connection.executescript("\n".join(sample["sql"]))
        return load(on_host("/sample.db"))

    return Format(value, write, read)
