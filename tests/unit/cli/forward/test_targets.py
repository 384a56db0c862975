"""Which network and addresses a name given to `weave forward` stands for."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from tests.fakes.docker_engine import FakeEngine
from weave_cli.base.errors import UsageError
from weave_cli.cli.forward.actions import parse_target
from weave_cli.cli.forward.targets import Directory, find_destination
from weave_cli.engine.lookup import find_container_row
from weave_cli.router_api.report.dns import DnsContainer, DnsEntry


def network(name: str, subnet: str, driver: str = "weave", *, is_shared: bool = True) -> dict[str, Any]:
    options = {"works.weave.network": name} if is_shared and driver == "weave" else {}
    pools = {"Config": [{"Subnet": subnet}]}
    return {"Name": name, "Driver": driver, "Scope": "local", "Options": options, "IPAM": pools}


def record(container: str, names: str, health: str = "none", **addresses: str) -> DnsContainer:
    return {
        "Origin": "there",
        "ContainerID": container,
        "Name": container,
        "Service": "",
        "Health": health,
        "Endpoints": [
            {
                "NetworkID": name,
                "Network": name,
                "Addresses": [address],
                "Names": names.split(),
                "Local": False,
                "Isolated": True,
                "Interface": "",
                "Links": {},
            }
            for name, address in addresses.items()
        ],
    }


def entry(name: str, address: str, container: str = "old", tombstone: int = 0) -> DnsEntry:
    return {
        "Hostname": f"{name}.weave.local.",
        "Origin": "there",
        "ContainerID": container,
        "Address": address,
        "Version": 0,
        "Tombstone": tombstone,
    }


DIRECTORY = Directory(
    networks=[
        network("weave", "10.32.0.0/12", "weavemesh"),
        network("shop", "10.48.0.0/24"),
        network("blog", "10.48.1.0/24"),
        network("inside", "10.40.0.0/24"),
        network("private", "10.41.0.0/24", is_shared=False),
        network("bridge", "172.17.0.0/16", "bridge"),
    ],
    dns={
        "Domain": "weave.local.",
        "Upstream": [],
        "Address": "",
        "TTL": 1,
        "Entries": [
            entry("legacy", "10.32.0.9"),
            entry("nested", "10.40.0.2"),
            entry("overlapping", "10.41.0.2"),
            entry("fixed", "10.2.1.1"),
            entry("gone", "10.32.0.8", tombstone=1),
            entry("cache", "10.32.0.7"),
            entry("web", "10.48.0.5", "w"),
        ],
        "Containers": [
            record("a", "db", shop="10.48.0.2"),
            record("b", "db cache", blog="10.48.1.2"),
            record("c", "api", "unhealthy", shop="10.48.0.3"),
            record("d", "api", "healthy", shop="10.48.0.4"),
            record("w", "web", shop="10.48.0.5", blog="10.48.1.5"),
            record("x", "task", swarm="10.0.1.2"),
        ],
    },
    own_peer="here",
)


@pytest.mark.parametrize(
    ("name", "given", "expected"),
    [
        ("db", "shop", "shop 10.48.0.2"),
        ("db.blog", None, "blog 10.48.1.2"),
        ("DB.shop.weave.local.", None, "shop 10.48.0.2"),
        ("api", None, "shop 10.48.0.4 10.48.0.3"),
        ("web", None, "blog 10.48.1.5"),
        ("legacy", None, "weave 10.32.0.9"),
        ("nested", None, "inside 10.40.0.2"),
        ("overlapping", None, "weave 10.41.0.2"),
        ("cache.weave.local", None, "weave 10.32.0.7"),
        ("fixed", "", " 10.2.1.1"),
        ("10.48.1.77", None, "blog 10.48.1.77"),
        ("10.41.0.2", "private", "private 10.41.0.2"),
        ("172.17.0.2", None, "bridge 172.17.0.2"),
    ],
)
def test_name_is_found(name: str, given: str | None, expected: str) -> None:
    destination = find_destination(name, given, DIRECTORY)
    assert " ".join((destination.network, *destination.addresses)) == expected


@pytest.mark.parametrize(
    ("name", "given", "message", "hint"),
    [
        ("db", None, "different containers on the networks blog, shop", "--network shop"),
        ("cache", None, "different containers on the networks blog, weave", "--network"),
        ("db", "weave", "no running container has the name db on network weave", "blog, shop"),
        ("db", "nowhere", "no such network: nowhere", "docker network ls"),
        ("gone", None, "no running container has the name gone", "weave status dns"),
        ("fixed", None, "10.2.1.1 is not in any network", "--attach"),
        ("task", None, "network swarm, which the Docker host does not have", "DOCKER_HOST"),
        ("10.32.0.1", "shop", "not in the subnet of network shop", ""),
    ],
)
def test_name_is_refused(name: str, given: str | None, message: str, hint: str) -> None:
    with pytest.raises(UsageError, match=message) as error:
        find_destination(name, given, DIRECTORY)
    assert hint in (error.value.hint or "")


def _with_names(**addresses: str) -> Directory:
    assert DIRECTORY.dns is not None
    entries = [*(DIRECTORY.dns["Entries"] or ()), *(entry(*pair) for pair in addresses.items())]
    return replace(DIRECTORY, dns={**DIRECTORY.dns, "Entries": entries})


_WILDCARDS = _with_names(**{"*": "10.32.1.1", "*.app": "10.32.1.2", "b.app": "10.32.1.3"})


@pytest.mark.parametrize(
    ("name", "address"),
    [
        ("x.app.weave.local", "10.32.1.2"),
        ("Y.x.App.weave.local.", "10.32.1.2"),
        ("x.app", "10.32.1.2"),
        ("x.weave.local", "10.32.1.1"),
        ("b.app.weave.local", "10.32.1.3"),
        ("db.shop.weave.local", "10.48.0.2"),
    ],
)
def test_a_wildcard_covers_the_names_that_have_no_other_meaning(name: str, address: str) -> None:
    assert find_destination(name, None, _WILDCARDS).addresses == (address,)


@pytest.mark.parametrize("name", ["x", "example.com", "x.b.app.weave.local"])
def test_a_wildcard_covers_no_more_than_in_weavedns(name: str) -> None:
    with pytest.raises(UsageError, match="no running container"):
        find_destination(name, None, _WILDCARDS)


def test_a_container_on_a_docker_network_is_found_and_comes_before_a_wildcard() -> None:
    settings = {"Networks": {"bridge": {"IPAddress": "172.17.0.2"}}}
    directory = replace(_WILDCARDS, container={"Id": "bad1", "NetworkSettings": settings})
    assert find_destination("my.app", None, directory) == ("bridge", ("172.17.0.2",))


def test_a_container_is_found_by_its_name_or_id_but_not_by_a_short_id_prefix() -> None:
    engine = FakeEngine()
    engine.add("web").id = "db1".ljust(64, "0")
    engine.add("old-db", is_running=False).id = "db2".ljust(64, "0")
    names = ("db", "db1", "db1000000000", "old-db", "old", "web")
    rows = {name: find_container_row(engine.client, name) for name in names}
    assert {name: row["Names"] for name, row in rows.items() if row} == {
        "db1000000000": ["/web"],
        "old-db": ["/old-db"],
        "web": ["/web"],
    }


def test_targets_are_parsed() -> None:
    assert [parse_target(text) for text in ("db:5432", "[fd00::1]:80")] == [("db", 5432), ("fd00::1", 80)]


@pytest.mark.parametrize("text", ["", "db", "db:", ":80", "db:0", "db:65536", "db:x", "a b:1", "80:db:80"])
def test_invalid_targets_are_refused(text: str) -> None:
    with pytest.raises(UsageError, match="invalid target"):
        parse_target(text)
