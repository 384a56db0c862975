"""Containers stay in their networks, whatever frames they send."""

from __future__ import annotations

import re
from typing import Final

import pytest

from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import ping, until, wait_for_ping
from tests.lab.helpers.isolation_probes import (
    Namespace,
    probe_frames,
    probe_host_entry,
    probe_router_advertisement,
    probe_vxlan_from_container,
)
from tests.lab.helpers.operations import ps_addresses, start

_WITH_IPV6: Final = "--sysctl net.ipv6.conf.all.disable_ipv6=0"


@pytest.mark.guarantees(
    "reaches the containers of that network only",
    "The automatic network has the same default",
    "never those on `docker0` and `docker_gwbridge`",
    "they do not enter the host by the bridge port",
    "containers and exposed hosts ignore them",
)
def test_containers_stay_in_their_networks(lab: Lab, spare_pair: tuple[LabHost, LabHost]) -> None:
    host1, host2 = spare_pair
    for host in spare_pair:
        lab.set_families(host, 4, 6)  # so that docker_gwbridge gets IPv6, where Docker manages ip6tables
    host1.run("weave launch --ipv6", timeout=120)
    host2.run("weave launch --ipv6 --wait $HOST1 && weave expose", timeout=120)
    host1.run("docker network create --driver weave --subnet 10.70.1.0/24 shop")
    host1.run("docker network create --driver weave --subnet 10.70.2.0/24 blog")
    host1.run("docker network create --driver weave --subnet 10.70.3.0/24 --internal inner")
    for network in ("shop", "blog", "inner"):
        start(host1, network, f"--net={network} {_WITH_IPV6}")
    for host in spare_pair:
        start(host, "plugin", "--net=weave")
        host.run("eval $(weave env) && docker run -d --init --name proxy busybox sleep 1d")
        host.run("docker run -d --init --name attach busybox sleep 1d && weave attach attach")
    kinds = ("plugin", "proxy", "attach")
    here = {name: Namespace.of(host1, name) for name in ("shop", "blog", "inner", *kinds)}
    there = {name: Namespace.of(host2, name) for name in kinds} | {"host2": Namespace.of(host2)}
    host_namespace = Namespace.of(host1)
    for name, victim in there.items():
        until(lambda: probe_frames(here["plugin"], victim), 20, f"frames reach {name}")  # noqa: B023

    leaks: dict[str, object] = {}
    for name, container in here.items():
        leaks[f"{name} enters the host"] = probe_host_entry(container, host_namespace)
        leaks[f"{name} is the host's router"] = probe_router_advertisement(container, host_namespace)
        leaks[f"{name} sends VXLAN"] = probe_vxlan_from_container(container, there["plugin"])
    for name, victim in there.items():
        leaks[f"{name} accepts a router"] = probe_router_advertisement(here["plugin"], victim)
    for name in ("blog", "plugin"):
        leaks[f"shop reaches {name}"] = probe_frames(here["shop"], here[name])
    addresses = re.findall(r"inet6? (\S+)/\d+ .*global", host1.run("docker exec blog ip -o address"))
    assert any(":" in address for address in addresses) == (host1.engine.version != "20.10")
    leaks["shop pings blog"] = [address for address in addresses if ping(host1, "shop", address, timeout=1)]
    assert {what: leak for what, leak in leaks.items() if leak} == {}
    wait_for_ping(host1, "shop", host2.ip)
    check_exposed_host(host2, host1)

    host1.run("weave reset --force")
    assert not re.search("isolated on|group_fwd_mask 0x[^0]", host1.run("ip -d link show type veth"))


def check_exposed_host(host: LabHost, outsider: LabHost) -> None:
    """Other machines reach the automatic network only if they are admitted. Containers do not."""

    def reaches(source: LabHost, target: str, limit_s: int) -> bool:
        return source.sh(f"ping -c1 -w{limit_s} {target}").status == 0

    host.run("sysctl -w net.ipv6.conf.all.forwarding=1")
    addresses = [cidr.partition("/")[0] for cidr in ps_addresses(host, "plugin")]
    for address, gateway in zip(addresses, ("$HOST2", "$HOST2_IPV6"), strict=True):
        outsider.run(f"ip route add {address} via {gateway}")
        assert reaches(host, address, 20) and not reaches(outsider, address, 2)
    host.run("weave expose --allow-from 0.0.0.0/0,::/0")
    assert all(reaches(outsider, address, 20) for address in addresses)
    start(host, "local", "")
    assert not ping(host, "local", addresses[0])
    host.run("weave expose")
