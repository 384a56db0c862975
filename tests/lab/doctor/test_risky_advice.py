"""Pasted on a used host, weave's advice admits no other machine, and loses nothing of the user's."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.lab.doctor.advice_steps import Scene
from tests.lab.doctor.risky_advice import ROWS
from tests.lab.hosts import Lab, LabHost

#: Each sidecar with the container whose network it shares.
_SIDECARS = {"side": "kept", "side-rm": "kept", "side-of-rm": "scratch"}
_NAMES = " ".join(("kept", "scratch", *_SIDECARS))
_START = """set -e
weave network create --subnet 10.60.3.0/24 back
docker network create proxy
run() { docker run -d --init --name "$@" busybox sleep 1d; }
run kept --net back
run scratch --net back --rm -v /data
for name in kept scratch; do
    docker network connect --alias $name-alias proxy $name
    docker network connect weave $name
done
run side --net container:kept
run side-rm --net container:kept --rm -v /data
run side-of-rm --net container:scratch
for name in scratch side-rm; do docker exec $name sh -c "echo $name >/data/db"; done
"""
_ADD_STRANGER = """set -e
ip netns add stranger
ip link add wan0 type veth peer name eth0 netns stranger
ip address add 10.199.18.1/30 dev wan0; ip link set wan0 up
ip -n stranger address add 10.199.18.2/30 dev eth0; ip -n stranger link set eth0 up
"""
_ALLOWLIST = """set -e
iptables -w -A INPUT -i lo -j ACCEPT
iptables -w -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
iptables -w -A INPUT -s $HOST1 -p tcp --dport 6783 -j ACCEPT
iptables -w -A INPUT -s $HOST1 -p udp --dport 6783:6784 -j ACCEPT
iptables -w -P INPUT DROP
"""


def admits_stranger(host: LabHost) -> bool:
    return host.sh("ip netns exec stranger timeout 1 bash -c ': >/dev/tcp/10.199.18.1/6783'").status == 0


@contextmanager
def allowlist_on(host: LabHost) -> Iterator[None]:
    before = set(host.run("iptables -w -S INPUT").splitlines())
    try:
        host.run(_ADD_STRANGER)
        assert admits_stranger(host), "without a firewall"
        host.run(_ALLOWLIST)
        yield
    finally:
        host.run("iptables -w -P INPUT ACCEPT; ip link del wan0; ip netns del stranger")
        for rule in host.run("iptables -w -S INPUT").splitlines():
            if rule not in before:
                host.run(f"iptables -w -D {rule.removeprefix('-A ')}")


def read_belongings(host: LabHost) -> dict[str, object]:
    """Check that all containers run with their networks, and return what must not change."""
    containers = {entry["Name"][1:]: entry for entry in json.loads(host.run(f"docker inspect {_NAMES}"))}
    assert all(entry["State"]["Running"] for entry in containers.values())
    paths = " ".join(f"/proc/{entry['State']['Pid']}/ns/net" for entry in containers.values())
    namespaces = dict(zip(containers, host.run(f"readlink {paths}").split(), strict=True))
    assert all(namespaces[sidecar] == namespaces[owner] for sidecar, owner in _SIDECARS.items()), namespaces
    for name in ("kept", "scratch"):
        networks = containers[name]["NetworkSettings"]["Networks"]
        assert {key for key, entry in networks.items() if entry["IPAddress"]} == {"back", "proxy", "weave"}
        assert f"{name}-alias" in networks["proxy"]["Aliases"]
    volumes = " ".join(f"{mount['Source']}/db" for entry in containers.values() for mount in entry["Mounts"])
    return {"ids": [entry["Id"] for entry in containers.values()], "data": host.run(f"cat {volumes}")}


@pytest.mark.timeout(900)
def test_advice_reaches_no_further_than_its_purpose(lab: Lab, launched_pair: tuple[LabHost, LabHost]) -> None:
    peer, host = launched_pair
    host.run(_START, timeout=120)
    belongings = read_belongings(host)
    with allowlist_on(host):
        for step in filter(None, (row.step for row in ROWS)):
            step(Scene(lab, host, peer))
            assert not admits_stranger(host), step.__name__
            assert read_belongings(host) == belongings, step.__name__
