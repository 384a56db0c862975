"""With --only-networks, nothing that another host announces leads `weave forward` away from this host."""

from __future__ import annotations

from typing import Any

import pytest

from tests.unit.cli.forward.test_targets import entry, network, record
from weave_cli.base.errors import UsageError
from weave_cli.base.settings import read_settings
from weave_cli.cli.forward import relay
from weave_cli.cli.forward.frames import RelayRequest
from weave_cli.engine import lookup

pytestmark = pytest.mark.guarantees("Other hosts' containers resolve only as")

_DB, _APP, _API = (digit * 64 for digit in "abc")
_LABELS = {"com.docker.compose.service": "db", "com.docker.compose.oneoff": "False"}


def on_edge(container: str, names: str, address: str, origin: str = "there", health: str = "none") -> Any:
    data = record(container, names, health, edge=address)
    data["Origin"] = origin
    data["Endpoints"][0]["NetworkID"] = "key:name:edge"
    return data


def row(container: str, name: str, **addresses: str) -> dict[str, Any]:
    networks = {network: {"IPAddress": address} for network, address in addresses.items()}
    return {
        "Id": container,
        "Names": [f"/{name}"],
        "State": "running",
        "NetworkSettings": {"Networks": networks},
    }


class Home:
    """Docker and the router of a host, on which a container of the server has each local name and ID."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.networks = [network("edge", "10.48.0.0/24"), network("photos", "172.18.0.0/16", "bridge")]
        self.containers = {
            "db": {**row(_DB, "photos-db-1", photos="172.18.0.2"), "Labels": _LABELS},
            "app": row(_APP, "photos-app-1", photos="172.18.0.3", edge="10.48.0.3"),
            "api": row(_API, "api", edge="10.48.0.4"),
        }
        self.dns: Any = {
            "Domain": "weave.local.",
            "Entries": [
                entry("photos-db-1", "10.48.0.66"),
                entry("api", "10.48.0.66", _API),
                entry("api.edge", "10.48.0.66"),
                entry("added", "10.48.0.66"),
                entry("nas", "192.0.2.66"),
                entry("inside.edge", "172.18.0.2"),
            ],
            "Containers": [
                on_edge(_APP, "photos-app-1 app", "10.48.0.3", "here"),
                on_edge(_API, "api", "10.48.0.4", "here"),
                on_edge(_API, f"$(id) photos-db-1 db db.photos app api {_DB[:12]} {_DB}", "10.48.0.66"),
                on_edge("h1", "hub", "10.48.0.7", health="unhealthy"),
                on_edge("h2", "hub", "10.48.0.8"),
                on_edge("far", "far", "172.18.0.2"),
                record("liar", "liar", photos="172.18.0.2"),
            ],
            "ListedNetworks": [{"Name": "edge", "Key": "name:edge", "Subnets": ["10.48.0.0/24"]}],
        }
        self.report = {"Router": {"Name": "here"}, "DNS": self.dns, "OnlyNetworks": ["edge"]}
        monkeypatch.setattr(relay, "_LOOKUP_CACHE_S", -1)
        monkeypatch.setattr(relay, "read_report", lambda _: self.report)
        monkeypatch.setattr(relay, "read_only_networks", lambda: self.report.get("OnlyNetworks", []))
        monkeypatch.setattr(lookup, "list_network_rows", lambda _: self.networks)
        monkeypatch.setattr(lookup, "list_container_rows", lambda *_, **__: list(self.containers.values()))

    def forward(self, name: str, network: str = "") -> Any:
        """Return a function that says where the next connection goes."""
        resolver = relay._Resolver(read_settings({}), RelayRequest(name, "80", network, "", "image"))

        def connect() -> str:
            destination = resolver.resolve()
            return " ".join((destination.network, *destination.addresses))

        return connect


@pytest.fixture
def home(monkeypatch: pytest.MonkeyPatch) -> Home:
    return Home(monkeypatch)


@pytest.mark.parametrize(
    ("name", "given", "expected"),
    [
        ("photos-db-1", "", "photos 172.18.0.2"),
        ("Photos-DB-1.weave.local.", "", "photos 172.18.0.2"),
        ("db", "", "photos 172.18.0.2"),
        ("db.photos", "", "photos 172.18.0.2"),
        (_DB[:12], "", "photos 172.18.0.2"),
        (_DB, "", "photos 172.18.0.2"),
        ("app", "", "photos 172.18.0.3"),
        ("app", "edge", "edge 10.48.0.3"),
        ("app.edge", "", "edge 10.48.0.3"),
        ("api", "", "edge 10.48.0.4"),
        ("api", "edge", "edge 10.48.0.4"),
        ("api.edge.weave.local", "", "edge 10.48.0.4"),
        ("photos-db-1.edge.weave.local", "", "edge 10.48.0.66"),
        ("photos-db-1", "edge", "edge 10.48.0.66"),
        ("added", "edge", "edge 10.48.0.66"),
        ("hub.edge.weave.local", "", "edge 10.48.0.8 10.48.0.7"),
        ("10.48.0.8", "", "edge 10.48.0.8"),
    ],
)
def test_this_hosts_container_comes_first(home: Home, name: str, given: str, expected: str) -> None:
    assert home.forward(name, given)() == expected


@pytest.mark.parametrize(
    ("name", "given", "advice"),
    [
        ("hub", "", "use hub.edge.weave.local."),
        ("hub.edge", "", "use hub.edge.weave.local."),
        ("hub.weave.local", "", "use hub.edge.weave.local."),
        ("added", "", "use photos-db-1.edge.weave.local."),
        ("nas", "edge", "--only-networks edge"),
        (_DB[:12], "edge", "no container of another host takes its place"),
        ("far.edge.weave.local", "", "weave status dns"),
        ("inside.edge.weave.local", "", "weave status dns"),
        ("liar", "photos", "weave status dns"),
        ("hub", "photos", "exists on: edge"),
    ],
)
def test_another_hosts_name_is_refused(home: Home, name: str, given: str, advice: str) -> None:
    with pytest.raises(UsageError) as error:
        home.forward(name, given)()
    assert advice in (error.value.hint or "")


@pytest.mark.parametrize(
    ("container", "name", "given"),
    [
        ("db", "photos-db-1", ""),
        ("db", "db", ""),
        ("api", "api", ""),
        ("api", "api", "edge"),
        ("api", "api.edge.weave.local", ""),
        ("app", "app", "edge"),
    ],
)
def test_a_stopped_or_replaced_container_has_no_substitute(
    home: Home, container: str, name: str, given: str
) -> None:
    running = home.forward(name, given)
    before = running()
    home.containers[container]["State"] = "exited"
    for connect in (running, home.forward(name, given)):
        with pytest.raises(UsageError, match="of this host is not running"):
            connect()

    removed, records = home.containers.pop(container), home.dns["Containers"]
    home.dns["Containers"] = [each for each in records if each["Origin"] != "here"]
    with pytest.raises(UsageError, match="of this host is not running"):
        running()
    del home.report["OnlyNetworks"]
    with pytest.raises(UsageError, match="of this host is not running"):
        running()

    home.containers[container], home.dns["Containers"] = {**removed, "State": "running"}, records
    assert running() == before


def test_a_container_that_has_moved_to_another_host_is_reached_as_advised(home: Home) -> None:
    home.containers["api"]["State"] = "exited"
    with pytest.raises(UsageError) as error:
        home.forward("api.edge.weave.local")()
    assert "give its address" in (error.value.hint or "")
    assert home.forward("10.48.0.66")() == "edge 10.48.0.66"


def test_the_address_of_a_local_container_does_not_pass_to_another_host(home: Home) -> None:
    connect = home.forward("10.48.0.4")
    assert connect() == "edge 10.48.0.4"
    del home.containers["api"]
    with pytest.raises(UsageError, match="of this host is not running"):
        connect()


def test_a_listed_subnet_does_not_capture_the_addresses_of_a_private_network(home: Home) -> None:
    home.networks[0] = network("edge", "172.18.0.0/24")
    assert home.forward("172.18.0.2")() == "photos 172.18.0.2"


def test_a_private_network_with_the_listed_name_takes_no_address_from_another_host(home: Home) -> None:
    home.networks[0] = network("edge", "10.48.0.0/24", "bridge")
    with pytest.raises(UsageError, match="no running container"):
        home.forward("hub.edge.weave.local")()


def test_a_running_command_follows_the_option_once_it_is_set(home: Home) -> None:
    listed = home.report.pop("OnlyNetworks")
    connect = home.forward("hub")
    assert connect() == "edge 10.48.0.8 10.48.0.7"
    home.report["OnlyNetworks"] = listed
    with pytest.raises(UsageError, match="no running container of this host"):
        connect()
