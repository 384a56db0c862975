"""The commands show what runs on which host, and what is lost with a host."""

import asyncio
import json

import pytest

from tests.documents import read_document
from tests.unit.router.assembled.hosts import eventually
from weave_cli.cli import root
from weave_cli.cli.members import actions
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.mesh import check_lost_services
from weave_cli.router.datapath.overlay_connections import OverlayConnections
from weave_cli.router.datapath.settings import LINGER_S
from weave_cli.router_api.compose_services import ComposeService, format_services


@pytest.fixture
def weave(monkeypatch, capsys):
    async def run(host, line):
        monkeypatch.setenv("WEAVE_HTTP_ADDR", host.api)
        capsys.readouterr()
        status = await asyncio.to_thread(root.run, line.split())
        output = capsys.readouterr()
        assert status == 0, output
        return output

    return run


async def _run_shop(host, running, stopped=()):
    services = [ComposeService("shop", name, ("name:weave",)) for name in (*running, *stopped)]
    await host.call("PUT", "/compose-services", services=json.dumps(format_services(services)))
    for name in running:
        await host.run_container(f"shop-{name}-1", Project="shop", Service=name, Health="healthy")


async def _launch(mesh, *, is_encrypted=False):
    # These routers have no overlays, so status would count their containers as unreachable.
    mesh.monkeypatch.setattr(OverlayConnections, "attributes", lambda *_: {"name": "vxlan"})
    near, far = await mesh.launch(2, is_encrypted=is_encrypted)
    await _run_shop(near, ["api"], stopped=["db"])
    await _run_shop(far, ["api", "db"])
    await far.run_container("cron")
    await eventually(lambda: [len(near.report()["DNS"][key]) for key in ("Containers", "Services")] == [4, 4])
    return near, far


def _list_losses(host):
    return [finding.message for finding in check_lost_services(host.report(), list_hosts(host.report()))]


async def test_services_are_remembered_while_their_host_is_down(mesh, weave):
    near, far = await _launch(mesh)
    before = (await weave(near, "status services")).out
    assert before.splitlines() == [
        f"shop\tapi\t{near.nickname}\thealthy\tshop-api-1",
        f"shop\tapi\t{far.nickname}\thealthy\tshop-api-1",
        f"shop\tdb\t{near.nickname}\tstopped\t-",
        f"shop\tdb\t{far.nickname}\thealthy\tshop-db-1",
        f"-\tcron\t{far.nickname}\trunning\tcron",
    ]
    assert _list_losses(near) == []

    await far.lose_power()
    await eventually(lambda: not near.knows(far), 120)
    await asyncio.sleep(600)
    assert _list_losses(near) == [f"lost with {far.nickname}: shop/db, cron"]
    services = read_document((await weave(near, "status services -o json")).out)["data"]["services"]
    assert [
        (row["name"], row["state"], [each["state"] for each in row["containers"]]) for row in services
    ] == [
        ("api", "healthy", ["healthy"]),
        ("api", "unreachable", ["unreachable"]),
        ("db", "stopped", []),
        ("db", "unreachable", ["unreachable"]),
        ("cron", "unreachable", ["unreachable"]),
    ]
    assert not (await near.resolve("cron.weave.local")).data

    await near.restart()
    await eventually(lambda: _list_losses(near) == [f"lost with {far.nickname}: shop/db"])
    for option in ("--dry-run", ""):
        notices = (await weave(near, f"rmpeer {far.nickname} {option}")).err
        assert f"These services run only on {far.nickname}: shop/db.\n" in notices
    assert _list_losses(near) == []
    assert far.nickname not in (await weave(near, "status services")).out


async def test_nothing_is_lost_while_traffic_outlasts_a_stopped_router(mesh, weave):
    near, far = await _launch(mesh)
    await far.stop()
    await eventually(lambda: not near.knows(far))
    await asyncio.sleep(LINGER_S - 10)
    assert _list_losses(near) == []
    assert f"shop\tdb\t{far.nickname}\tunknown\tshop-db-1\n" in (await weave(near, "status services")).out
    notices = (await weave(near, f"rmpeer --dry-run {far.nickname}")).err
    assert f"These services run only on {far.nickname}: shop/db, cron.\n" in notices

    await asyncio.sleep(15)
    assert _list_losses(near) == [f"lost with {far.nickname}: shop/db, cron"]


async def test_a_returning_host_replaces_its_last_containers(mesh, weave):
    near, far = await _launch(mesh)
    await near.enable_discovery()
    assert "unreachable" not in (await weave(near, "discovery ls")).err
    await far.lose_power()
    await eventually(lambda: not near.knows(far), 120)
    await asyncio.sleep(LINGER_S)
    assert f"weave has unreachable containers on {far.nickname}" in (await weave(near, "discovery ls")).err

    await far.start(near.address)
    await eventually(lambda: near.reaches(far) and "FormerContainers" not in near.report()["DNS"])
    assert "cron" not in (await weave(near, "status services")).out
    assert _list_losses(near) == []


async def test_revoke_names_the_services_that_run_only_there(mesh, weave, monkeypatch):
    # The simulated clock stands still during a command, so a wait would never end.
    monkeypatch.setattr(actions, "_RECLAIM_S", -1)
    near, far = await _launch(mesh, is_encrypted=True)
    for option in ("--dry-run", ""):
        notices = (await weave(near, f"revoke {far.nickname} {option}")).err
        assert f"These services run only on {far.nickname}: shop/db, cron.\n" in notices
