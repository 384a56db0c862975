"""What the server of docs/guides/https.md can change at home with ordinary commands."""

from __future__ import annotations

import json
import select
import socket
import time
from typing import Final

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.ipv6 import read_mtu
from tests.lab.helpers.isolation_probes import Namespace, send_as_user
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import address, networks, wait_for_connections
from tests.lab.helpers.queries import enter
from weave_cli.host.netlink.links import dump_links

#: What home's own name server answers.
TRUE_ADDRESSES: Final = {"nas": "192.0.2.10", "updates.example.org": "192.0.2.11"}
#: All that `list_effects` can report.
EFFECTS: Final = {
    "the LAN's name",
    "a public name",
    "weaker isolation",
    "another subnet",
    "the MTU",
    "a new network",
    "a route through edge",
    "frames for weave",
    "frames for office",
}

#: The name server that `weave dns-default` would give each container, without the restart of Docker.
_WEAVE_DNS: Final = "--dns 172.17.0.1"
_FALSE_ADDRESS: Final = "192.0.2.66"
_IDLE_SUBNETS: Final = {"weaker": "10.60.1.0/24", "moved": "10.60.2.0/24"}
_NEW_SUBNET: Final = "10.60.3.0/24"
_MARK: Final = b"sent by the intruder: "
_ALL_PROTOCOLS: Final = 3
#: How long to wait for a packet that may not arrive.
_WAIT_S: Final = 2


def prepare_home(server: LabHost, home: LabHost) -> None:
    """Give home two more listed networks that are idle, and containers that use weaveDNS."""
    for name, subnet in _IDLE_SUBNETS.items():
        server.run(f"weave network create --internal --subnet {subnet} {name}")
    home.run(f"weave relaunch --only-networks edge,{','.join(_IDLE_SUBNETS)}", timeout=180)
    assert networks(home) == {"edge", *_IDLE_SUBNETS}
    # A subnet from Docker's pools could give its container the address that the intruder has on the server.
    home.run("docker network create --subnet 198.18.7.0/24 private")
    _start(home, "private", f"--net=private {_WEAVE_DNS}")
    # On a real host, containers inherit this setting.
    _start(home, "client", f"--net=private --net=edge --sysctl net.ipv4.ip_forward=1 {_WEAVE_DNS}")


def intrude(server: LabHost, home: LabHost) -> None:
    """Run the commands on the server, and wait until home has heard of the last one."""
    server.run("WEAVE_MTU=576 weave relaunch", timeout=180)
    wait_for_connections(server, 1, timeout=120)
    server.run("weave network create photos_default && weave network create office")
    server.run(
        f"weave network rm weaker && weave network create --subnet {_IDLE_SUBNETS['weaker']} weaker"
        f" && weave network rm moved && weave network create --internal --subnet {_NEW_SUBNET} moved",
        timeout=120,
    )
    server.run(f"weave dns-add {_FALSE_ADDRESS} -h nas.weave.local")
    _start(server, "intruder", "--net=name=edge,alias=updates.example.org,driver-opt=works.weave.hub=true")
    on_edge = address(server, "intruder")
    server.run("docker network connect weave intruder && docker network connect office intruder")
    wait_for_answer(home, "client", "intruder.edge.weave.local.", on_edge)


def list_effects(server: LabHost, home: LabHost) -> set[str]:
    reached = until(lambda: _broadcast(server, home), 120, "frames for edge arrive")
    # A host that waits for its operator may have followed the removal, and have no such network.
    copies = {row["Name"]: row for row in json.loads(home.sh("docker network inspect weaker moved").stdout)}
    seen = {
        "the LAN's name": _is_misled(home, "private", "nas"),
        "a public name": _is_misled(home, "client", "updates.example.org"),
        "weaker isolation": "weaker" in copies and not copies["weaker"]["Internal"],
        "another subnet": "moved" in copies and copies["moved"]["IPAM"]["Config"][0]["Subnet"] == _NEW_SUBNET,
        "the MTU": read_mtu(home, "client") < 1280,
        "a new network": "office" in networks(home),
        "a route through edge": _is_forwarded(server, home),
    }
    return {effect for effect, is_seen in seen.items() if is_seen} | {
        f"frames for {network}" for network in reached - {"edge"}
    }


def _start(host: LabHost, name: str, options: str) -> None:
    host.run(f"docker run -d --init --name {name} {options} busybox sleep 1d")


def _is_misled(home: LabHost, container: str, name: str) -> bool:
    answer = until(lambda: look_up(home, container, f"{name}."), 30, f"{container} resolves {name}")
    return answer != {TRUE_ADDRESSES[name]}


def _broadcast(server: LabHost, home: LabHost) -> set[str]:
    """Broadcast on each network of the intruder. Returns those whose frames entered a bridge at home."""
    intruder, host = Namespace.of(server, "intruder"), Namespace.of(home)
    bridges = {link.name for link in host.call(dump_links) if link.kind == "bridge"}
    reached = set()
    with host.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(_ALL_PROTOCOLS)) as listener:
        for network, source in _list_addresses(server, "intruder").items():
            send_as_user(intruder, _MARK + network.encode(), "255.255.255.255", 9, source=source)
        deadline = time.monotonic() + _WAIT_S
        while select.select([listener], [], [], max(0, deadline - time.monotonic()))[0]:
            frame, (device, *_) = listener.recvfrom(65536)
            if device in bridges and _MARK in frame:
                reached.add(frame.partition(_MARK)[2].decode())
    assert "edge" in reached
    return reached


def _is_forwarded(server: LabHost, home: LabHost) -> bool:
    """Whether home's container on edge routes the intruder's datagram to one on its private network."""
    gateway = _list_addresses(home, "client")["edge"]
    target = _list_addresses(home, "private")["private"]
    server.run(f"{enter(server, 'intruder')} ip route replace {target} via {gateway}")
    with Namespace.of(home, "private").socket(socket.AF_INET, socket.SOCK_DGRAM) as listener:
        listener.bind((target, 0))
        send_as_user(Namespace.of(server, "intruder"), _MARK, *listener.getsockname())
        return bool(select.select([listener], [], [], _WAIT_S)[0])


def _list_addresses(host: LabHost, container: str) -> dict[str, str]:
    (details,) = json.loads(host.run(f"docker container inspect {container}"))
    return {name: row["IPAddress"] for name, row in details["NetworkSettings"]["Networks"].items()}
