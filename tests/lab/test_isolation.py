"""Containers stay in their networks, whatever frames they send."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final

from tests.lab.asking import start
from tests.lab.checks import ping, pings, until
from tests.lab.hosts import Lab, LabHost
from tests.lab.isolation_probes import (
    Namespace,
    probe_frames,
    probe_host_entry,
    probe_router_advertisement,
    probe_vxlan_from_container,
)
from tests.lab.matrix import on_engines

_SECURITY_DOC: Final = Path(__file__).parents[2] / "docs" / "security.md"
_WITH_IPV6: Final = "--sysctl net.ipv6.conf.all.disable_ipv6=0"


@on_engines("20.10", "28.5")
def test_containers_stay_in_their_networks(lab: Lab, two_hosts: tuple[LabHost, LabHost], engine: str) -> None:
    one, two = two_hosts
    lab.set_families(one, 4, 6)  # so that docker_gwbridge gets IPv6, where Docker manages ip6tables
    one.run("weave launch --ipv6", timeout=120)
    two.run("weave launch --ipv6 --wait $HOST1 && weave expose", timeout=120)
    one.run("docker network create --driver weave --subnet 10.70.1.0/24 shop")
    one.run("docker network create --driver weave --subnet 10.70.2.0/24 blog")
    one.run("docker network create --driver weave --subnet 10.70.3.0/24 --internal inner")
    for network in ("shop", "blog", "inner"):
        start(one, network, f"--net={network} {_WITH_IPV6}")
    for host in two_hosts:
        start(host, "plugin", "--net=weave")
        host.run("eval $(weave env) && docker run -d --init --name proxy busybox sleep 1d")
        host.run("docker run -d --init --name attach busybox sleep 1d && weave attach attach")
    kinds = ("plugin", "proxy", "attach")
    here = {name: Namespace.of(one, name) for name in ("shop", "blog", "inner", *kinds)}
    there = {name: Namespace.of(two, name) for name in kinds} | {"host2": Namespace.of(two)}
    host1 = Namespace.of(one)
    for name, victim in there.items():
        until(lambda: probe_frames(here["plugin"], victim), 20, f"frames reach {name}")  # noqa: B023

    leaks: dict[str, object] = {}
    for name, container in here.items():
        leaks[f"{name} enters the host"] = probe_host_entry(container, host1)
        leaks[f"{name} is the host's router"] = probe_router_advertisement(container, host1)
        leaks[f"{name} sends VXLAN"] = probe_vxlan_from_container(container, there["plugin"])
    for name, victim in there.items():
        leaks[f"{name} accepts a router"] = probe_router_advertisement(here["plugin"], victim)
    for name in ("blog", "plugin"):
        leaks[f"shop reaches {name}"] = probe_frames(here["shop"], here[name])
    addresses = re.findall(r"inet6? (\S+)/\d+ .*global", one.run("docker exec blog ip -o address"))
    assert any(":" in address for address in addresses) == (engine != "20.10")
    leaks["shop pings blog"] = [address for address in addresses if ping(one, "shop", address, timeout=1)]
    assert {what: leak for what, leak in leaks.items() if leak} == {}
    pings(one, "shop", two.ip)

    one.run("weave reset --force")
    assert not re.search("isolated on|group_fwd_mask 0x[^0]", one.run("ip -d link show type veth"))
    one.run("sysctl -w net.ipv6.conf.all.forwarding=0")


def test_the_documented_commands_close_an_exposed_host(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    one, outsider = two_hosts
    for host in two_hosts:
        lab.set_families(host, 4, 6)
    commands = re.findall(r"^ip6?tables .* -o weave -j DROP$", _SECURITY_DOC.read_text(), re.MULTILINE)
    try:
        one.run(
            "weave launch --ipv6 && weave expose && sysctl -w net.ipv6.conf.all.forwarding=1", timeout=120
        )
        start(one, "web", "--net=weave")
        addresses = [cidr.partition("/")[0] for cidr in one.run("weave ps web").split()[2:]]
        for address, gateway in zip(addresses, ("$HOST1", "$HOST1_IPV6"), strict=True):
            outsider.run(f"ip route add {address} via {gateway}")
        outsider.run("docker run -d --init --name client --net=host busybox sleep 1d")
        for address in addresses:
            pings(outsider, "client", address)
        for command in commands:
            one.run(command)
        assert [address for address in addresses if ping(outsider, "client", address)] == []
        for address in addresses:
            one.run(f"busybox ping -c1 -W5 {address}")
    finally:
        for host in two_hosts:
            host.replace()
