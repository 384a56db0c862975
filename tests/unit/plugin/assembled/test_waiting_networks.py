"""Networks that wait for the operator: after a clash of names, and after a change with --only-networks."""

import json
import time
from contextlib import closing
from dataclasses import replace

import pytest

from tests.fakes.docker_commands import RefusedError
from weave_cli.base.constants import (
    IP_RANGE_OPTION,
    IPV6_OPTION,
    ISOLATED_OPTION,
    MTU_OPTION,
    MULTICAST_OPTION,
)
from weave_cli.base.errors import RouterError
from weave_cli.net.network_definition import Definition
from weave_cli.plugin.journal import Journal
from weave_cli.router.networks.acceptance import list_unaccepted_changes
from weave_cli.router.networks.messages import NetworkUpdate
from weave_cli.router_api.network_calls import accept_network, list_host_copies

_FIRST = Definition(version=1, subnet="10.40.1.0/24", is_internal=True)
_ONLY_EDGE = "--only-networks=edge"
_PROJECT = {"com.docker.compose.project": "photos"}


def define_on_peer(host, name, **changes):
    async def receive():
        channel = host.router_host.router._shared_networks.channel
        version = max([int(time.time() * 1000), *(known.version + 1 for known in channel.latest.values())])
        update = NetworkUpdate({}, {name: replace(_FIRST, version=version, **changes)})
        channel.on_broadcast(2, update.encode(0), host.loop.time())

    host.complete(receive())


def create_local(host, name, **fields):
    host.docker.create_network(name, "bridge", "192.0.2.0/24", address_driver="default", **fields)


def read_copy(host, name):
    (copy,) = host.ask_router(list_host_copies(name, is_local=True))
    return copy


def list_drivers(host, name):
    return [row["Driver"] for row in host.docker.list_networks(name)]


def read_settings(host, name):
    (row,) = host.docker.list_networks(name)
    return row["IPAM"]["Config"][0]["Subnet"], row["Internal"]


def restart(host, *options):
    host.plugin.stop()
    host.stop_router()
    host.start_router(*options)
    host.start_plugin(*options)


@pytest.mark.refrains("create, replace or remove a shared network")
def test_a_clash_lasts_until_the_operator_asks_for_the_free_name(host):
    host.launch()
    create_local(host, "photos")
    define_on_peer(host, "photos")
    host.ask_router(accept_network("photos"))  # too early to count
    host.docker.prune_networks()
    assert read_copy(host, "photos")["state"] == "waiting"
    define_on_peer(host, "photos", is_removed=True)
    assert not host.report().get("NetworkProblems")
    restart(host)
    define_on_peer(host, "photos")
    assert [row["State"] for row in host.report()["NetworkProblems"]] == ["waiting"]
    assert list_drivers(host, "photos") == []

    host.ask_router(accept_network("photos"))
    assert list_drivers(host, "photos") == ["weave"]
    restart(host)
    host.docker.prune_networks()
    assert list_drivers(host, "photos") == ["weave"]


def test_a_clash_that_ended_before_the_plugin_looked_counts(host):
    host.launch()
    for name in ("photos", "earlier"):
        create_local(host, name)
    host.docker.remove_network("earlier")
    host.plugin.stop()
    for name in ("photos", "earlier"):
        define_on_peer(host, name)
    host.docker.remove_network("photos")
    host.start_plugin()
    assert (list_drivers(host, "photos"), list_drivers(host, "earlier")) == ([], ["weave"])


def remove_while_stopped(host, name):
    """Returns with a running router that has received the definition, and without a plugin."""
    host.plugin.stop()
    host.stop_router()
    host.docker.remove_network(name)
    host.start_router()
    define_on_peer(host, name)


def test_a_network_that_was_removed_while_weave_was_stopped_is_no_clash(host):
    host.launch()
    create_local(host, "proxy")
    remove_while_stopped(host, "proxy")
    host.start_plugin()
    assert list_drivers(host, "proxy") == ["weave"]


def test_a_project_that_went_down_while_weave_was_stopped_stays_private(host):
    host.launch()
    create_local(host, "photos", Labels=_PROJECT)
    remove_while_stopped(host, "photos")
    host.start_plugin()
    assert (list_drivers(host, "photos"), read_copy(host, "photos")["state"]) == ([], "waiting")


@pytest.mark.parametrize("newer", [0, 3])
def test_stopped_containers_of_a_network_that_was_removed_meanwhile_stay_private(host, monkeypatch, newer):
    monkeypatch.setattr("weave_cli.engine.attachments._SAMPLE_SIZE", 2)
    host.launch()
    create_local(host, "photos")
    host.docker.create("db", "photos")
    host.create_network("jobs")
    for number in range(newer):
        host.docker.create(f"job{number}", "jobs")
    remove_while_stopped(host, "photos")
    host.start_plugin()
    assert (list_drivers(host, "photos"), read_copy(host, "photos")["state"]) == ([], "waiting")


def test_a_known_clash_outlasts_a_removal_while_weave_was_stopped(host):
    host.launch()
    create_local(host, "proxy")
    define_on_peer(host, "proxy")
    define_on_peer(host, "proxy", is_removed=True)
    remove_while_stopped(host, "proxy")
    host.start_plugin()
    assert (list_drivers(host, "proxy"), read_copy(host, "proxy")["state"]) == ([], "waiting")


@pytest.mark.parametrize(("fields", "drivers"), [({}, ["weave"]), ({"Labels": _PROJECT}, [])])
def test_a_stop_of_only_the_router_counts_as_a_stop_of_weave(host, fields, drivers):
    host.launch()
    create_local(host, "photos", **fields)
    host.stop_router()
    host.docker.remove_network("photos")
    host.start_router()
    define_on_peer(host, "photos")
    host.wait(5)
    assert list_drivers(host, "photos") == drivers


def test_each_local_network_in_a_journal_of_0_9_may_have_been_a_projects(host):
    with closing(Journal(host.root / "state/plugin.db")) as journal:
        journal.save_fact("network names", json.dumps({"local": ["photos"], "clashes": ["proxy"]}))
    host.start_router()
    for number, name in enumerate(("photos", "proxy", "other")):
        define_on_peer(host, name, subnet=f"10.40.{number}.0/24")
    host.start_plugin()
    assert [list_drivers(host, name) for name in ("photos", "proxy", "other")] == [[], [], ["weave"]]


def test_creating_the_network_on_this_host_ends_a_clash(host):
    host.launch()
    create_local(host, "proxy")
    define_on_peer(host, "proxy")
    host.docker.remove_network("proxy")
    with pytest.raises(RouterError, match="already exists") as refusal:
        host.create_network("proxy")
    assert "weave network wait proxy" in refusal.value.hint
    define_on_peer(host, "proxy", is_removed=True)
    host.create_network("proxy")
    assert list_drivers(host, "proxy") == ["weave"]


def test_a_request_does_not_apply_to_a_later_definition(host):
    host.launch()
    create_local(host, "proxy")
    host.plugin.stop()
    host.docker.remove_network("proxy")
    host.create_network("proxy")
    define_on_peer(host, "proxy")
    host.start_plugin()
    assert list_drivers(host, "proxy") == []


def test_only_listed_networks_are_created(host):
    host.launch()
    for name in ("edge", "idle"):
        define_on_peer(host, name, subnet=f"10.40.{ord(name[0])}.0/24")
    restart(host, _ONLY_EDGE)
    create_local(host, "photos")
    host.docker.run("db", "photos")
    for name in ("photos", "other"):
        define_on_peer(host, name)
    drivers = {name: list_drivers(host, name) for name in ("edge", "idle", "other", "photos")}
    assert drivers == {"edge": ["weave"], "idle": [], "other": [], "photos": ["bridge"]}
    copy = read_copy(host, "photos")
    assert (copy["state"], copy["containers"]) == ("excluded", [])
    assert not host.report().get("NetworkProblems")
    assert list(map(str, host.router_host.router.networks.subnets())) == ["10.40.101.0/24"]
    with pytest.raises(RouterError, match="does not list network new"):
        host.create_network("new")


def test_a_listed_network_is_not_created_as_a_part_of_the_automatic_one(host):
    host.start_router(_ONLY_EDGE)
    host.start_plugin(_ONLY_EDGE)
    define_on_peer(host, "edge", options=((ISOLATED_OPTION, "false"),))
    assert (list_drivers(host, "edge"), read_copy(host, "edge")["state"]) == ([], "failed")


def test_the_accepted_definition_stays_until_the_operator_asks(host):
    host.start_router(_ONLY_EDGE)
    host.start_plugin(_ONLY_EDGE)
    define_on_peer(host, "edge")
    define_on_peer(host, "edge", is_removed=True)
    assert list_drivers(host, "edge") == []
    restart(host, _ONLY_EDGE)
    define_on_peer(host, "edge", subnet="10.40.2.0/24", is_internal=False)
    restart(host, _ONLY_EDGE)
    host.docker.run("web", "edge")
    host.wait(30)
    assert read_settings(host, "edge") == ("10.40.1.0/24", True)
    assert host.docker.address("web", "edge").startswith("10.40.1.")
    (problem,) = host.report()["NetworkProblems"]
    assert (problem["State"], problem["Details"]) == ("waiting", ["subnet=10.40.2.0/24", "internal=false"])
    assert problem["Containers"] == ["web"]

    host.docker.stop("web")
    host.ask_router(accept_network("edge"))
    assert read_settings(host, "edge") == ("10.40.2.0/24", False)
    assert read_copy(host, "edge")["state"] == "ready"

    define_on_peer(host, "edge", subnet="10.40.2.0/24")  # stricter
    assert read_settings(host, "edge") == ("10.40.2.0/24", True)
    define_on_peer(host, "edge", subnet="10.40.2.0/24", is_internal=False)
    assert read_settings(host, "edge") == ("10.40.2.0/24", True)
    restart(host)
    host.wait(30)
    assert read_settings(host, "edge") == ("10.40.2.0/24", False)


def test_a_kept_subnet_gives_out_no_address_that_other_hosts_map_differently(host):
    host.start_router(_ONLY_EDGE)
    host.start_plugin(_ONLY_EDGE)
    define_on_peer(host, "edge", subnet="10.48.0.0/24", allocated_from="10.40.1.0/24")
    define_on_peer(host, "edge", subnet="10.48.0.0/23", allocated_from="10.40.4.0/23")
    with pytest.raises(RefusedError, match="overlaps an outdated network"):
        host.docker.run("web", "edge", ip="10.48.0.5")


@pytest.mark.parametrize(
    ("before", "after", "is_followed"),
    [
        ({}, {ISOLATED_OPTION: "containers"}, True),
        ({ISOLATED_OPTION: "containers"}, {}, False),
        ({}, {ISOLATED_OPTION: "false"}, False),
        ({}, {IPV6_OPTION: "2001:db8::/64"}, False),
        ({IP_RANGE_OPTION: "10.40.1.128/25"}, {}, False),
        ({}, {MTU_OPTION: "576"}, False),
        ({}, {MULTICAST_OPTION: "true"}, False),
        ({}, {"unknown": ""}, False),
    ],
)
def test_of_all_options_only_added_isolation_is_followed(before, after, is_followed):
    accepted, latest = (replace(_FIRST, options=tuple(options.items())) for options in (before, after))
    assert (not list_unaccepted_changes(accepted, latest)) == is_followed
