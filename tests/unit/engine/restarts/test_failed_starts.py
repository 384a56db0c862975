"""Recognizes containers that stay down because the plugin was missing, by the errors of Docker 20 to 28."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.docker_api import FakeDockerApi, running_docker
from weave_cli.engine.connection.client import open_docker
from weave_cli.engine.container_values import MAC_OPTION
from weave_cli.engine.restarts.failed_starts import (
    failed_without_plugin,
    list_failed,
    list_failed_dependents,
    take_fingerprint,
)
from weave_cli.engine.restarts.reconnection import DisconnectedContainer, list_disconnected
from weave_cli.router_api.aio import ROUTER_NOT_RUNNING

_INSPECT = f"/containers/{'c' * 64}/json"
_ABSENT = (
    'legacy plugin: could not read CA certificate "/the-weave-plugin-is-not-running": open'
    " /the-weave-plugin-is-not-running: no such file or directory"
)


def failed_container(error: str, *, policy: str = "always", status: str = "exited") -> dict[str, Any]:
    return {
        "Name": "/db",
        "State": {"Status": status, "Error": error},
        "HostConfig": {"RestartPolicy": {"Name": policy, "MaximumRetryCount": 0}},
    }


@pytest.mark.parametrize(
    "error",
    [
        _ABSENT,
        f"failed to set up container networking: failed to add endpoint: {_ABSENT}",
        'failed to get network driver: plugin "weavemesh" not found',
        "legacy plugin: dial unix /run/docker/plugins/weave.sock: connect: connection refused",
        "NetworkDriver.CreateEndpoint: the weave plugin timed out after 10 s",
        "NetworkDriver.CreateEndpoint: the weave plugin was not done with it within 10 s",
        "NetworkDriver.CreateEndpoint: weave bridge not present. Did you launch weave?",
        "IpamDriver.RequestAddress: this host (10.0.0.3) is a copy of a (10.0.0.2): run 'weave rejoin' here",
        f"IpamDriver.RequestAddress: no address in 10.32.0.0/12 within 8 s: {ROUTER_NOT_RUNNING}",
        "IpamDriver.RequestAddress: weave container is not present. Have you launched it?",
        "IpamDriver.RequestAddress: no address in 10.32.0.0/12 within 8 s: weave container is not present."
        " Have you launched it?",
        "IpamDriver.RequestAddress: the router did not answer POST /ip/10.32.0.1/10.32.0.0/12 in time",
        'Post "http://%2Frun%2Fdocker%2Fplugins%2Fweavemesh.sock/NetworkDriver.Join": EOF',
        'plugin "weave:swarm" not found',
        "legacy plugin: Plugin.Activate: the weave plugin is stopping: try again when it runs",
        f"dial unix /run/docker/plugins/{64 * 'a'}/weave-swarm.sock: connect: no such file or directory",
    ],
)
@pytest.mark.parametrize("policy", ["always", "unless-stopped", "on-failure"])
def test_start_failures_caused_by_a_missing_plugin_are_recognized(error: str, policy: str) -> None:
    assert failed_without_plugin(failed_container(error, policy=policy))


@pytest.mark.parametrize(
    "details",
    [
        failed_container("", policy="always"),  # a user stopped it, or it exited
        # The plugin was running, and its user got the error.
        failed_container("IpamDriver.RequestAddress: allocator status: awaiting consensus", policy="no"),
        failed_container(_ABSENT, policy="no", status="created"),
        failed_container(_ABSENT, status="running"),
        failed_container("IpamDriver.RequestAddress: allocator status: awaiting consensus", status="created"),
        failed_container('failed to get network driver: plugin "calico" not found'),
        failed_container("driver failed programming external connectivity: port is already allocated"),
        # Errors of other plugins, whose networks or volumes the container also uses.
        failed_container("dial unix /run/docker/plugins/myweave.sock: connect: connection refused"),
        failed_container("dial unix /run/docker/plugins/weave.sock.old: connect: connection refused"),
        failed_container('Post "http://%2Frun%2Fdocker%2Fplugins%2Fnetweave.sock/NetworkDriver.Join": EOF'),
        failed_container('plugin "weave-flat" not found'),
        failed_container('error looking up volume plugin weave: plugin "weave" not found'),
        failed_container("NetworkDriver.Join: the router did not answer in time"),
        failed_container("NetworkDriver.Join: the router did not answer ARP"),
        failed_container("OtherDriver.Join: weave container is not present. Have you launched it?"),
        failed_container("exec: /the-weave-plugin-is-not-running-here: not found"),
    ],
)
def test_other_failures_are_ignored(details: dict[str, Any]) -> None:
    assert not failed_without_plugin(details)


@pytest.fixture
def api(tmp_path: Path) -> Iterator[FakeDockerApi]:
    with running_docker(tmp_path) as running:
        running.engine.add_network_row("b" * 64, "weavemesh", name="weave")
        yield running


def add_stopped(api: FakeDockerApi, version: str, mode: str, endpoint: dict[str, Any]) -> dict[str, Any]:
    """Set the engine's API version, add a stopped container, and return its inspect output."""
    details = {
        "Id": "c" * 64,
        "Name": "/db",
        "State": {"Status": "exited"},
        "HostConfig": {"NetworkMode": mode},
        "NetworkSettings": {"Networks": {"weave": {"NetworkID": "", **endpoint}}},
        "Config": {"MacAddress": "02:00:00:00:00:11"},
    }
    api.responses["/version"] = {"ApiVersion": version}
    api.responses["/containers/json"] = [details]
    api.responses[_INSPECT] = details
    api.responses[f"/v1.52{_INSPECT}"] = {**details, "Config": {}}
    return details


def disconnected(api: FakeDockerApi, **variables: str) -> list[DisconnectedContainer]:
    with closing(open_docker(api.settings(**variables))) as client:
        return list(list_disconnected(client, "weave"))


REMOVED = {"NetworkID": "a" * 64, "IPAMConfig": {"IPv4Address": "10.32.0.7", "IPv6Address": "fd00::7"}}


def test_a_container_that_leaves_the_network_after_the_listing_is_skipped(api: FakeDockerApi) -> None:
    details = add_stopped(api, "1.44", "weave", REMOVED)
    assert len(disconnected(api)) == 1
    api.responses[_INSPECT] = {**details, "NetworkSettings": {"Networks": {}}}
    assert disconnected(api) == []


@pytest.mark.parametrize(("version", "passes_mac"), [("1.41", False), ("1.44", True), ("1.52", True)])
def test_endpoint_settings_are_preserved(api: FakeDockerApi, version: str, passes_mac: bool) -> None:
    """Before Docker 25 the container keeps its MAC address; later it is read from the container."""
    add_stopped(
        api, version, "weave", {**REMOVED, "GwPriority": 3, "Aliases": ["db.x", "c" * 12], "Gateway": "g"}
    )
    (container,) = disconnected(api)
    assert container.endpoint == {
        "IPAMConfig": REMOVED["IPAMConfig"],
        "GwPriority": 3,
        "Aliases": ["db.x"],
        "DriverOpts": {MAC_OPTION: "02:00:00:00:00:11"} if passes_mac else {},
    }
    inspections = [request for request in api.requests if request.endswith(_INSPECT)]
    assert inspections == [f"GET /v{min(version, '1.51')}{_INSPECT}"]
    mac = f" --driver-opt={MAC_OPTION}=02:00:00:00:00:11" if passes_mac else ""
    assert container.connect_command("weave") == (
        f"docker network connect --ip=10.32.0.7 --ip6=fd00::7 --alias=db.x --gw-priority=3{mac} weave db"
    )


def test_options_for_another_address_keep_all_other_settings() -> None:
    endpoint = {"IPAMConfig": REMOVED["IPAMConfig"], "Links": ["db:sql"], "DriverOpts": {"list": "a,b c"}}
    options = DisconnectedContainer("id", "web", endpoint).list_options(keeps_ipv4=False)
    assert list(options) == ["--ip6=fd00::7", "--link=db:sql", "--driver-opt='\"list=a,b c\"'"]


@pytest.mark.parametrize(("oldest", "has_mac"), [("1.40", True), ("1.48", True), ("1.52", False)])
def test_mac_is_read_in_a_version_that_the_engine_accepts(
    api: FakeDockerApi, oldest: str, has_mac: bool
) -> None:
    add_stopped(api, "1.52", "weave", REMOVED)
    api.versions = (oldest, "1.52")
    api.responses["/version"]["MinAPIVersion"] = oldest
    (container,) = disconnected(api, DOCKER_API_VERSION="1.52")
    assert (MAC_OPTION in container.endpoint["DriverOpts"]) == has_mac


@pytest.mark.parametrize(
    ("version", "mode", "endpoint", "is_lost"),
    [
        ("1.51", "a" * 64, {}, [True]),  # it never ran
        ("1.51", "a" * 12, REMOVED, [True]),
        ("1.41", "a" * 64, REMOVED, [False]),  # starts on the new network
        ("1.51", "b" * 64, {"NetworkID": "b" * 64}, []),
        ("1.51", "weave", {}, []),
        ("1.51", "bridge", REMOVED, [False]),
    ],
)
def test_containers_created_with_a_removed_network_id_are_lost(
    api: FakeDockerApi, version: str, mode: str, endpoint: dict[str, Any], is_lost: list[bool]
) -> None:
    add_stopped(api, version, mode, endpoint)
    assert [container.is_lost for container in disconnected(api)] == is_lost


@pytest.mark.refrains("reconnect a stopped container")
def test_only_containers_that_have_lost_this_network_are_reconnected(api: FakeDockerApi) -> None:
    networks = add_stopped(api, "1.51", "weave", {"NetworkID": "b" * 64})["NetworkSettings"]["Networks"]
    networks["other"] = REMOVED
    assert disconnected(api) == []
    del networks["weave"]  # as by `docker network disconnect`
    assert disconnected(api) == []


@pytest.mark.parametrize(("network_id", "is_found"), [("b" * 64, True), ("", True), ("d" * 64, False)])
def test_containers_that_failed_on_our_networks_are_found(
    api: FakeDockerApi, network_id: str, is_found: bool
) -> None:
    """A container that was connected while it was stopped has no network ID yet."""
    add_stopped(api, "1.51", "bridge", {"NetworkID": network_id}).update(failed_container(_ABSENT))
    with closing(open_docker(api.settings())) as client:
        names = [container.name for container in list_failed(client, ["b" * 64])]
    assert names == (["db"] if is_found else [])


def test_a_container_that_docker_cannot_inspect_hides_no_others(api: FakeDockerApi) -> None:
    sidecar = add_stopped(api, "1.51", "container:app", {})
    sidecar.update(failed_container("cannot join network of a non running container: app"))
    api.responses["/containers/json"] = [{"Id": "damaged", "Status": "Exited (1) 2 years ago"}, sidecar]
    api.responses["/containers/damaged/json"] = {"message": "stat overlay2/e384: no such file or directory"}
    api.statuses["/containers/damaged/json"] = 500
    with closing(open_docker(api.settings())) as client:
        assert [container.name for container in list_failed_dependents(client)] == ["db"]


@pytest.mark.parametrize(("mode", "is_inspected"), [("container:app", True), ("bridge", False)])
def test_after_an_orderly_exit_only_sidecars_can_have_failed(
    api: FakeDockerApi, mode: str, is_inspected: bool
) -> None:
    details = add_stopped(api, "1.51", mode, {})
    row = {"Id": details["Id"], "Status": "Exited (0) 2 seconds ago", "HostConfig": {"NetworkMode": mode}}
    details.update(failed_container("cannot join network of a non running container: app"))
    api.responses["/containers/json"] = [row]
    with closing(open_docker(api.settings())) as client:
        assert [container.name for container in list_failed_dependents(client)] == ["db"] * is_inspected


@pytest.mark.parametrize("others", [{"db": {"NetworkID": "e" * 64}}, {"db": {"NetworkID": ""}}, {}])
def test_names_that_look_like_ids_remain_names(api: FakeDockerApi, others: dict[str, Any]) -> None:
    details = add_stopped(api, "1.51", "db", {**REMOVED, "Aliases": ["cc", "c" * 12]})
    details["NetworkSettings"]["Networks"] |= others
    (container,) = disconnected(api)
    assert not container.is_lost
    assert (container.endpoint["Aliases"], container.endpoint["DriverOpts"]) == (["cc"], {})


def test_network_that_is_also_listed_by_its_short_id_is_the_containers_first(api: FakeDockerApi) -> None:
    add_stopped(api, "1.51", "a" * 12, REMOVED)["NetworkSettings"]["Networks"]["a" * 12] = REMOVED
    (container,) = disconnected(api)
    assert container.is_lost
    assert MAC_OPTION in container.endpoint["DriverOpts"]


def test_a_restart_of_docker_does_not_change_a_fingerprint() -> None:
    def take(servers):
        return take_fingerprint({"Id": "c" * 64, "State": {}, "HostConfig": {"Dns": servers}})

    assert take(None) == take([]) != take(["192.0.2.1"])
