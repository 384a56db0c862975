"""A router that has lost all or part of its data allocates no address that is in use."""

from __future__ import annotations

import json
import shutil
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from tests.kernel.namespaces import call_in
from tests.kernel.programs import eventually
from tests.kernel.routers import Router
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.net.addresses import parse_cidr
from weave_cli.plugin.journal import Journal
from weave_cli.plugin.recovery.unrecorded_endpoints import UnrecordedEndpoints
from weave_cli.router_api.report.address_use import RECOVERED_OWNER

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
    one = router()
    one.start()
    exposed = allocate(one, "weave:expose")
    one.host.run(f"ip addr add {exposed} dev weave")
    in_use: list[str] = []
    for damage in (truncate_log, corrupt_log, delete_all):
        in_use.append(attach(one, f"c{len(in_use)}"))
        assert len({exposed, *in_use}) == len(in_use) + 1
        one.kill()
        damage(one.state)
        one.start()
        assert owned(one) == {"weave:expose": [exposed], RECOVERED_OWNER: in_use}, damage.__name__
    assert allocate(one, "new") not in (exposed, *in_use)
    assert one.ask("PUT", f"/ip/other/{in_use[0]}")[0] == 400

    # An address goes to its container once that is known, and is free once it is no longer in use.
    assert one.ask("PUT", f"/ip/c0/{in_use[0]}?noErrorOnUnknown=true")[0] == 204
    one.host.run("ip link del vethwlc1")
    assert one.ask("PUT", f"/ip/other/{in_use[1]}")[0] == 204
    one.host.run("ip link del vethwlc2")
    eventually(lambda: RECOVERED_OWNER not in owned(one), one.log)
    assert owned(one)["c0"] == [in_use[0]]


def test_release_by_the_owner_in_an_old_backup_does_not_free_an_address_in_use(router: Make) -> None:
    one = router()
    one.start()
    cidr = allocate(one, "former")
    one.kill()
    backup = shutil.copytree(one.state, one.state.with_suffix(".old"))
    one.start()
    one.ask("DELETE", "/ip/former")
    assert attach(one, "current") == cidr
    one.kill()
    delete_all(one.state)
    shutil.copytree(backup, one.state, dirs_exist_ok=True)
    one.start()
    assert one.ask("DELETE", "/ip/former")[0] == 204
    assert allocate(one, "new") != cidr


def test_plugin_with_an_old_journal_does_not_release_an_address_in_use(router: Make, tmp_path: Path) -> None:
    one = router()
    one.start()
    address = parse_cidr(attach(one, "current")).address

    def start_plugin() -> UnrecordedEndpoints:
        with closing(Journal(str(tmp_path / "plugin.db"))) as journal:
            journal.mark_address_releasing(address)
            endpoints = UnrecordedEndpoints(journal)
            assert journal.find_releasing() is None and endpoints.has_address(address)
            return endpoints

    endpoints = call_in(one.host.namespace, start_plugin)
    one.host.run("ip link del vethwlcurrent")
    assert not call_in(one.host.namespace, lambda: endpoints.has_address(address))


@pytest.mark.parametrize("damage", [truncate_log, delete_all])
def test_first_host_of_a_mesh_does_not_take_the_whole_range_again(
    router: Make, damage: Callable[[Path], None]
) -> None:
    """It has no peers on its command line, so a new host in its place would not wait for anyone."""
    one, two = router(), router()
    one.start()
    two.start(one.host.address)
    allocate(one, "first")
    theirs = "10.32.0.2/12"
    assert two.ask("PUT", f"/ip/theirs/{theirs}")[0] == 204
    eventually(lambda: two.host.address in one.host.run("bridge fdb show dev weave-vxlan"), one.log)
    one.kill()
    two.kill()
    damage(one.state)
    one.start()
    if damage is delete_all:
        assert one.ask("POST", "/ip/early", timeout_s=1) == (0, "")
        two.start(one.host.address)
    assert theirs not in {allocate(one, f"new{number}") for number in range(3)}
