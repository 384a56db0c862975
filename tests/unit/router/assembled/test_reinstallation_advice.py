"""What the hosts advise after a member was reinstalled at the same address."""

import asyncio

import pytest

from tests.advice import decided
from tests.unit.router.assembled.hosts import ApiError, eventually
from tests.unit.router.assembled.test_absent_members import reinstall
from weave_cli.diagnosis.host_evidence import collect_evidence
from weave_cli.diagnosis.host_states import HostCondition, list_hosts
from weave_cli.diagnosis.reinstalled_hosts import find_takeover_hint


def list_refused(host):
    return [other for other in list_hosts(host.report()) if other.state is HostCondition.REFUSED]


async def launch_another_mesh(mesh, server):
    new = await reinstall(mesh, server)
    new.use_password("another one")
    await new.start()
    return new


async def test_member_is_told_to_revoke_here_reset_there_and_invite_again(mesh):
    old, home = await mesh.launch(2, is_encrypted=True)
    new = await launch_another_mesh(mesh, old)
    (refused,) = await eventually(lambda: list_refused(home))
    assert str(refused.fix).startswith("# ")
    assert decided(refused.fix, "reinstalled, here") == f"weave revoke {old.nickname}"
    assert decided(refused.fix, "on that host") == "weave reset"
    assert decided(refused.fix, "Last, here") == f"weave invite --dial {new.ip}"

    (refused,) = await eventually(lambda: list_refused(new))
    assert str(refused.fix).startswith("# If this host was reinstalled, follow 'weave doctor' on the other")

    with pytest.raises(ApiError, match="a router runs at its address"):
        await home.call("DELETE", f"/peer/{old.nickname}")
    assert f"'weave revoke {old.nickname}' here" in find_takeover_hint(home.report()["Router"], old.nickname)


async def test_mesh_without_invitations_is_not_told_to_revoke(mesh):
    old, home = mesh.add_hosts(2)
    for host, peers in ((old, ()), (home, (old.address,))):
        host.use_password()
        await host.start(*peers)
        await host.allocate("first")
    await launch_another_mesh(mesh, old)
    (refused,) = await eventually(lambda: list_refused(home))
    assert "revoke" not in f"{refused.fix} {find_takeover_hint(home.report()['Router'], old.nickname)}"


async def test_namesake_that_was_invited_first_is_taken_for_the_successor(mesh):
    old, home = await mesh.launch(2, is_encrypted=True)
    new = await reinstall(mesh, old)
    new.nickname = old.nickname
    await asyncio.sleep(5)
    await new.join(home)
    await eventually(lambda: home.reaches(new))
    successors = {host.key: host.successor for host in collect_evidence(home.report())}
    assert successors == {old.peer: new.nickname, new.peer: ""}
    with pytest.raises(ApiError, match=rf"{old.peer} \(absent\), {new.peer} \(connected\)"):
        await home.call("POST", "/revoke", host=old.nickname)


async def test_other_host_behind_the_same_nat_is_no_successor(mesh):
    server, first = await mesh.launch(2, is_encrypted=True)
    second = await reinstall(mesh, first)
    await asyncio.sleep(5)
    await second.join(server)
    await eventually(lambda: server.reaches(second))
    assert [host.successor for host in collect_evidence(server.report())] == ["", ""]
