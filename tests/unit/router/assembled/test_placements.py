"""The mesh keeps what is placed on each host, and tells a returning host what has been taken over."""

import asyncio
import json

import pytest

from tests.fakes.placements import make_placement
from tests.unit.router.assembled.hosts import ApiError, eventually, settle
from tests.unit.router.assembled.test_only_networks import launch_pair
from weave_cli.base.json_values import Json
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.placements import list_placement_problems, read_placements
from weave_cli.diagnosis.services import list_services
from weave_cli.diagnosis.summary import reach_verdict
from weave_cli.router.datapath.overlay_connections import OverlayConnections
from weave_cli.router.mesh.channels import GOSSIP_INTERVAL_S
from weave_cli.router.mesh.gossip import Latest
from weave_cli.router.placements.channel import MAX_ENTRY_BYTES, Update
from weave_cli.router_api.compose_services import ComposeService, format_services
from weave_cli.router_api.placements import CutOff, PlacedService, Source, format_placement, parse_host

_DB = make_placement("db")


async def place(host, placement):
    text = json.dumps(format_placement(placement))
    await host.call("PUT", f"/placement/{placement.project}", placement=text)
    await settle()


async def read_own(host):
    return parse_host(Json(await host.call("GET", "/placement")))


async def is_informed(host):
    return (await host.call("GET", "/placement"))["IsInformed"]


def list_placed(host, other):
    """What a host knows of the placements of another."""
    known = read_placements(host.report()).get(other.peer)
    return list(known.placements) if known else []


def list_problems(host):
    return [problem.message for problem in list_placement_problems(host.report())]


def list_states(host):
    services = list_services(host.report(), list_hosts(host.report()))
    return {f"{service.label}@{service.host.label}": service.state for service in services}


def find_channel(host):
    return host.router.placements._channel


async def stop(host, *others):
    await host.stop()
    await eventually(lambda: not any(other.knows(host) for other in others))


async def take_over(mesh, count=2):
    """Return the hosts. The first one is down, and the second has taken over its database."""
    old, new, *others = hosts = await mesh.launch(count)
    await place(old, make_placement("db", "web"))
    await stop(old, new, *others)
    await place(new, make_placement("db", takes_from=old.peer))
    return hosts


async def resume(host, other, *options):
    await host.start(other.address, *options)
    await eventually(lambda: host.reaches(other) and other.reaches(host))
    await settle()


# Sharing


async def test_placements_reach_all_hosts_without_their_source_or_absent_services(mesh):
    author, *others = await mesh.launch(3)
    own = _DB._replace(services=(*_DB.services, PlacedService("web", is_here=False)), source=Source("/srv"))
    await place(author, own)
    assert (await read_own(author)).placements == (own,)
    for host in (author, *others):
        assert list_placed(host, author) == [_DB]
        assert find_channel(host).entries[author.name].host.placements == (_DB,)
        assert (await host.call("GET", "/placement"))["Networks"] == ["shop"]
    await author.call("DELETE", "/placement/shop")
    await settle()
    assert not any("Placements" in host.report() for host in (author, *others))


async def test_placements_survive_a_power_cut_and_reach_a_new_host_while_their_author_is_down(mesh):
    author, relay = await mesh.launch(2)
    own = _DB._replace(source=Source("/srv"))
    await place(author, own)
    await author.lose_power()
    await relay.lose_power()
    await relay.start()
    (late,) = mesh.add_hosts(1)
    await resume(late, relay)
    assert list_placed(relay, author) == list_placed(late, author) == [_DB]
    await author.start()
    assert (await read_own(author)).placements == (own,)


async def test_rmpeer_drops_the_placements_of_a_host_for_good(mesh):
    heir, removed, absent = await mesh.launch(3)
    await place(removed, _DB)
    await stop(absent, heir)
    await stop(removed, heir)
    await asyncio.sleep(3 * GOSSIP_INTERVAL_S)
    assert list_placed(heir, removed) == [_DB]
    await resume(absent, heir)
    await heir.call("DELETE", f"/peer/{removed.nickname}")
    await settle()
    await heir.restart()
    await asyncio.sleep(3 * GOSSIP_INTERVAL_S)
    assert list_placed(heir, removed) == list_placed(absent, removed) == []


@pytest.mark.parametrize("projects", [[], ["blog"]])
async def test_a_router_that_lost_its_data_supersedes_its_old_entry(mesh, projects):
    host, other = await mesh.launch(2)
    for number in range(50):  # each raises the version, which is then ahead of the clock
        await place(host, make_placement("db", f"web{number}"))
    await stop(host, other)
    await other.stop()
    for file in host.directory.glob("weave.db*"):
        file.unlink()
    await host.start()
    placements = [make_placement("db", project=project) for project in projects]
    for placement in placements:
        await place(host, placement)
    await resume(other, host)
    assert list_placed(other, host) == list_placed(host, host) == placements


@pytest.mark.parametrize("is_first", [True, False])
async def test_the_digest_repairs_a_lost_broadcast(mesh, monkeypatch, is_first):
    author, other = await mesh.launch(2)
    if not is_first:
        await place(author, make_placement("web"))
    with monkeypatch.context() as patch:
        for name in ("broadcast", "gossip"):
            patch.setattr(find_channel(author).channel, name, lambda _: None)
        await place(author, _DB)
    assert list_placed(other, author) != [_DB]
    await eventually(lambda: list_placed(other, author) == [_DB], within_s=GOSSIP_INTERVAL_S + 1)


@pytest.mark.parametrize("authors", [0, 1, 3])
async def test_idle_routers_send_only_their_periodic_digests(mesh, monkeypatch, authors):
    hosts = await mesh.launch(3)
    for host in hosts[:authors]:
        await place(host, _DB)
    await asyncio.sleep(GOSSIP_INTERVAL_S)
    sent, encode = [], Update.encode
    monkeypatch.setattr(Update, "encode", lambda update, now: sent.append(update) or encode(update, now))
    await asyncio.sleep(4 * GOSSIP_INTERVAL_S)
    assert not any(update.entries or update.greeting for update in sent)
    assert 0 < len(sent) <= 4 * 3 * 2 if authors else not sent


@pytest.mark.parametrize(
    "message",
    [
        b"[",
        b'{"hosts": {"host1": {}}}',
        b'{"hosts": {}, "from": "7a:00:00:00:00:01"}',
        b'{"hosts": {}, "digest": {"7a:00:00:00:00:01": -1}}',
        b'{"hosts": {"7a:00:00:00:00:01": {"Version": 1, "Placements": [{"Project": "\\u001b"}]}}}',
        b'{"hosts": {}}'.ljust(2 * MAX_ENTRY_BYTES + 1),
    ],
    ids=["not JSON", "peer name", "greeting", "version", "project", "size"],
)
async def test_a_malformed_message_ends_only_its_connection(mesh, message):
    receiver, sender = await mesh.launch(2)
    await place(sender, _DB)
    find_channel(sender).channel.broadcast(Latest({0: message}))
    sender.router._context.pump.run()
    await settle()
    assert receiver.router._peers.runner.terminations == 1
    assert list_placed(receiver, sender) == [_DB]
    await place(sender, make_placement("web"))
    await eventually(lambda: list_placed(receiver, sender) == [make_placement("web")])


async def test_a_refused_placement_changes_nothing(mesh):
    (host,) = await mesh.launch(1)
    await place(host, _DB)
    with pytest.raises(ApiError, match="400 invalid placement"):
        await place(host, make_placement("two words"))
    with pytest.raises(ApiError, match=r"400 .* differs"):
        await host.call("PUT", "/placement/blog", placement=json.dumps(format_placement(_DB)))
    host.set_writable(False)
    with pytest.raises(ApiError):
        await place(host, make_placement("web"))
    host.set_writable(True)
    assert (await read_own(host)).placements == (_DB,)


async def test_a_reader_waits_for_the_next_revision_or_the_stop(mesh):
    (host,) = await mesh.launch(1)
    revision = (await host.call("GET", "/placement"))["Revision"]
    reading = asyncio.create_task(host.call("GET", "/placement", after=revision))
    await asyncio.sleep(60)
    assert not reading.done()
    await place(host, _DB)
    reading = asyncio.create_task(host.call("GET", "/placement", after=reading.result()["Revision"]))
    await settle()
    await host.stop()
    with pytest.raises(ApiError, match="503"):
        await reading


# Takeovers


async def test_a_takeover_is_heard_from_a_third_host_and_outlasts_a_power_cut(mesh):
    old, new, third = await take_over(mesh, 3)
    await stop(new, third)
    await resume(old, third)
    cut_offs = (CutOff("took-db", "shop", "db", new.peer, ("shop",)),)
    assert (await read_own(old)).cut_offs == cut_offs
    await third.stop()
    await old.lose_power()
    await old.start()
    assert (await read_own(old)).cut_offs == cut_offs


@pytest.mark.parametrize(
    "placement",
    [make_placement("web"), make_placement("db", "web", settled=("took-db",))],
    ids=["without the service", "with the service"],
)
async def test_a_later_placement_ends_a_takeover_for_good(mesh, placement):
    old, new = await take_over(mesh)
    await resume(old, new)
    await place(old, make_placement("db", "web", "cache"))
    assert len((await read_own(old)).cut_offs) == 1
    await place(old, placement)
    await new.restart()
    await stop(old, new)
    await resume(old, new)
    await asyncio.sleep(2 * GOSSIP_INTERVAL_S)
    assert (await read_own(old)).cut_offs == ()
    assert not any("taken over" in problem for host in (old, new) for problem in list_problems(host))


async def test_an_old_copy_stays_cut_off_when_the_new_one_is_undone(mesh):
    old, new = await take_over(mesh)
    await resume(old, new)
    await new.call("DELETE", "/placement/shop")
    await settle()
    assert len((await read_own(old)).cut_offs) == 1


async def test_replicas_and_projects_on_other_networks_are_not_cut_off(mesh):
    first, second = await mesh.launch(2)
    for host in (first, second):
        await place(host, make_placement("db", project="blog", is_replica=True))
    await place(first, make_placement("db", networks=("staging",)))
    await place(second, _DB)
    assert list_problems(first) == list_problems(second) == []
    await place(second, make_placement("db", takes_from=first.peer))
    assert (await read_own(first)).cut_offs == (await read_own(second)).cut_offs == ()


@pytest.mark.parametrize(("networks", "count"), [(("name:shop",), 1), ((), 0)])
async def test_a_service_that_was_placed_by_hand_is_cut_off_only_on_a_weave_network(mesh, networks, count):
    old, new = await mesh.launch(2)
    services = format_services([ComposeService("shop", "db", networks)])
    await old.call("PUT", "/compose-services", services=json.dumps(services))
    await place(new, make_placement("db", takes_from=old.peer))
    assert len((await read_own(old)).cut_offs) == count


# --only-networks


async def test_a_limited_host_shares_and_believes_only_placements_on_listed_networks(mesh):
    server, home = await launch_pair(mesh)
    await place(home, make_placement("db", project="photos"))
    await place(home, make_placement("db", networks=("edge", "private")))
    assert list_placed(server, home) == [make_placement("db", networks=("edge",))]
    for networks in (("photos",), ("edge", "photos"), ()):
        await place(server, make_placement("db", project="photos", networks=networks, takes_from=home.peer))
        assert (await read_own(home)).cut_offs == ()
        assert [each.networks for each in list_placed(home, server)] == [("edge",)] * ("edge" in networks)
    await place(server, make_placement("db", networks=("edge", "private"), takes_from=home.peer))
    assert (await read_own(home)).cut_offs == (CutOff("took-db", "shop", "db", server.peer, ("edge",)),)


async def test_a_limited_host_neither_shares_nor_believes_cut_offs_on_other_networks(mesh):
    old, new = await take_over(mesh)
    await resume(old, new)
    (limited,) = mesh.add_hosts(1)
    await resume(limited, new, "--only-networks=edge")
    believed = list_problems(limited)
    await stop(old, new)
    await resume(old, new, "--only-networks=edge")
    assert (believed, find_channel(new).entries[old.name].host.cut_offs) == ([], ())


# The wait after a start


async def test_a_router_that_is_alone_does_not_wait(mesh):
    (host,) = await mesh.launch(1)
    await place(host, _DB)
    await host.restart()
    assert await is_informed(host)


async def test_a_router_waits_12_seconds_for_absent_hosts(mesh):
    old, new = await take_over(mesh)
    await new.stop()
    await old.start()
    await asyncio.sleep(11.5)
    assert not await is_informed(old)
    await asyncio.sleep(1)
    assert await is_informed(old)


async def test_the_wait_ends_at_the_greeting_of_an_informed_host_and_after_its_news(mesh):
    old, new, third = await take_over(mesh, 3)
    await stop(new, third)
    started = asyncio.get_running_loop().time()
    await old.start(third.address)
    state = await old.call("GET", "/placement")
    while not state["IsInformed"]:
        state = await old.call("GET", "/placement", after=state["Revision"])
    assert state["CutOffs"]
    assert asyncio.get_running_loop().time() - started < 6


async def test_hosts_that_boot_together_wait_until_all_have_greeted(mesh):
    old, new, third = await take_over(mesh, 3)
    await new.stop()
    await third.stop()
    await old.start()
    await resume(third, old)
    assert not await is_informed(old)
    await resume(new, old)
    assert await is_informed(old)


# Status


async def test_status_on_both_hosts_reports_a_takeover(mesh, monkeypatch):
    # These routers have no overlays, so status would count their containers as unreachable.
    monkeypatch.setattr(OverlayConnections, "attributes", lambda *_: {"name": "vxlan"})
    old, new = await take_over(mesh)
    await asyncio.sleep(120)  # until it no longer counts as restarting
    assert list_problems(new) == []
    assert list_states(new)["shop/db@host1"] == "unreachable"
    await resume(old, new)
    lead = "host2 has taken over service db of project shop"
    for host in (old, new):
        (problem,) = list_placement_problems(host.report())
        assert problem.code == "containers.taken-over"
        assert problem.message == f"{lead}, so its old copy on host1 is cut off"
        (line,) = (line for line in reach_verdict(host.report(), ()).problems if lead in line)
        assert all(f"weave place --force {names} &&" in line for names in ("web", "--none", "web db"))
        assert list_states(host) == {
            "shop/db@host1": "cut-off",
            "shop/db@host2": "not-created",
            "shop/web@host1": "not-created",
        }
    for host in (old, new):
        await host.run_container("shop-db-1", Project="shop", Service="db")
    await settle()
    assert list_problems(new) == [f"{lead}, but clients may still reach its old copy on host1"]
    assert list_states(new)["shop/db@host1"] == list_states(new)["shop/db@host2"] == "running"


@pytest.mark.parametrize(("is_declared", "step"), [(False, "--force web &&"), (True, "--apply --force &&")])
async def test_status_reports_a_service_with_data_that_is_placed_twice(mesh, is_declared, step):
    hosts = await mesh.launch(2)
    for host in hosts:
        await place(host, make_placement("db", "web", is_declared=is_declared))
    for host in hosts:
        (line,) = (line for line in reach_verdict(host.report(), ()).problems if "project shop" in line)
        assert line.startswith("service db of project shop has data, and is placed on both host1 and host2")
        assert step in line


async def test_status_tells_stopped_services_from_missing_ones_and_omits_those_without_weave(mesh):
    (host,) = await mesh.launch(1)
    services = (PlacedService("db"), PlacedService("web"), PlacedService("vpn", is_on_weave=False))
    await place(host, make_placement(services=services))
    listed = format_services([ComposeService("shop", "db", ("name:shop",))])
    await host.call("PUT", "/compose-services", services=json.dumps(listed))
    assert list_states(host) == {"shop/db@host1": "stopped", "shop/web@host1": "not-created"}
