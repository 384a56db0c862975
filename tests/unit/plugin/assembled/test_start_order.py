"""The plugin starts containers in the order of Compose's `depends_on`, and otherwise the oldest first."""

import asyncio

import pytest

from tests.unit.plugin.assembled.test_recovery import fail_to_start


def make_labels(name, depends_on):
    """The name is PROJECT-SERVICE-NUMBER."""
    project, service, _ = name.split("-")
    entries = ",".join(f"{other}:service_started:false" for other in depends_on.split())
    values = {"project": project, "service": service, "depends_on": entries, "oneoff": "False"}
    return {f"com.docker.compose.{key}": value for key, value in values.items()}


def stop_plugin(host, names):
    host.plugin.stop()
    fail_to_start(host, *names)
    return host.start_plugin


def remove_network(host, names):
    host.docker.remove_network("weave")
    fail_to_start(host, *names)
    return host.docker.prune_networks


def list_starts(host, containers, fail, networks=None):
    """containers: the dependencies of each, oldest first."""
    host.launch()
    for name, depends_on in containers.items():
        network = (networks or {}).get(name, "weave")
        host.docker.run(name, network, restart="always", Labels=make_labels(name, depends_on))
    host.docker.stop(*reversed(containers))
    recover = fail(host, containers)
    started = []
    host.engine.on_start = lambda container: started.append(container.name)
    recover()
    host.wait(5)
    return " ".join(started)


@pytest.mark.parametrize("fail", [stop_plugin, remove_network])
@pytest.mark.parametrize(
    ("containers", "expected"),
    [
        ({"a-app-1": "db", "b-web-1": "", "a-db-1": ""}, "a-db-1 a-app-1 b-web-1"),
        (
            {"a-web-1": "app", "a-app-1": "cache db", "a-db-1": "", "a-db-2": ""},
            "a-db-1 a-db-2 a-app-1 a-web-1",
        ),
        ({"a-app-1": "db", "b-db-1": ""}, "a-app-1 b-db-1"),
        ({"a-app-1": "db", "a-db-1": "app db", "b-web-1": ""}, "a-db-1 a-app-1 b-web-1"),
    ],
    ids=["updated", "chain with a missing service", "other project", "cycle"],
)
def test_dependencies_start_first(host, fail, containers, expected):
    assert list_starts(host, containers, fail) == expected


@pytest.mark.parametrize(
    ("containers", "expected"),
    [
        ({"a-app-1": "side", "a-vpn-1": "", "a-side-1": "vpn"}, "a-vpn-1 a-side-1 a-app-1"),
        ({"a-vpn-1": "side", "a-side-1": "vpn"}, "a-vpn-1 a-side-1"),
    ],
    ids=["a service depends on it", "its owner depends on it"],
)
def test_a_sidecar_follows_its_owner(host, containers, expected):
    assert list_starts(host, containers, stop_plugin, {"a-side-1": "container:a-vpn-1"}) == expected


@pytest.mark.parametrize(
    ("version", "meanwhile"), [("29.0.0", ["b-db-1", "b-app-1"]), ("28.5.2", [])], ids=["29", "28"]
)
def test_a_slow_project_delays_others_only_before_docker_29(host, version, meanwhile):
    containers = {"a-app-1": "db", "a-db-1": "", "b-app-1": "db", "b-db-1": ""}
    host.engine.info["ServerVersion"] = version
    host.launch()
    for name, depends_on in containers.items():
        host.docker.run(name, restart="always", Labels=make_labels(name, depends_on))
    addresses = [host.docker.address(name) for name in containers]
    host.docker.stop(*containers)
    recover = stop_plugin(host, containers)
    start = host.engine.start

    async def start_slowly(container):
        await asyncio.sleep(5 if container.name == "a-db-1" else 0)
        await start(container)

    started = []
    host.engine.start = start_slowly
    host.engine.on_start = lambda container: started.append(container.name)
    recover()
    host.wait(1)
    assert started == meanwhile
    host.wait(10)
    assert [name for name in started if name.startswith("a-")] == ["a-db-1", "a-app-1"]
    assert [host.docker.address(name) for name in containers] == addresses


@pytest.mark.parametrize("is_compose", [True, False], ids=["in a project", "outside Compose"])
def test_a_container_waits_for_an_older_one_only_in_its_project(host, is_compose):
    names = ["a-db-1", "a-app-1", "b-web-1"]
    host.engine.info["ServerVersion"] = "29.0.0"
    host.launch()
    for name in names:
        labels = make_labels(name, "") if is_compose or name == "b-web-1" else {}
        host.docker.run(name, restart="always", Labels=labels)
    host.docker.stop(*names)
    recover = stop_plugin(host, names)
    start = host.engine.start

    async def start_slowly(container):
        await asyncio.sleep(5 if container.name == "a-db-1" else 0)
        await start(container)
        await asyncio.sleep(60)  # only the connection is waited for, not the rest of the start

    started = []
    host.engine.start = start_slowly
    host.engine.on_start = lambda container: started.append(container.name)
    recover()
    host.wait(10)
    assert started.index("a-db-1") == (1 if is_compose else 2) and len(started) == 3
    assert (started[-1] == "a-app-1") == is_compose
