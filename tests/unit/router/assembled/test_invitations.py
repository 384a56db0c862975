"""Invitations, joins, and the dialling of invited hosts."""

import asyncio
from contextlib import closing
from dataclasses import replace

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from weave_cli.net.join_messages import BUSY, UNREADABLE, Refusal
from weave_cli.net.join_token import parse_token
from weave_cli.router.members.records import MAX_ADDRESSES
from weave_cli.router.members.roster import Roster
from weave_cli.router.peers import configured_peers


async def start_inviter(mesh, *options):
    """Return an encrypted host that has not divided the range, and a host that is not started."""
    inviter, new = mesh.add_hosts(2)
    inviter.use_password()
    await inviter.start(*options)
    return inviter, new


async def count_dials(host, port, seconds):
    dials = []
    with closing(await asyncio.start_server(lambda _, writer: dials.append(writer.close()), host.ip, port)):
        await asyncio.sleep(seconds)
    return len(dials)


async def test_invitation_is_stored_listed_and_removed(mesh):
    inviter, new = await start_inviter(mesh)
    loop = asyncio.get_running_loop()
    created = await inviter.call("POST", "/invitation", uses=3, seconds=600)
    listed = {**created, "token": None, "uses": 3, "usesLeft": 3, "dial": None}
    assert created["expires"] == pytest.approx(loop.epoch + loop.time() + 600, abs=2)
    await inviter.lose_power()
    await inviter.start()
    assert await inviter.call("GET", "/invitation") == [listed]

    await inviter.call("DELETE", f"/invitation/{created['id']}")
    await inviter.lose_power()
    await inviter.start()
    assert (await new.ask_inviter(parse_token(created["token"])))["refusal"] == Refusal.UNKNOWN
    with pytest.raises(ApiError, match="no invitation with that ID"):
        await inviter.call("DELETE", f"/invitation/{created['id']}")


async def test_new_host_gets_the_shared_options_without_using_the_invitation(mesh):
    inviter, new = await start_inviter(
        mesh,
        *("--ipalloc-range=10.40.0.0/16", "--ipalloc-default-subnet=10.40.1.0/24", "--dns-domain=mesh.test"),
        *("--ipv6-subnet=fd00:1::/64", "--mtu=1400"),
    )
    loop = asyncio.get_running_loop()
    assert await new.ask_inviter(await inviter.invite(), redeem=False) == {
        "clock": pytest.approx(loop.epoch + loop.time(), abs=2),
        "peer": inviter.peer,
        "options": {
            "--ipalloc-range": "10.40.0.0/16",
            "--ipalloc-default-subnet": "10.40.1.0/24",
            "--port": mesh.port,
            "--dns-domain": "mesh.test",
            "--ipv6": True,
            "--ipv6-subnet": "fd00:1::/64",
            "--mtu": 1400,
        },
    }
    assert (await inviter.call("GET", "/invitation"))[0]["usesLeft"] == 1
    assert list(inviter.list_members()) == [inviter.nickname]


async def test_use_is_stored_before_it_is_granted(mesh):
    inviter, new = await start_inviter(mesh)
    (late,) = mesh.add_hosts(1)
    token = await inviter.invite()
    await new.redeem(token)
    await inviter.lose_power()
    await inviter.start()
    assert (await late.ask_inviter(token))["refusal"] == Refusal.USED
    await new.start(inviter.address)
    await eventually(lambda: inviter.list_members()[new.nickname]["IsInMesh"])
    assert inviter.list_members()[new.nickname]["InvitedBy"] == inviter.nickname
    assert new.report()["Router"]["IsAdmitted"]


async def test_foreign_and_frequent_requests_get_no_sealed_response(mesh):
    inviter, new = await start_inviter(mesh)
    foreign = replace(await inviter.invite(), inviter=new.key.public)
    responses = [await new.ask_inviter(foreign) for _ in range(21)]
    assert responses[0] == UNREADABLE and BUSY in responses


async def test_token_has_the_addresses_of_the_host_or_the_given_ones(mesh):
    async def list_addresses(**form):
        return [address.removesuffix(f":{mesh.port}") for address in (await inviter.invite(**form)).addresses]

    inviter, _ = await start_inviter(mesh, "--host=")
    inviter.kernel.addresses = ["2001:db8::1", "2001:db8::2", "192.0.2.1", "192.0.2.2"]
    assert await list_addresses() == ["192.0.2.2", "192.0.2.1", "[2001:db8::2]", "[2001:db8::1]"]
    assert await list_addresses(address=["home.test", "192.0.2.9:7000"]) == ["home.test", "192.0.2.9:7000"]
    with pytest.raises(ApiError, match="must be a number from 1 to 65535"):
        await inviter.invite(address="192.0.2.9:70000")
    inviter.kernel.addresses = ["2001:db8::1", *(f"192.0.2.{number}" for number in range(1, 30))]
    assert (await list_addresses())[MAX_ADDRESSES - 1 :] == ["[2001:db8::1]"]
    inviter.kernel.addresses = []
    with pytest.raises(ApiError, match="give one with --address"):
        await inviter.invite()


async def test_impossible_invitation_is_refused(mesh, monkeypatch):
    inviter, new = await start_inviter(mesh)
    with pytest.raises(ApiError, match="--dial invites one host"):
        await inviter.invite(dial=new.ip, uses=2)
    with pytest.raises(ApiError, match=r"127.0.0.1 is this host"):
        await inviter.invite(dial=inviter.ip)
    monkeypatch.setattr(configured_peers, "resolve_peer", fail_lookup)
    with pytest.raises(ApiError, match=r"lookup new.test: no such host; --dial needs"):
        await inviter.invite(dial="new.test")
    monkeypatch.setattr(Roster, "is_full", True)
    with pytest.raises(ApiError, match="the list of members is full"):
        await inviter.invite()
    assert await inviter.call("GET", "/invitation") == []


def fail_lookup(_name):
    raise OSError("no such host")


@pytest.mark.acts("dial an invited host")
async def test_inviter_dials_the_new_host_and_keeps_it_as_a_target(mesh):
    inviter, new = await start_inviter(mesh)
    token = await inviter.invite(dial=new.ip)
    assert (token.addresses, token.dial) == ((), (mesh.port, new.address))
    assert (await inviter.call("GET", "/invitation"))[0]["dial"] == new.ip
    assert "options" in await new.ask_inviter(token, redeem=False)
    assert inviter.list_targets() == []
    await inviter.restart()
    await new.redeem(token)
    assert inviter.list_stored_targets() == [new.ip]
    taken = await asyncio.wait_for(inviter.allocate("web"), 1)
    await new.redeem(token)  # a launch that has failed may be repeated

    await inviter.stop()
    await new.start()
    request = asyncio.create_task(new.allocate("web"))
    await asyncio.sleep(3)
    assert not request.done(), "the inviter has divided the range"
    await inviter.start()
    assert await request != taken


@pytest.mark.refrains("dial an invited host")
async def test_dialling_ends_with_the_invitation_and_waits_for_the_start(mesh):
    inviter, new = await start_inviter(mesh)
    await inviter.invite(dial=new.ip, seconds=30)
    assert await count_dials(new, mesh.port, 3)
    inviter.may_finish_start.clear()
    await inviter.restart()
    assert not await count_dials(new, mesh.port, 3)
    await inviter.finish_start()
    assert await count_dials(new, mesh.port, 3)
    await asyncio.sleep(30)
    assert not await count_dials(new, mesh.port, 5)


async def test_dialled_host_waits_for_its_inviter_although_it_has_run_alone(mesh):
    (inviter,) = await mesh.launch(1, is_encrypted=True)
    (new,) = mesh.add_hosts(1)
    await new.start()
    await settle()
    await new.stop()
    await new.redeem(await inviter.invite(dial=new.ip))
    await inviter.stop()
    await new.start()
    request = asyncio.create_task(new.allocate("first"))
    await asyncio.sleep(3)
    assert not request.done()
    await inviter.start()
    assert await request != await inviter.allocate("first")


async def test_invited_host_without_a_target_does_not_divide_the_range_alone(mesh):
    inviter, new = await start_inviter(mesh)
    await new.redeem(await inviter.invite())
    await new.start("--no-discovery")
    request = asyncio.create_task(new.allocate("web"))
    await asyncio.sleep(3)
    assert not request.done()
    request.cancel()


async def test_invited_host_does_not_wait_for_an_inviter_that_was_revoked(mesh):
    inviter, new = await start_inviter(mesh, "--ipalloc-init=observer")
    await new.redeem(await inviter.invite())
    await inviter.stop()
    await new.start()
    await new.call("POST", "/revoke", host=inviter.nickname)
    assert await new.allocate("web") == "10.32.0.1/12"


@pytest.mark.parametrize("loses_power", [False, True])
async def test_expired_token_stays_invalid_when_the_clock_is_set_back(mesh, loses_power):
    inviter, new = await start_inviter(mesh)
    expired, valid = await inviter.invite(seconds=60), await inviter.invite(seconds=600)
    await asyncio.sleep(63)
    if loses_power:
        await inviter.lose_power()
    asyncio.get_running_loop().epoch -= 300
    if loses_power:
        await inviter.start()
    assert (await new.ask_inviter(expired)).get("refusal") == Refusal.UNKNOWN
    await new.redeem(valid)
