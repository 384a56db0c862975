"""Launch options take effect, invalid ones start nothing, and DNS names follow containers."""

from __future__ import annotations

from collections.abc import Sequence

import pytest

from tests.lab.checks import resolves, until
from tests.lab.hosts import LabHost
from tests.lab.operations import established, names, report, start

TwoHosts = tuple[LabHost, LabHost]


@pytest.mark.smoke
@pytest.mark.full
def test_the_network_has_the_name_that_was_asked_for(host: LabHost) -> None:
    host.run("weave launch --mesh-network-name=foo", timeout=120)
    assert _networks(host) == ["foo"]
    assert start(host, "first", "--net=foo") == "10.32.0.1"
    assert "224.0.0.0/4 dev ethwe0" in host.run("docker exec first ip route")
    host.run("docker rm -f first && weave stop")
    assert _networks(host) == []
    host.run("weave launch --mesh-network-name= --no-multicast-route --no-dns", timeout=120)
    assert _networks(host) == []
    assert host.run("weave dns-args") == ""
    assert not [line for line in _listening(host) if line.endswith(":53")]
    assert "DNS" not in report(host)
    host.run("docker network create -d weavemesh --ipam-driver weavemesh -o works.weave.multicast=true mine")
    assert start(host, "second", "--net=mine")
    assert "224.0.0.0/4 dev ethwe0" in host.run("docker exec second ip route"), "as its option says"


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ("--log-level=loud", "'loud' is not one of 'debug', 'info', 'warning', 'error'"),
        ("--log-level", "requires an argument"),
        ("--ipalloc-range=10.32.0.1/12", "--ipalloc-range"),
        ("--ipalloc-default-subnet=10.99.0.0/16", "10.99.0.0/16"),
        ("--port=70000", "--port"),
        ("--no-such-option", "--no-such-option"),
    ],
)
@pytest.mark.smoke
@pytest.mark.full
def test_invalid_option_starts_nothing(host: LabHost, options: str, message: str) -> None:
    refused = host.sh(f"weave launch {options}")
    assert refused.status == 1
    assert message in refused.stderr
    assert refused.stdout == ""
    assert host.run("docker ps -aq") == ""


@pytest.mark.smoke
@pytest.mark.full
def test_resume_restores_peers_and_no_restart_sets_the_policy(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host2.run("weave launch-router", timeout=120)
    host1.run("weave launch --no-restart && weave connect $HOST2", timeout=120)
    policy = "docker inspect -f '{{.HostConfig.RestartPolicy.Name}}'"
    assert host1.run(f"{policy} weave weaveplugin").split() == ["no", "no"]
    host1.run("weave stop && weave launch-router --resume", timeout=60)
    assert (host1.run(f"{policy} weave"), host2.run(f"{policy} weave")) == ("no", "always")
    assert host1.run("weave status targets") == host2.ip
    until(lambda: established(host1) == 1, 20, "the hosts reconnect")


def test_port_nickname_and_domain_are_those_that_were_given(two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch --port 7000 --nickname=first --dns-domain=corp.example.", timeout=120)
    host2.run("weave launch --port 7000 --nickname=second --dns-domain=corp.example $HOST1", timeout=120)
    until(lambda: established(host1) == established(host2) == 1, 20, "the hosts connect")
    assert "(second)" in host1.run("weave status peers")
    assert host2.run("weave status connections").split()[1] == f"{host1.ip}:7000"
    assert "0.0.0.0:7000" in _listening(host1) and "0.0.0.0:6783" not in _listening(host1)
    dns = host1.run("weave dns-args")
    assert dns == "--dns=172.17.0.1 --dns-search=corp.example."
    target = start(host1, "web", "--net=weave -h web.corp.example $(weave dns-args)")
    start(host2, "client", "--net=weave $(weave dns-args)")
    until(lambda: resolves(host2, "client", "web") == target, 30, "the name is known on the other host")


@pytest.mark.smoke
@pytest.mark.full
def test_names_come_and_go_with_the_containers_and_their_connections(launched_host: LabHost) -> None:
    host = launched_host
    first = start(host, "first", "--net=weave -h web.weave.local --network-alias=www")
    _wait_for_names(host, {("first", first), ("web", first)})
    host.run("docker stop -t0 first")
    _wait_for_names(host, set())
    host.run("docker start first")
    first = host.run("docker inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' first")
    _wait_for_names(host, {("first", first), ("web", first)})
    start(host, "late", "-h shop.weave.local")
    assert {name for name, _ in _named(host)} == {"first", "web"}
    host.run("docker network connect weave late")
    late = host.run("docker inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' late")
    _wait_for_names(host, {("first", first), ("web", first), ("late", late), ("shop", late)})
    assert host.run("weave dns-lookup shop") == late
    host.run("docker network disconnect weave late")
    _wait_for_names(host, {("first", first), ("web", first)})
    host.run("docker rm -f first")
    _wait_for_names(host, set())
    assert host.run("weave dns-lookup web") == ""


def _named(host: LabHost) -> set[tuple[str, str]]:
    return {(entry["Hostname"].removesuffix(".weave.local."), entry["Address"]) for entry in names(host)}


def _wait_for_names(host: LabHost, wanted: set[tuple[str, str]]) -> None:
    def as_wanted() -> bool:
        actual = _named(host)
        assert actual == wanted, actual
        return True

    until(as_wanted, 30, f"the names are {sorted(wanted)}")


def _networks(host: LabHost) -> Sequence[str]:
    """The names of the networks with driver `weavemesh`."""
    return host.run("docker network ls --filter driver=weavemesh --format '{{.Name}}'").split()


def _listening(host: LabHost) -> Sequence[str]:
    """Local addresses and ports, TCP and UDP."""
    return [line.split()[4] for line in host.run("ss -lntuH").splitlines()]
