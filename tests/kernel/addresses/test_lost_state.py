"""A router that has lost all or part of its data allocates no address that is in use."""

from __future__ import annotations

import asyncio
import json
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.diagnosis.address_use import RECOVERED_OWNER
from weave_cli.host.devices.bridge_addresses import list_addresses_or_warn
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.net.addresses import parse_cidr
from weave_cli.plugin.ipam.local_endpoints import LocalEndpoints
from weave_cli.plugin.journal import Journal

Make = Callable[..., Router]


def allocate(router: Router, owner: str) -> str:
    status, cidr = router.ask("POST", f"/ip/{owner}")
    assert status == 200, router.log()
    return cidr


def attach(router: Router, name: str) -> str:
    """Give a new namespace an allocated address on the bridge, and return the address."""
    host, cidr = router.host, allocate(router, name)
    namespace = host.underlay.namespace(name)
    call_in(host.namespace, lambda: create_endpoint_veth(f"vethwl{name}", f"vethwg{name}"))
    host.run(f"ip link set vethwg{name} netns {namespace}")
    host.underlay.run_in(namespace, f"ip addr add {cidr} dev vethwg{name}")
    return cidr


def owned(router: Router) -> dict[str, list[str]]:
    return {
        row["containerid"]: row["addrs"] for row in json.loads(router.ask("GET", "/ip")[1])["owned"] or ()
    }


def truncate_log(state: Path) -> None:
    (state / "weave.db-wal").write_bytes(b"")


def corrupt_log(state: Path) -> None:
    with (state / "weave.db-wal").open("r+b") as file:
        file.seek(5000)
        file.write(b"\xa5" * 100)


def delete_all(state: Path) -> None:
    for path in (*state.glob("weave.db*"), *state.glob("share.json")):
        path.unlink()


def test_single_host_keeps_the_addresses_in_use(router: Make) -> None:
    host1 = router()
    host1.start()
    exposed = allocate(host1, "weave:expose")
    host1.host.run(f"ip addr add {exposed} dev weave")
    in_use: list[str] = []
    for damage in (truncate_log, corrupt_log, delete_all):
        in_use.append(attach(host1, f"c{len(in_use)}"))
        assert len({exposed, *in_use}) == len(in_use) + 1
        host1.kill()
        damage(host1.state)
        host1.start()
        assert owned(host1) == {"weave:expose": [exposed], RECOVERED_OWNER: in_use}, damage.__name__
    assert allocate(host1, "new") not in (exposed, *in_use)
    assert host1.ask("PUT", f"/ip/other/{in_use[0]}")[0] == 400

    # An address is assigned to its container once that is known, and released once it is unused.
    assert host1.ask("PUT", f"/ip/c0/{in_use[0]}?noErrorOnUnknown=true")[0] == 204
    host1.host.run("ip link del vethwlc1")
    assert host1.ask("PUT", f"/ip/other/{in_use[1]}")[0] == 204
    host1.host.run("ip link del vethwlc2")
    eventually(lambda: RECOVERED_OWNER not in owned(host1), host1.log)
    assert owned(host1)["c0"] == [in_use[0]]


def test_release_by_the_owner_in_an_old_backup_does_not_free_an_address_in_use(router: Make) -> None:
    host1 = router()
    host1.start()
    cidr = allocate(host1, "former")
    host1.kill()
    backup = shutil.copytree(host1.state, host1.state.with_suffix(".old"))
    host1.start()
    host1.ask("DELETE", "/ip/former")
    assert attach(host1, "current") == cidr
    host1.kill()
    delete_all(host1.state)
    shutil.copytree(backup, host1.state, dirs_exist_ok=True)
    host1.start()
    assert host1.ask("DELETE", "/ip/former")[0] == 204
    assert allocate(host1, "new") != cidr


def test_plugin_finds_an_address_in_use_that_its_journal_lacks(router: Make, tmp_path: Path) -> None:
    host1 = router()
    host1.start()
    address = parse_cidr(attach(host1, "current")).address

    async def probe_twice() -> tuple[bool, bool]:
        with closing(Journal(str(tmp_path / "plugin.db"))) as journal:
            endpoints = LocalEndpoints(FakeDocker(FakeEngine()), journal, list_addresses_or_warn())
            before = await endpoints.is_in_use(address, "")
            host1.host.run("ip link del vethwlcurrent")
            return before, await endpoints.is_in_use(address, "")

    assert call_in(host1.host.namespace, lambda: asyncio.run(probe_twice())) == (True, False)


@pytest.mark.parametrize("damage", [truncate_log, delete_all])
def test_first_host_of_a_mesh_does_not_take_the_whole_range_again(
    router: Make, damage: Callable[[Path], None]
) -> None:
    """It has no peers on its command line, so as a new host it would not wait for any."""
    host1, host2 = router(), router()
    host1.start()
    host2.start(host1.host.address)
    allocate(host1, "first")
    theirs = "10.32.0.2/12"
    assert host2.ask("PUT", f"/ip/theirs/{theirs}")[0] == 204
    eventually(lambda: host2.host.address in host1.host.run("bridge fdb show dev weave-vxlan"), host1.log)
    host1.kill()
    host2.kill()
    damage(host1.state)
    host1.start()
    if damage is delete_all:
        assert host1.ask("POST", "/ip/early", timeout_s=1) == (0, "")
        host2.start(host1.host.address)
    assert theirs not in {allocate(host1, f"new{number}") for number in range(3)}
