"""At boot, an exposed host keeps the packets for its networks until the router runs."""

import socket

import pytest

from tests.lab.combinations.deployment import Container
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.operations import list_problems
from tests.lab.networks.exposures import FAMILIES, run, to
from tests.lab.networks.routed_traffic import Path, transfer

_UNITS = "find /etc/systemd/system -name 'weave-boot*'"
#: Counts the flows that leave the host, from the start of each boot.
_COUNTER = """[Unit]
DefaultDependencies=no
Before=weave-boot-guard.service docker.service
[Service]
Type=oneshot
ExecStart=/usr/bin/env iptables -t nat -A POSTROUTING -o eth0 -p udp --dport 514
ExecStart=/usr/bin/env ip6tables -t nat -A POSTROUTING -o eth0 -p udp --dport 514
[Install]
WantedBy=multi-user.target"""


def count_leaks(host):
    listing = host.run("iptables -w -t nat -vS POSTROUTING; ip6tables -w -t nat -vS POSTROUTING")
    return [int(line.partition(" -c ")[2].split()[0]) for line in listing.splitlines() if "dport 514" in line]


def send(host, address, container=None):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with Namespace.of(host, container).socket(family, socket.SOCK_DGRAM) as sender:
        sender.connect((address, 514))  # Docker's log driver fails the container's start if this fails
        try:
            sender.send(b"private")
        except PermissionError:
            return False
    return True


@pytest.mark.guarantees("from the start of each boot")
def test_no_packet_leaves_before_the_router_runs(lab, spare_host):
    host = spare_host
    lab.set_families(host, *FAMILIES)
    boot_with_systemd(host)
    host.run(f"echo '{_COUNTER}' > /etc/systemd/system/counter.service && systemctl enable counter")
    host.run("weave launch --proxy=false && weave network create --ipv6 logs", timeout=300)
    assert not host.run(_UNITS)
    host.run("ip route add 10.40.0.0/24 dev eth0 && weave expose --network logs && weave expose 10.40.0.1/16")
    host.run("ip route add 10.41.0.0/24 dev eth0 && weave expose 10.41.0.1/24")
    collector = run(host, "collector", "logs")
    addresses = [*(to(collector, family)[1] for family in FAMILIES), "10.40.9.9"]
    host.run(
        "docker run -d --init --restart=always --name talker --log-driver=syslog"
        f" --log-opt=syslog-address=udp://{addresses[0]}:514"
        " busybox sh -c 'while echo line; do sleep 1; done'"
    )
    host.run("docker update --restart=no weave")
    host.power_off()
    host.boot()
    host.run(f"ip -6 route replace default via {lab.switch.address6(254)}")
    until(lambda: "talker" in host.run("docker ps"), 60, "Docker has started the container")
    assert not any(send(host, address) for address in addresses)
    assert send(host, addresses[0], "talker"), "the host drops it later"
    assert count_leaks(host) == [0, 0]
    assert send(host, "10.40.0.9") and count_leaks(host) == [1, 0], "the operator's route"
    assert send(host, "10.41.0.9"), "a route to the whole subnet, as to a LAN"

    host.run("docker start weave")
    until(lambda: "weaveex-" in host.run("ip route"), 60, "the exposure is restored")
    host.run("docker start collector")
    for family in FAMILIES:
        target = to(Container(host, "collector", Namespace.of(host, "collector")), family)
        until(lambda target=target: transfer(Path(Namespace.of(host), *target)), 30, "the host connects")
    assert "WEAVE-BOOT" not in host.run("iptables -w -t mangle -S; ip6tables -w -t mangle -S")
    assert list_problems(host, "firewall", "expose", "devices", "leftovers") == []

    assert "weave-boot-guard" not in host.run("weave hide --dry-run 10.40.0.1/16")
    host.run("weave hide 10.40.0.1/16 10.41.0.1/24")
    assert "weave-boot-guard" in host.run("weave hide --dry-run --network logs")
    assert "10.40." not in host.run(f"{_UNITS} | xargs cat")
    host.run("docker rm -f talker collector && weave hide --network logs")
    assert not host.run(_UNITS)
    # As at an upgrade, the host is exposed but lacks the unit.
    host.run(f"weave expose && {_UNITS} -delete && weave relaunch --recreate router", timeout=300)
    assert "weave-boot-guard.service" in host.run("weave reset --dry-run")
    host.run("weave reset", timeout=120)
    assert not host.run(_UNITS)
