"""IPv6 for containers together with expose, the web page, low MTUs and published ports."""

from __future__ import annotations

import json
from collections.abc import Iterator

import pytest

from tests.advice import decided
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.matrix import on_engines
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.ipv6 import start6, wait_for_download
from tests.lab.helpers.operations import list_problems, start

TwoHosts = tuple[LabHost, LabHost]

_HAS_IPV6 = "docker network inspect -f '{{.EnableIPv6}}' docker_gwbridge"
_SUBNETS = "docker network inspect -f '{{range .IPAM.Config}}{{.Subnet}} {{end}}' docker_gwbridge"


@pytest.fixture
def dual_stack(lab: Lab, two_hosts: TwoHosts) -> Iterator[TwoHosts]:
    """The first host is new before and after the test, as IPv6 forwarding stays on once Docker sets it."""
    for host in two_hosts:
        lab.set_families(host, 4, 6)
    two_hosts[0].replace()
    yield two_hosts
    two_hosts[1].run("sysctl -qw net.ipv6.conf.eth0.forwarding=0")
    two_hosts[0].replace()


@pytest.mark.night
def test_doctor_and_web_page_work_on_an_exposed_host(lab: Lab, host: LabHost) -> None:
    lab.set_families(host, 4, 6)
    host.run("weave launch --ipv6; weave expose -h first.weave.local", timeout=120)
    address = start6(host, "web")
    assert list_problems(host, "firewall") == []
    (own,) = json.loads(host.run("curl -sf localhost:6784/overview"))["hosts"]
    assert {entry["address"]: entry["network"] for entry in own["containers"]}[address] == "weave"
    for command in ("status", "status dns", "status ipam", "ps", "report"):
        host.run(f"weave {command} && weave {command} -o json")
    assert "weave_dns_entries 4" in host.run("curl -sf localhost:6784/metrics")
    rules = host.run("ip6tables -S WEAVE-ROUTED; ip6tables -t nat -S WEAVE")
    host.run("docker rm -f web; weave stop; weave expose 10.2.1.1/24")
    assert host.run("ip6tables -S WEAVE-ROUTED; ip6tables -t nat -S WEAVE") == rules


@pytest.mark.night
def test_the_mtu_never_falls_below_the_minimum_of_ipv6(lab: Lab, two_hosts: TwoHosts) -> None:
    host1, host2 = two_hosts
    limit = "IPv6 needs an MTU of at least 1280"
    for host in two_hosts:
        lab.set_families(host, 4, 6)
        host.run("ip link set eth0 mtu 1340")
    try:
        assert_refused(host1.sh("WEAVE_MTU=1279 weave launch --ipv6"), limit)
        host1.run("WEAVE_MTU=1200 weave launch", timeout=120)
        assert_refused(host1.sh("weave network create --ipv6 shop"), limit)
        host1.run("docker network create --ipv6 --driver weave --subnet fd00:4::/64 local6")
        assert limit in host1.sh("docker run --rm --net=local6 busybox true").stderr
        until(lambda: "vethwl" not in host1.run("ip link"), 10, "its veth pair is removed")
        host1.run("weave reset --force; weave launch --ipv6", timeout=120)
        assert_refused(
            host1.sh("weave network create --ipv6 --opt com.docker.network.driver.mtu=1279 shop"), limit
        )
        server = start6(host1, "server")
        # The first connection by IPv6 would lower the MTU from 1290 to 1270.
        host2.run("weave launch --ipv6 --wait $HOST1_IPV6", timeout=120)
        start6(host2, "client")
        for host in two_hosts:
            assert host.run("cat /sys/class/net/weave/mtu") == "1280"
        wait_for_ping(host2, "client", f"-6 -s 1232 {server}", timeout=60)
        wait_for_download(host2, "client", host1, "server", server)
    finally:
        for host in two_hosts:
            host.run("ip link set eth0 mtu 1500")


def check_external_ipv6(lab: Lab, host: LabHost, client: LabHost, network: str = "weave") -> None:
    """A published port sees the client's own address, and the container reaches the client."""
    start(host, "mail", f"--net={network} -p 8080:80")
    host.run("docker exec -d mail sh -c 'httpd -fv -h /etc 2>/log'")
    until(lambda: client.run("curl -gsf -m 5 http://[$HOST1_IPV6]:8080/hosts"), 20, "the port answers")
    assert f"[{lab.switch.address6(client.number)}]" in host.run("docker exec mail cat /log")
    wait_for_ping(host, "mail", f"-6 {lab.switch.address6(client.number)}")
    assert list_problems(host, "gateway", "firewall") == []


@pytest.mark.night
def test_the_gateway_bridge_gets_ipv6_when_that_is_safe(lab: Lab, dual_stack: TwoHosts) -> None:
    host, client = dual_stack
    host.run(
        "docker network create --subnet 172.30.0.0/24"
        " -o com.docker.network.bridge.name=docker_gwbridge docker_gwbridge"
    )
    host.run("docker run -tdi --name old --net=docker_gwbridge busybox")
    advertise(client, host)
    output = host.run("weave launch --ipv6 2>&1", timeout=120)
    assert "eth0 would ignore router advertisements; containers use it" in output
    assert host.run(_HAS_IPV6) == "false"
    assert [problem.split(":")[0] for problem in list_problems(host, "gateway")] == ["gateway.ipv6"]
    fix = output.partition("To change it: ")[2].splitlines()[0]
    host.run(decided(fix, "accept advertisements"))
    host.run(decided(fix, "recreates docker_gwbridge"), timeout=120)
    assert "proto ra" in host.run("ip -6 route show default")
    host.run("docker exec old true && docker rm -f old")
    check_external_ipv6(lab, host, client)
    host.run("weave reset --force")
    assert (host.run(_HAS_IPV6), host.run(_SUBNETS)) == ("false", "172.30.0.0/24")


@pytest.mark.night
def test_a_network_from_another_host_gives_the_gateway_bridge_ipv6(lab: Lab, dual_stack: TwoHosts) -> None:
    host, client = dual_stack
    host.run("weave launch", timeout=120)
    start(host, "web", "--init --net=weave")
    client.run("weave launch --wait $HOST1 && weave network create --ipv6 shop", timeout=120)
    assert [problem.split(":")[0] for problem in list_problems(host, "gateway")] == ["gateway.ipv6"]
    assert "containers use it" in host.run("weave network create --ipv6 blog 2>&1")
    host.run("docker stop web")
    assert list_problems(host, "gateway") == []
    check_external_ipv6(lab, host, client, "shop")


@pytest.mark.night
@on_engines("20.10")
def test_engine_without_ip6tables_is_reported_with_a_fix(lab: Lab, dual_stack: TwoHosts) -> None:
    host, client = dual_stack
    assert '"ip6tables": true and "experimental": true' in host.run("weave launch --ipv6 2>&1", timeout=120)
    assert host.sh(_HAS_IPV6).status != 0
    host.run("weave stop")
    host.stop_engine()
    host.start_engine("--experimental", "--ip6tables")
    assert "Created docker_gwbridge with IPv6" in host.run("weave launch --ipv6 2>&1", timeout=120)
    check_external_ipv6(lab, host, client)
    host.run("weave reset --force")
    assert host.sh(_HAS_IPV6).status != 0


def advertise(router: LabHost, host: LabHost) -> None:
    """Send a router advertisement (RFC 4861, 4.2) to one host, until it has a default route from it."""
    script = (
        "import os; from socket import *; s = socket(AF_INET6, SOCK_RAW, IPPROTO_ICMPV6);"
        "s.setsockopt(IPPROTO_IPV6, IPV6_UNICAST_HOPS, 255);"
        "s.sendto(bytes.fromhex('8600000040000708') + bytes(8),"
        " (os.environ['TO'], 0, 0, if_nametoindex('eth0')))"
    )
    # Without forwarding, neighbor discovery would announce that it is not a router.
    router.run("sysctl -qw net.ipv6.conf.eth0.forwarding=1")
    target = host.run("ip -6 -o address show eth0 scope link").split()[3].partition("/")[0]

    def has_route() -> bool:
        router.run(f'TO={target} python -c "{script}"')
        return "proto ra" in host.run("ip -6 route show default")

    until(has_route, 20, "the host takes its route from an advertisement")
