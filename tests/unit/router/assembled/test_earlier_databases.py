"""The router starts on the database that the router of each release has left."""

import sqlite3
from contextlib import closing

import pytest

from tests.vectors.load import load
from weave_cli.base.secret_files import DATABASE_FILE

_DUMPS = load("router-databases")["releases"]


@pytest.mark.parametrize("release", _DUMPS)
async def test_router_has_all_that_the_release_stored(mesh, release):
    (host,) = mesh.add_hosts(1)
    with closing(sqlite3.connect(host.directory / DATABASE_FILE)) as database:
        database.executescript("\n".join(_DUMPS[release]))
    host.kernel.has_sentinel = True
    await host.start()

    assert await host.call("GET", "/ip/kept") == "10.32.0.1/12"
    assert await host.allocate("new") == "10.32.0.2/12"
    assert host.list_stored_targets() == ["127.0.0.9:7000"]
    networks = await host.list_networks()
    subnets = {name: row["subnet"] for name, row in networks.items() if not row["removed"]}
    if release == "0.1.0":
        assert subnets == {"shop": "10.40.1.0/24"}
    else:
        assert subnets == {"shop": "10.40.1.0/24", "office": "192.168.77.0/24"}
        assert (await host.resolve("outside.weave.local")).data == ["10.9.9.9"]
