"""A host with --only-networks decides which label prefixes other hosts may choose."""

import asyncio
import sqlite3
from contextlib import closing

import pytest

from tests.unit.router.assembled.hosts import ApiError, settle
from tests.unit.router.assembled.test_discovery_safeguards import read_labels
from weave_cli.cli.doctor.checks.discovery import list_problems

_LIMIT = "--only-networks=edge"
_OPEN = {"traefik.enable": "true", "zone": "lan"}
_DASHBOARD = {"homepage.widget.key": "an-api-key", "homepage.name": "app"}
_NOTE = {"note": "a long text"}


async def launch(mesh):
    server, home = await mesh.launch(2)
    await restart_limited(home)
    return server, home


async def restart_limited(home, *, is_upgrade=False):
    await home.stop()
    if is_upgrade:
        with closing(sqlite3.connect(next(home.directory.rglob("weave.db")))) as database, database:
            database.execute("DELETE FROM meta WHERE key = 'shared_prefixes'")
    await home.start(_LIMIT)
    await home.run_container("app", _OPEN | _DASHBOARD | _NOTE, address="10.32.0.77")
    await asyncio.sleep(6)


async def ask_for(host, *prefixes):
    await host.enable_discovery(real_names=True, prefix=["traefik.", *prefixes])
    await settle()
    return (await read_labels(host))["app"]


@pytest.mark.parametrize("prefix", ["homepage.", "HOME", "h"])
async def test_server_gets_more_labels_only_while_home_shares_them(mesh, prefix):
    server, home = await launch(mesh)
    assert await ask_for(server, prefix) == _OPEN, "not even the short label under that prefix"
    (finding,) = list_problems(await server.read_discovery())
    assert finding.message == f"host2 does not share the labels {prefix}*"

    await home.call("PUT", "/discovery-prefixes", prefix=["traefik.", "homepage."])
    await restart_limited(home)
    assert await ask_for(server, prefix) == _OPEN | _DASHBOARD
    assert not list(list_problems(await server.read_discovery()))

    await home.call("PUT", "/discovery-prefixes", prefix=["traefik."])
    assert await ask_for(server, prefix) == _OPEN


async def test_home_itself_reads_any_label(mesh):
    server, home = await launch(mesh)
    assert await ask_for(home, "homepage.") == _OPEN | _DASHBOARD
    assert await ask_for(server, "homepage.") == _OPEN


@pytest.mark.parametrize("is_server_offline", [False, True])
async def test_upgrade_keeps_only_the_prefixes_that_are_in_use(mesh, is_server_offline):
    server, home = await launch(mesh)
    await ask_for(server, "homepage.")
    if is_server_offline:
        await server.stop()
    await restart_limited(home, is_upgrade=True)
    await asyncio.sleep(60)
    if is_server_offline:
        await server.start()
        await asyncio.sleep(120)
    assert await ask_for(server, "homepage.", "note") == _OPEN | _DASHBOARD
    await restart_limited(home)
    assert await ask_for(server, "homepage.", "note") == _OPEN | _DASHBOARD


async def test_upgrade_without_a_subscriber_leaves_the_defaults(mesh):
    server, home = await launch(mesh)
    await restart_limited(home, is_upgrade=True)
    await asyncio.sleep(60)
    assert await ask_for(server, "homepage.") == _OPEN


async def test_host_without_the_option_shares_what_is_chosen(mesh):
    server, home = await mesh.launch(2)
    await home.run_container("app", _DASHBOARD)
    assert await ask_for(server, "homepage.") == _DASHBOARD
    with pytest.raises(ApiError, match="only-networks"):
        await home.call("PUT", "/discovery-prefixes", prefix=["traefik."])
