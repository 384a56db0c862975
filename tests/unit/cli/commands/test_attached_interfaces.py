from __future__ import annotations

from collections.abc import Sequence

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.locks import locked
from weave_cli.base.errors import DockerError, RouterError
from weave_cli.base.settings import read_settings
from weave_cli.cli.commands import ps_actions
from weave_cli.cli.commands.ps_actions import list_attached_interfaces
from weave_cli.host.devices.guest import derive_mac
from weave_cli.host.netlink.links import Interface
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.sync import RouterClient

_ETHWE = Interface(name="ethwe0", mac="7a:00:00:00:00:02", addresses=(parse_cidr("10.32.0.1/12"),))


_ETH0 = Interface(name="eth0", mac="02:42:00:00:00:01", addresses=(parse_cidr("172.18.0.2/16"),))


_BRIDGE = Interface(name="weave", mac="7a:00:00:00:00:01", addresses=())


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    """Containers a (attached), b (not attached), c (host network), d (exits during the listing)."""
    engine = FakeEngine()
    engine.add_container("a", status="running", pid=1)
    engine.add_container("b", status="running", pid=2)
    engine.add_container("c", status="running", pid=3, host_config={"NetworkMode": "host"})
    engine.add_container("d", status="running", pid=4)
    interfaces: dict[int | None, Sequence[Interface]] = {
        None: [_ETH0, _BRIDGE],
        1: [_ETH0, _ETHWE],
        2: [_ETH0],
    }

    def read_interfaces(pid: int | None = None) -> Sequence[Interface]:
        if pid not in interfaces:
            raise ProcessLookupError
        return interfaces[pid]

    monkeypatch.setattr(ps_actions, "read_interfaces", read_interfaces)
    monkeypatch.setattr("weave_cli.engine.connection.client.get_sdk", lambda *_: engine.client)
    return engine


def test_ps_lists_the_host_first_and_then_attached_containers_by_short_id(engine: FakeEngine) -> None:
    interfaces = list(list_attached_interfaces((), read_settings({})))
    assert [(interface.owner, interface.mac) for interface in interfaces] == [
        ("weave:expose", "7a:00:00:00:00:01"),
        (engine.containers["a"].id[:12], "7a:00:00:00:00:02"),
    ]


def test_ps_knows_network_service_and_health(engine: FakeEngine) -> None:
    container = engine.containers["a"]
    container.addresses = {"bridge": "172.18.0.2", "shop": "10.32.0.1"}
    container.labels["com.docker.compose.service"] = "api"
    container.health = "starting"
    (interface,) = list_attached_interfaces(("a",), read_settings({}))
    assert (interface.network, interface.service, interface.health) == ("name-of-shop", "api", "starting")


def test_ps_prints_the_given_names_in_order(engine: FakeEngine) -> None:
    interfaces = list_attached_interfaces(("a", "missing", "weave:expose", "b", "c", "d"), read_settings({}))
    assert [interface.owner for interface in interfaces] == ["a", "weave:expose"]


def test_ps_of_the_host_needs_no_docker(engine: FakeEngine, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise DockerError("no docker")

    monkeypatch.setattr("weave_cli.engine.connection.client.get_sdk", refuse)
    assert [
        interface.owner for interface in list_attached_interfaces(("weave:expose",), read_settings({}))
    ] == ["weave:expose"]


@pytest.mark.parametrize("proof", ["router", "MAC address", None])
def test_ps_lists_a_locked_container_of_weave_attach(engine: FakeEngine, mocker, proof: str | None) -> None:
    container_id = engine.containers["a"].id
    (cidr,) = _ETHWE.addresses
    mac = derive_mac(container_id, cidr.address) if proof == "MAC address" else _ETHWE.mac
    port = mocker.Mock(device="vethwepl1", mac=mac, address=cidr.address)
    mocker.patch("weave_cli.host.devices.guest.list_bindings", return_value=[port])
    mocker.patch.object(ps_actions, "read_peer_addresses", {"vethwepl1": [cidr]}.get)
    owned = [{container_id: [cidr]}] if proof == "router" else RouterError("no router")
    mocker.patch.object(RouterClient, "list_owned", side_effect=owned)
    with locked(engine, "a"):
        _, *interfaces = list_attached_interfaces((), read_settings({}))
    expected = [(container_id[:12], mac, (cidr,), "a")] if proof else []
    assert [interface[:4] for interface in interfaces] == expected
