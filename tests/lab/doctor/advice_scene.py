"""The used host on which advice is pasted: its containers, its allowlist, and a machine outside that list."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import NamedTuple

from tests.advice import accepted
from tests.lab.doctor.diagnosis import LIMIT_S, diagnose
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until

#: The two ends of the link between the host and the stranger.
OUTSIDE, STRANGER = "10.199.18.1", "10.199.18.2"
#: Each sidecar with the container whose network it shares.
_SIDECARS = {"side": "kept", "side-rm": "kept", "side-of-rm": "scratch"}
NAMES = " ".join(("kept", "scratch", *_SIDECARS))
_FUNCTIONS = """set -e
run() { docker run -d --init --name "$@" busybox sleep 1d; }
connect() { docker network connect --alias $1-alias proxy $1; docker network connect weave $1; }
"""
_START_LASTING = """
weave network create --subnet 10.60.3.0/24 back
docker network create proxy
run kept --net back
connect kept
run side --net container:kept
"""
_START_REMOVABLE = """
run scratch --net back --rm -v /data
connect scratch
run side-rm --net container:kept --rm -v /data
run side-of-rm --net container:scratch
for name in scratch side-rm; do docker exec $name sh -c "echo $name >/data/db"; done
"""
_ADD_STRANGER = f"""set -e
ip netns add stranger
ip link add wan0 type veth peer name eth0 netns stranger
ip address add {OUTSIDE}/30 dev wan0; ip link set wan0 up
ip -n stranger address add {STRANGER}/30 dev eth0; ip -n stranger link set eth0 up
ip -n stranger route add default via {OUTSIDE}
"""
_ALLOWLIST = """set -e
iptables -w -A INPUT -i lo -j ACCEPT
iptables -w -A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT
iptables -w -A INPUT -s $HOST1 -p tcp --dport 6783 -j ACCEPT
iptables -w -A INPUT -s $HOST1 -p udp --dport 6783:6784 -j ACCEPT
iptables -w -P INPUT DROP
"""


class Scene(NamedTuple):
    """`host` admits only `peer`. Its containers are on `weave`, the shared `back` and the local `proxy`."""

    lab: Lab
    host: LabHost
    peer: LabHost


class Belongings(NamedTuple):
    lasting_ids: list[str]
    removable_ids: list[str]
    data: str


def list_fixes(host: LabHost, *codes: str) -> list[str]:
    """Wait until doctor reports all of these codes, and return their fixes in that order."""

    def read() -> list[str]:
        rows = diagnose(host)
        assert set(codes) <= {row["code"] for row in rows}, rows
        return [row["mend"] for code in codes for row in rows if row["code"] == code]

    return until(read, 90, f"doctor reports {codes}")


def paste(host: LabHost, *codes: str) -> None:
    for fix in list_fixes(host, *codes):
        host.run(accepted(fix), timeout=LIMIT_S)


def admits_stranger(host: LabHost) -> bool:
    return host.sh(f"ip netns exec stranger timeout 1 bash -c ': >/dev/tcp/{OUTSIDE}/6783'").status == 0


@contextmanager
def removing_new_rules(host: LabHost, table: str, chain: str) -> Iterator[None]:
    program = f"iptables -w -t {table}"
    before = set(host.run(f"{program} -S {chain}").splitlines())
    try:
        yield
    finally:
        for rule in host.run(f"{program} -S {chain}").splitlines():
            if rule.startswith("-A") and rule not in before:
                host.run(f"{program} -D {rule.removeprefix('-A ')}")


@contextmanager
def allowlist_on(host: LabHost) -> Iterator[None]:
    with removing_new_rules(host, "filter", "INPUT"):
        try:
            host.run(_ADD_STRANGER)
            assert admits_stranger(host), "without a firewall"
            host.run(_ALLOWLIST)
            yield
        finally:
            host.run("iptables -w -P INPUT ACCEPT; ip link del wan0; ip netns del stranger")


def start_containers(host: LabHost) -> None:
    host.run(_FUNCTIONS + _START_LASTING + _START_REMOVABLE, timeout=LIMIT_S)


def replace_removable_containers(host: LabHost) -> None:
    """Check that a stop has deleted only the containers with `--rm`, and run them again."""

    def list_left() -> set[str]:
        return set(host.run("docker ps -a --format '{{.Names}}'").split()) & set(NAMES.split())

    until(lambda: list_left() == {"kept", "side", "side-of-rm"}, 30, "only those with --rm are deleted")
    host.run(f"docker rm side-of-rm\n{_FUNCTIONS}{_START_REMOVABLE}", timeout=LIMIT_S)


def read_belongings(host: LabHost) -> Belongings:
    """Check that all containers run with their networks, and return what must not change."""
    containers = {entry["Name"][1:]: entry for entry in json.loads(host.run(f"docker inspect {NAMES}"))}
    assert all(entry["State"]["Running"] for entry in containers.values())
    paths = " ".join(f"/proc/{entry['State']['Pid']}/ns/net" for entry in containers.values())
    namespaces = dict(zip(containers, host.run(f"readlink {paths}").split(), strict=True))
    assert all(namespaces[sidecar] == namespaces[owner] for sidecar, owner in _SIDECARS.items()), namespaces
    for name in ("kept", "scratch"):
        networks = containers[name]["NetworkSettings"]["Networks"]
        assert {key for key, entry in networks.items() if entry["IPAddress"]} == {"back", "proxy", "weave"}
        assert f"{name}-alias" in networks["proxy"]["Aliases"]
    volumes = " ".join(f"{mount['Source']}/db" for entry in containers.values() for mount in entry["Mounts"])
    lasting = [containers.pop(name)["Id"] for name in ("kept", "side")]
    return Belongings(lasting, [entry["Id"] for entry in containers.values()], host.run(f"cat {volumes}"))
