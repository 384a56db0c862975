"""Builders of consistent host observations, into which tests inject faults."""

from __future__ import annotations

from dataclasses import replace

from tests.lab.addresses.consistency import Container, Endpoint, Host, Interface, RingPart

RANGE = "10.32.0.0/26"
FIRST = 10 << 24 | 32 << 16
RING = (RingPart(first=FIRST, size=32, peer="p1"), RingPart(first=FIRST + 32, size=32, peer="p2"))


def running(name: str, address: str, wanted: str = "") -> Container:
    """On network weave."""
    mac = f"{name}:{address}"
    container_id = name * 32
    return Container(
        name=name,
        id=container_id,
        is_running=True,
        pid=int(name[1]) * 100,
        always_restarts=True,
        endpoints=(
            Endpoint(
                id=container_id, network="weave", address=address, mac=mac, wanted=wanted, former=address
            ),
        ),
        interfaces=(Interface(name="ethwe0", mac=mac, mtu=1450, addresses=(address,)),),
    )


def stopped(container: Container) -> Container:
    """The same container, as `docker stop` leaves it."""
    endpoints = tuple(replace(endpoint, id="", address="", mac="") for endpoint in container.endpoints)
    return replace(container, is_running=False, pid=0, endpoints=endpoints, interfaces=())


def make_host(number: int, *containers: Container) -> Host:
    """A host on which Docker, kernel and router agree."""
    up = [container for container in containers if container.is_running]
    return Host(
        name=f"host{number}",
        containers=containers,
        devices=frozenset(f"vethwl{container.id[:9]}" for container in up),
        bridge_mtu=1450,
        exposed=frozenset(),
        peer=f"p{number}",
        allocation_range=RANGE,
        ring=RING,
        owned={address: frozenset({address}) for container in up for address in container.addresses},
        named={container.id: container.addresses for container in up},
    )


DB = running("a1", "10.32.0.5", wanted="10.32.0.5")
WEB = running("b1", "10.32.0.6")
FAR = running("a2", "10.32.0.40")
