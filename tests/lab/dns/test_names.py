"""weaveDNS as seen by containers and resolvers: registration, lookup and removal of names."""

from __future__ import annotations

import re

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import resolves, until
from tests.lab.programs.dns_client import a, ask

_NOTHING: list[str] = []


def run(host: LabHost, addresses: str, options: str) -> None:
    """Run a container with these weave addresses that uses weaveDNS."""
    host.run(f"weave run {addresses} --init -ti {options} busybox")


def wait_for_name(host: LabHost, name: str, *addresses: str) -> None:
    """Wait until weaveDNS answers with just these addresses."""
    wanted = ("NOERROR" if addresses else "NXDOMAIN", sorted(addresses))
    until(lambda: ask(host, a(name)) == [wanted], 30, f"{name} is {addresses}")


def lookup_in(host: LabHost, container: str, name: str) -> list[str]:
    """The addresses that the container resolves, through Docker's DNS server if it uses that."""
    output = host.run(f"docker exec {container} nslookup {name}").partition("Name:")[2]
    return sorted(set(re.findall(r"Address: *(\d[\d.]+)", output)))


@pytest.mark.night
def test_names_follow_their_containers_and_survive_a_restart(launched_host: LabHost) -> None:
    host = launched_host
    run(host, "10.2.0.78/24", "--name=one -h seeone.weave.local")
    run(host, "10.2.0.34/24", "--name=two")

    assert resolves(host, "two", "seeone") == "10.2.0.78"
    assert ask(
        host, a("SEEONE.Weave.Local."), ("MX", "two.weave.local.", "udp", 0), a("xx.weave.local.")
    ) == [
        ("NOERROR", ["10.2.0.78"]),
        ("NOERROR", _NOTHING),
        ("NXDOMAIN", _NOTHING),
    ]

    # Names are removed with their container, however it was attached; the PTR record follows the next name.
    for number, commands in enumerate(
        (
            "weave run 10.2.0.43/24 -t {} busybox",
            "docker run -td {} busybox && weave attach 10.2.0.43/24 c1",
            "docker create -t {} busybox && weave start 10.2.0.43/24 c1",
        )
    ):
        name = f"name{number}.weave.local."
        host.run(commands.format(f"--name=c1 -h {name}"))
        wait_for_name(host, name, "10.2.0.43")
        assert ask(host, ("PTR", "43.0.2.10.in-addr.arpa.", "udp", 0)) == [("NOERROR", [name])]
        host.run("docker rm -f c1")
        wait_for_name(host, name)

    # Names from commands survive a restart of the router, unless their container was started again meanwhile.
    host.run(
        "weave run 10.2.0.35/24 --name=again --init -t busybox && weave dns-add again -h old.weave.local"
    )
    host.run("weave dns-add two -h given.weave.local && weave dns-add 192.0.2.7 -h printer.weave.local")
    host.run("weave expose 10.2.0.1/24 -h gate.weave.local")
    host.run("weave stop && docker restart -t 0 again && weave launch", timeout=120)
    wait_for_name(host, "given.weave.local.", "10.2.0.34")
    wait_for_name(host, "printer.weave.local.", "192.0.2.7")
    wait_for_name(host, "gate.weave.local.", "10.2.0.1")
    wait_for_name(host, "old.weave.local.")
    host.run("weave dns-remove 192.0.2.7 -h printer.weave.local")
    wait_for_name(host, "printer.weave.local.")
    wait_for_name(host, "seeone.weave.local.", "10.2.0.78")
    assert resolves(host, "two", "seeone") == "10.2.0.78"
    host.run("weave hide 10.2.0.1/24")


@pytest.mark.night
def test_containers_search_their_own_part_of_another_domain(host: LabHost) -> None:
    host.run("weave launch-router --dns-domain=foo.bar.", timeout=120)
    run(host, "10.2.54.34/24", "--name=c2 -h foo.sub1.foo.bar")
    run(host, "10.2.54.91/24", "--name=c3 -h foo.sub2.foo.bar")
    run(host, "10.2.54.92/24", "--name=c4 -h tre.sub1.foo.bar --dns-search=sub2.foo.bar")
    assert resolves(host, "c2", "foo.sub2.foo.bar") == "10.2.54.91"
    assert resolves(host, "c4", "foo") == "10.2.54.91", "by the domain that it searches"
    assert resolves(host, "c2", "tre") == "10.2.54.92", "by that of its own name"


@pytest.mark.night
def test_names_on_a_network_of_one_host_stay_there(launched_pair: tuple[LabHost, LabHost]) -> None:
    """Docker assigns the same addresses on both hosts, so containers only get those that they can reach."""
    shared = []
    for host in launched_pair:
        host.run("docker network create --driver weave --subnet 172.30.0.0/24 shop")
        host.run(
            f"docker run -d --init --net=shop $(weave dns-args) --name only{host.number} busybox sleep 1d"
        )
        host.run("docker run -d --init --net=shop $(weave dns-args) --name db busybox sleep 1d")
        host.run("docker network connect weave db && weave dns-add db -h store.weave.local")
        shared.append(host.run("docker inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' db"))
    for host in launched_pair:
        for name in ("db", "store"):
            wait_for_name(host, f"{name}.weave.local.", "172.30.0.3", *shared)
        wait_for_name(host, f"only{host.number}.weave.local.", "172.30.0.2")
        assert ask(host, a(f"only{3 - host.number}.weave.local.")) == [("NXDOMAIN", _NOTHING)]

    host1 = launched_pair[0]
    host1.run("docker run -d --init --net=weave $(weave dns-args) --name outer busybox sleep 1d")
    host1.run("docker run -d --init $(weave dns-args) --name bridged busybox sleep 1d")
    host1.run("weave run --init --name attached busybox sleep 1d")
    host1.run("weave dns-add 192.0.2.7 -h db.weave.local")
    for client, records in (
        ("only1", ["172.30.0.3"]),
        ("outer", shared),
        ("attached", shared),
        ("bridged", ["172.30.0.3", *shared]),  # reaches none of them, as far as we know
    ):
        assert lookup_in(host1, client, "db.weave.local") == sorted(["192.0.2.7", *records]), client
    host1.run("weave dns-remove 192.0.2.7 -h db.weave.local")
