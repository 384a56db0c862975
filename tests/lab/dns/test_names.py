"""weaveDNS as seen by containers and resolvers: registration, lookup and removal of names."""

from __future__ import annotations

import re

from tests.lab.checks import ping, resolves, until
from tests.lab.dns_client import OUTSIDE, a, ask
from tests.lab.hosts import LabHost
from tests.lab.operations import report

_LONG_NAME = "0123456789" * 6 + "01234"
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


def hostname(host: LabHost, options: str) -> str:
    """The FQDN that a temporary container gets with these options."""
    run(host, "10.2.0.20/24", options)
    form = "{{.Config.Hostname}}.{{.Config.Domainname}}"
    fqdn = host.run(f"docker inspect -f '{form}' c1 && docker rm -f c1 >/dev/null")
    return fqdn.rstrip(".")


def test_names_resolve_in_every_form_and_are_removed_with_their_containers(launched_host: LabHost) -> None:
    host = launched_host
    run(host, "10.2.0.78/24", "--name=one -h seeone.weave.local")
    run(host, "10.2.0.34/24", "--name=two")

    # Unqualified names: with weave's search domain, with Docker's option, and without a search domain.
    assert resolves(host, "two", "seeone") == "10.2.0.78"
    run(host, "10.2.0.57/24", "--name=three --dns-search=weave.local")
    assert resolves(host, "three", "seeone") == "10.2.0.78"
    run(host, "10.2.0.99/24", "--name=SeEtWo")
    run(host, "10.2.0.80/24", "--name=seetwo")
    both = ["10.2.0.80", "10.2.0.99"]
    records = ask(
        host,
        *(a("seeone."), a("SEEONE.Weave.Local."), a("seetwo.weave.local."), a("SeEtWo.weave.local.")),
        *(("PTR", f"78.0.2.10.{arpa}", "udp", 0) for arpa in ("in-addr.arpa.", "IN-ADDR.ARPA.")),
        *(("MX", "two.weave.local.", "udp", 0), a("xx.weave.local.")),
    )
    assert records == [
        *(("NOERROR", addresses) for addresses in (["10.2.0.78"], ["10.2.0.78"], both, both)),
        *[("NOERROR", ["seeone.weave.local."])] * 2,
        *(("NOERROR", _NOTHING), ("NXDOMAIN", _NOTHING)),
    ]
    host.run("docker rm -f three SeEtWo seetwo")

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

    # Fifty addresses do not fit in a UDP response, so the resolver retries over TCP.
    many = [f"10.2.1.{number}" for number in range(1, 51)]
    host.run(f"weave dns-add {' '.join(many)} two -h many.weave.local")
    records = ask(host, *(a("many.weave.local.", how, size) for how in ("udp", "tcp") for size in (0, 700)))
    assert records == [("NOERROR", sorted(many))] * 4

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


def test_host_names_domains_and_external_names(host: LabHost) -> None:
    host.run("weave launch --dns-domain=foo.bar.", timeout=120)
    for number, options in (
        (34, "--name=c2 -h foo.sub1.foo.bar"),
        (91, "--name=c3 -h foo.sub2.foo.bar"),
        (92, "--name=c4 -h tre.sub1.foo.bar --dns-search=sub2.foo.bar"),
    ):
        run(host, f"10.2.54.{number}/24", options)
    assert resolves(host, "c2", "foo.sub2.foo.bar") == "10.2.54.91"
    assert resolves(host, "c3", "foo.sub1.foo.bar") == "10.2.54.34"
    assert resolves(host, "c4", "foo") == "10.2.54.91", "by the domain that it searches"
    assert resolves(host, "c2", "tre") == "10.2.54.92", "by that of its own name"

    given = "own.foo.bar"
    for options, expected in (
        *((f"--name{between}c1", "c1.foo.bar") for between in "= "),
        *((f"--name=c1 {option}{given}", given) for option in ("-h ", "--hostname=", "--hostname ")),
        (f"-h {given} --name c1", given),
    ):
        assert hostname(host, options) == expected, options
    host.run(f"weave run 10.2.0.20/24 --name={_LONG_NAME} -ti busybox")

    # Without weaveDNS, a container resolves only the names from --add-host.
    run(host, "--without-dns 10.2.0.21/24", "--add-host=static.name:10.9.9.9 --name=c1")
    assert resolves(host, "c1", "foo.sub1.foo.bar") is None
    assert resolves(host, "c1", "static.name") == "10.9.9.9"

    host.run("cp /etc/resolv.conf /etc/resolv.before && echo nameserver 127.0.0.9 >/etc/resolv.conf")
    outside = host.run("python -m tests.lab.dns_client serve 127.0.0.9 >/dev/null 2>&1 & echo $!")
    try:
        wanted = [("NOERROR", [data]) for data in OUTSIDE.values()]
        questions = [(kind, name, "udp", 0) for kind, name in OUTSIDE]
        until(lambda: ask(host, *questions) == wanted, 60, "external names are resolved upstream")
        assert ask(host, a("xx.invalid.")) == [("NXDOMAIN", _NOTHING)]
    finally:
        host.run(f"kill {outside}; mv /etc/resolv.before /etc/resolv.conf")


def test_reused_address_is_reachable_immediately(host: LabHost) -> None:
    assert host.run("weave --local launch --ipalloc-range=10.2.0.0/16", timeout=120) == ""
    host.run("weave --local run 10.2.1.43/24 --init --name=c1 -ti busybox")
    for number in (2, 3):
        host.run(f"weave run 10.2.1.44/24 --init --name=c{number} -ti busybox")
        assert ping(host, "c1", "10.2.1.44", timeout=5)
        host.run(f"docker rm -f c{number}")
    host.run("weave run 10.2.1.45/24 --init --name=c4 -ti busybox && weave attach 10.2.1.44/24 c4")
    assert ping(host, "c1", "10.2.1.44", timeout=5)
    lines = [line.split() for line in host.run("weave --local ps").splitlines()]
    short_ids = host.run("docker inspect -f '{{slice .Id 0 12}}' c1 c4").split()
    assert sorted(line[0] for line in lines) == sorted(["weave:expose", *short_ids])
    assert report(host)["Router"]["Connections"] == []
    assert host.run("weave --local reset") == ""
    assert host.run("docker ps -aq --filter label=works.weave") == ""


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
