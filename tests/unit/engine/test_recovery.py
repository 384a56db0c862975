"""Which containers stay down for want of the plugin: in the words of engines 20.10, 26.1 and 28.5."""

from __future__ import annotations

from types import SimpleNamespace
from typing import Any, cast

import pytest

from weave_cli.engine.client import Docker
from weave_cli.engine.endpoint_options import MAC_OPTION
from weave_cli.engine.recovery import (
    DisconnectedContainer,
    failed_without_plugin,
    list_disconnected,
    list_failed,
)
from weave_cli.router_api.aio import ABSENT

_ABSENT = (
    'legacy plugin: could not read CA certificate "/the-weave-plugin-is-not-running": open'
    " /the-weave-plugin-is-not-running: no such file or directory"
)


def facts(error: str, *, policy: str = "always", status: str = "exited") -> dict[str, Any]:
    return {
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
        f"IpamDriver.RequestAddress: no address in 10.32.0.0/12 within 8 s: {ABSENT}",
        "IpamDriver.RequestAddress: weave container is not present. Have you launched it?",
        "IpamDriver.RequestAddress: no address in 10.32.0.0/12 within 8 s: weave container is not present."
        " Have you launched it?",
        "IpamDriver.RequestAddress: the router did not answer POST /ip/10.32.0.1/10.32.0.0/12 in time",
        'Post "http://%2Frun%2Fdocker%2Fplugins%2Fweavemesh.sock/NetworkDriver.Join": EOF',
        'plugin "weave:swarm" not found',
        f"dial unix /run/docker/plugins/{64 * 'a'}/weave-swarm.sock: connect: no such file or directory",
    ],
)
@pytest.mark.parametrize("policy", ["always", "unless-stopped", "on-failure"])
def test_start_failures_for_want_of_the_plugin_are_recognized(error: str, policy: str) -> None:
    assert failed_without_plugin(facts(error, policy=policy))


@pytest.mark.parametrize(
    "found",
    [
        facts("", policy="always"),  # somebody stopped it, or it ended
        facts(_ABSENT, policy="no"),  # Docker would not start it either
        facts(_ABSENT, policy=""),
        facts(_ABSENT, status="running"),
        facts(_ABSENT, status="created"),  # its `docker run` failed, and said so
        facts('failed to get network driver: plugin "calico" not found'),
        facts("driver failed programming external connectivity: port is already allocated"),
        # Of other plugins, on whose networks or volumes the container is as well.
        facts("dial unix /run/docker/plugins/myweave.sock: connect: connection refused"),
        facts("dial unix /run/docker/plugins/weave.sock.old: connect: connection refused"),
        facts('Post "http://%2Frun%2Fdocker%2Fplugins%2Fnetweave.sock/NetworkDriver.Join": EOF'),
        facts('plugin "weave-flat" not found'),
        facts('error looking up volume plugin weave: plugin "weave" not found'),
        facts("NetworkDriver.Join: the router did not answer in time"),
        facts("NetworkDriver.Join: the router did not answer ARP"),
        facts("OtherDriver.Join: weave container is not present. Have you launched it?"),
        facts("exec: /the-weave-plugin-is-not-running-here: not found"),
    ],
)
def test_other_failures_are_ignored(found: dict[str, Any]) -> None:
    assert not failed_without_plugin(found)


class FakeApi:
    """The calls of the SDK that matter for stopped containers, as an engine with this version of the API."""

    def __init__(self, api_version: str, mode: str, endpoint: dict[str, Any]) -> None:
        self.api_version = api_version
        self.base_url = "http://docker"
        self.asked: list[str] = []
        self.row = {
            "Id": "c" * 64,
            "Name": "/db",
            "HostConfig": {"NetworkMode": mode},
            "NetworkSettings": {"Networks": {"weave": {"NetworkID": "", **endpoint}}},
            "Config": {"MacAddress": "02:00:00:00:00:11"},
        }

    def networks(self) -> list[dict[str, Any]]:
        return [{"Id": "b" * 64, "Name": "weave"}]

    def containers(self, **_: object) -> list[dict[str, Any]]:
        return [self.row]

    def inspect_container(self, _: str) -> dict[str, Any]:
        return self.row if self.api_version < "1.52" else {**self.row, "Config": {}}

    def _get(self, url: str) -> FakeApi:
        self.asked.append(url)
        return self

    def _raise_for_status(self, _: object) -> None: ...

    def json(self) -> dict[str, Any]:
        return self.row


def disconnected(api: FakeApi) -> list[DisconnectedContainer]:
    return list(list_disconnected(cast(Docker, SimpleNamespace(api=api)), "weave"))


REMOVED = {"NetworkID": "a" * 64, "IPAMConfig": {"IPv4Address": "10.32.0.7", "IPv6Address": "fd00::7"}}


@pytest.mark.parametrize(("version", "is_told"), [("1.41", False), ("1.44", True), ("1.52", True)])
def test_endpoint_keeps_what_docker_knows_of_it(version: str, is_told: bool) -> None:
    """Engines before 25 keep the MAC address with the container; from 29 on it is in an older view only."""
    api = FakeApi(
        version, "weave", {**REMOVED, "GwPriority": 3, "Aliases": ["db.x", "c" * 12], "Gateway": "g"}
    )
    (found,) = disconnected(api)
    assert found.endpoint == {
        "IPAMConfig": REMOVED["IPAMConfig"],
        "GwPriority": 3,
        "Aliases": ["db.x"],
        "DriverOpts": {MAC_OPTION: "02:00:00:00:00:11"} if is_told else {},
    }
    assert api.asked == ([f"http://docker/v1.44/containers/{'c' * 64}/json"] if version == "1.52" else [])
    assert found.describe_connecting("weave") == (
        "docker network connect --ip=10.32.0.7 --ip6=fd00::7 --alias=db.x weave db"
    )


@pytest.mark.parametrize(
    ("version", "mode", "endpoint", "found"),
    [
        ("1.51", "a" * 64, {}, [True]),  # it never ran
        ("1.51", "a" * 12, REMOVED, [True]),
        ("1.41", "a" * 64, REMOVED, [False]),  # starts on the new network
        ("1.51", "b" * 64, {"NetworkID": "b" * 64}, []),
        ("1.51", "weave", {}, []),
        ("1.51", "bridge", REMOVED, [False]),
    ],
)
def test_containers_made_with_a_removed_id_are_lost(
    version: str, mode: str, endpoint: dict[str, Any], found: list[bool]
) -> None:
    assert [one.is_lost for one in disconnected(FakeApi(version, mode, endpoint))] == found


@pytest.mark.parametrize(("network_id", "is_found"), [("b" * 64, True), ("", True), ("d" * 64, False)])
def test_containers_that_failed_on_our_networks_are_found(network_id: str, is_found: bool) -> None:
    """One that was connected while it was stopped has no network id yet."""
    api = FakeApi("1.51", "bridge", {"NetworkID": network_id})
    api.row |= facts(_ABSENT)
    found = list_failed(cast(Docker, SimpleNamespace(api=api)), ["b" * 64])
    assert [one.name for one in found] == (["db"] if is_found else [])
