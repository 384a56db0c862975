"""What a revocation reports and what it ends, between real routers."""

from __future__ import annotations

import shutil
import subprocess
from collections.abc import Callable

import pytest

from tests.kernel.harness.members import list_inviters, list_owners, list_peers, post, report, wait_for_mesh
from tests.kernel.harness.passwords import PASSWORD, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router

Make = Callable[[], Router]


def launch(router: Router, *arguments: str) -> Router:
    router.start(password_option(router, PASSWORD), *arguments)
    return router


def test_full_disk_revokes_nothing_and_a_revocation_ends_unencrypted_traffic(router: Make) -> None:
    one, two = router(), router()
    trusted = f"--trusted-subnets={one.host.address}/32,{two.host.address}/32"

    def read_entries() -> str:
        return one.host.run("bridge fdb show dev weave-vxlan")

    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=4m", "tmpfs", one.state], check=True)
    try:
        wait_for_mesh(launch(one, trusted), launch(two, trusted, one.host.address))
        eventually(lambda: f"00:00:00:00:00:00 dst {two.host.address}" in read_entries(), read_entries)
        # Granting a range replaces share.json. If that overlapped the filling, a page would be free again.
        eventually(lambda: list_owners(two) == {"host1", "host2"}, two.log)
        with pytest.raises(OSError, match="No space"):
            (one.state / "filler").write_bytes(bytes(4 << 20))
        form = {"Content-Type": "application/x-www-form-urlencoded"}
        status, text = one.ask("POST", "/revoke", body="host=host2", headers=form)
        invited = one.ask("POST", "/invitation")
        (one.state / "filler").unlink()
        assert invited[0] == 400 and one.ask("GET", "/invitation") == (200, "[]"), invited
        assert status != 200 and "nothing was revoked" in text, text
        assert list_inviters(one).keys() == list_peers(one) == {"host1", "host2"}

        assert post(one, "/revoke", host="host2")["isDone"]
        # The entries of a connection that has merely ended would stay for a minute.
        eventually(lambda: two.host.address not in read_entries(), read_entries, timeout_s=20)
    finally:
        one.kill()
        subprocess.run(["umount", "--lazy", one.state], check=True)


def test_former_key_of_a_host_that_joined_again(router: Make) -> None:
    one = launch(router())
    two = launch(router(), one.host.address)
    wait_for_mesh(one, two)

    def list_keys(here: Router) -> dict[str, bool]:
        members = report(here)["Router"]["Members"]
        return {member["Key"]: member["IsInMesh"] for member in members if member["NickName"] == "host2"}

    (former,) = list_keys(one)
    two.kill()
    shutil.rmtree(two.state)
    two.state.mkdir()
    wait_for_mesh(one, launch(two, one.host.address))
    eventually(lambda: len(list_keys(one)) == len(list_keys(two)) == 2, one.log)
    (current,) = list_keys(one).keys() - {former}
    assert list_keys(one) == list_keys(two) == {former: False, current: True}
    plan = post(one, "/revoke", host=former)
    assert (plan["isDone"], plan["peer"], plan["unreached"]) == (True, "", [])
    wait_for_mesh(one, two)
    assert list_keys(one) == {current: True}
