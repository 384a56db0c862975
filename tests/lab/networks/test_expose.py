"""`weave expose` and `hide`: the host reaches exactly the exposed subnets, persistently."""

from __future__ import annotations

import pytest

from tests.advice import decided
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, ping, until, wait_for_ping
from tests.lab.helpers.operations import names, report

TwoHosts = tuple[LabHost, LabHost]


def run_attached(host: LabHost, name: str, addresses: str) -> None:
    """Run a container without a Docker network, so that all its traffic uses weave."""
    host.run(f"docker run -tdi --name {name} --net=none busybox")
    host.run(f"weave attach {addresses} {name}")


def reaches(host: LabHost, address: str) -> bool:
    return host.sh(f"ping -c1 -W1 -q {address}").status == 0


def wait_until_reachable(host: LabHost, address: str) -> None:
    until(lambda: reaches(host, address), 30, f"{host.name} itself reaches {address}")


def wait_for_name(host: LabHost, name: str, address: str) -> None:
    until(lambda: host.run(f"weave dns-lookup {name}") == address, 30, f"{host.name} knows {name}")


def exposed(host: LabHost) -> list[str]:
    return host.run("weave ps weave:expose").split()[2:]


def rules(host: LabHost) -> str:
    """Return weave's rules, except those that only connections with a DNAT match."""
    return host.run("(iptables -w -S; iptables -w -t nat -S) | grep -i weave | grep -v 'ctstate DNAT'")


@pytest.mark.smoke
@pytest.mark.full
def test_the_host_reaches_only_the_subnets_that_it_is_exposed_to(launched_pair: TwoHosts) -> None:
    host1, host2 = launched_pair
    run_attached(host1, "red", "10.2.1.1/24")
    run_attached(host2, "far", "10.2.1.2/24")
    run_attached(host2, "blue", "10.2.2.1/24 net:default")
    assert not reaches(host1, "10.2.1.1")
    assert host1.run("weave expose 10.2.1.101/24 -h gate.weave.local") == "10.2.1.101"
    assert host1.run("weave expose 10.2.1.101/24 -h door.weave.local") == "10.2.1.101"
    assert exposed(host1) == ["10.2.1.101/24"]
    for address in ("10.2.1.1", "10.2.1.2"):
        wait_until_reachable(host1, address)
    assert not reaches(host1, "10.2.2.1")
    for name in ("gate", "door"):
        wait_for_name(host2, name, "10.2.1.101")

    # Like a VPN that takes all routes, but for one subnet, so that the hosts stay connected.
    host1.run(f"ip route add 10.2.0.0/16 via {host2.ip} table 52 && ip rule add pref 5270 lookup 52")
    assert not reaches(host1, "10.2.1.1")
    host1.run(decided(find_fix(host1, "routing table 52 sends traffic for 10.2.1.0/24")))
    wait_until_reachable(host1, "10.2.1.1")
    assert "routing table" not in host1.run("weave expose 10.2.1.101/24 2>&1")
    host1.run("ip rule del to 10.2.1.0/24 && ip rule del pref 5270 && ip route flush table 52")

    given = host1.run("weave expose net:default net:10.33.0.0/24").split()
    assert host1.run("weave expose") == given[0], "expose is idempotent"
    assert exposed(host1) == ["10.2.1.101/24", f"{given[0]}/12", f"{given[1]}/24"]
    blue = host2.run("weave attach blue")
    wait_until_reachable(host1, blue)
    assert not ping(host2, "blue", "10.2.1.1", timeout=1), "subnets stay apart"
    assert not ping(host2, "far", "10.2.2.1", timeout=1)

    # Outbound traffic is masqueraded by the host; inbound traffic needs a route, and admission.
    host1.run("nsenter -t $(docker inspect -f '{{.State.Pid}}' red) -n ip route add default via 10.2.1.101")
    wait_for_ping(host1, "red", host2.ip)
    host2.run(f"ip route add 10.2.1.1/32 via {host1.ip}")
    assert not reaches(host2, "10.2.1.1")
    host1.run(f"weave expose 10.2.1.101/24 --allow-from {host2.ip}/32")
    wait_until_reachable(host2, "10.2.1.1")
    assert f"on weave, 10.2.1.101/24 open to {host2.ip}/32" in host1.run("weave status")
    assert_refused(host1.sh("weave expose 10.2.1.101/24 --allow-from ::/0"), "launched without --ipv6")
    assert "No longer admitted to network weave" in host1.run("weave expose 10.2.1.101/24 2>&1")
    assert not reaches(host2, "10.2.1.1")
    host2.run("ip route del 10.2.1.1/32")

    assert host1.run("weave hide 10.2.1.101/24 10.9.9.9/24") == "10.2.1.101 10.9.9.9"
    assert host1.run("weave hide net:default net:10.33.0.0/24").split() == given
    assert host1.run("weave hide") == "" and exposed(host1) == []
    assert not reaches(host1, "10.2.1.1")
    assert "MASQUERADE" not in rules(host1)
    until(lambda: not [n for n in names(host2) if n["ContainerID"] == "weave:expose"], 30, "names are gone")
    # The new address depends on how the range is divided; the previous ones are free again.
    again = host1.run("weave expose --without-masquerade")
    assert exposed(host1) == [f"{again}/12"]
    assert "MASQUERADE" not in rules(host1)
    host1.run("weave hide")


@pytest.mark.night
def test_addresses_from_before_the_launch_are_claimed_and_exposures_survive_a_reboot(host: LabHost) -> None:
    assert host.run("weave expose 10.2.1.101/24 10.2.2.101/24") == "10.2.1.101 10.2.2.101"
    host.run("docker run -tdi --name red -h red.weave.local --net=none busybox")
    host.run("weave attach 10.32.0.1/12 10.2.1.1/24 red")
    wait_until_reachable(host, "10.2.1.1")
    assert host.run("weave hide 10.2.2.101/24") == "10.2.2.101"
    for command in ("expose net:default", "attach red"):
        assert_refused(host.sh(f"weave {command}"), "weave container is not present. Have you launched it?")

    host.run("weave launch", timeout=120)
    assert exposed(host) == ["10.2.1.101/24"]
    assert report(host)["IPAM"]["ActiveIPs"] == 1
    assert "10.32.0.1" in host.run("weave dns-lookup red").split()
    given = host.run("weave expose")
    assert given == "10.32.0.2"
    host.run("weave detach 10.32.0.1/12 red")
    wanted, expected_rules = exposed(host), rules(host)
    assert expected_rules.count("MASQUERADE") == 4
    host.run("docker kill weave && ip link del weave && iptables -w -t nat -F WEAVE && docker start weave")
    until(lambda: report(host)["Ready"], 30, "the router is back")
    assert (exposed(host), rules(host)) == (wanted, expected_rules)

    host.power_off()
    host.boot()
    until(lambda: report(host)["Ready"], 60, "the router is back")
    # Rules for weaveDNS follow Docker's bridge, which Docker makes after the router's start.
    until(lambda: rules(host) == expected_rules, 30, "its rules are back")
    assert exposed(host) == wanted
    assert "10.2.1.101" in host.run("ip addr show weave")
    host.run("weave stop")
    assert host.run("weave hide 10.2.1.101/24") == "10.2.1.101"
    host.run("weave launch", timeout=120)
    assert exposed(host) == [f"{given}/12"], "what was hidden without a router stays hidden"
    assert report(host)["IPAM"]["ActiveIPs"] == 1


@pytest.mark.night
def test_exposing_a_part_of_the_range_cuts_no_container_off(launched_pair: TwoHosts) -> None:
    """Containers inside and outside that part stay connected, also on an isolated network."""
    host1, host2 = launched_pair
    host1.run("weave network create works --subnet 10.32.0.0/16")
    for host, number in ((host1, 1), (host2, 2)):
        host.run(f"docker run -tdi --name isolated --net=works --ip=10.32.{number}.5 busybox")
        run_attached(host, "shared", f"10.32.{number}.6/16")
    assert host1.run("weave expose 10.32.1.1/24") == "10.32.1.1"
    for name, last in (("isolated", 5), ("shared", 6)):
        wait_for_ping(host1, name, f"10.32.2.{last}")
        wait_for_ping(host2, name, f"10.32.1.{last}")
    wait_until_reachable(host1, "10.32.1.6")
    host1.run("weave hide 10.32.1.1/24")


def test_network_without_a_subnet_is_refused_where_docker_would_retry_forever(launched_host: LabHost) -> None:
    host = launched_host
    host.run("weave expose")
    refused = host.sh("docker network create -d weave --ipam-driver weave shop", timeout=30)
    assert refused.status == 1 and "specify it with --subnet 10.32.0.0/12" in refused.stderr, refused
    host.run("docker network create -d weave --ipam-driver weave --subnet 10.32.0.0/12 shop")
    host.run("docker run --rm --net=shop busybox true && weave hide")
