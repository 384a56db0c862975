"""The guarantees of docs/security.md, probed in a deployment of the combination matrix.

Where a probe must fail, the same probe is also made where it must succeed.
"""

from __future__ import annotations

import contextlib
import os
import select
import socket
import time
from collections.abc import Iterable
from functools import partial
from typing import Final

import dns.message

from tests.kernel.harness.namespaces import packet_socket
from tests.lab.combinations.deployment import Address, Container, Deployment, list_addresses
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import (
    NOBODY,
    Namespace,
    probe_frames,
    probe_host_entry,
    probe_router_advertisement,
    probe_vxlan_from_container,
)
from tests.lab.helpers.operations import at_once, connections, report
from weave_cli.router.datapath.overlay.vni_header import VXLAN_HEADER

_AS_NOBODY: Final = f"setpriv --reuid={NOBODY} --regid={NOBODY} --clear-groups"
_IP_FREEBIND: Final = 15
_MESH_PORT: Final = 6783
_API_PORT: Final = 6784
#: With a password, VXLAN may be on either.
_VXLAN_PORTS: Final = (6784, 6785)
_ATTEMPTS: Final = 5


def check_privileges(deployment: Deployment) -> None:
    host = deployment.members[0]
    names = host.run("docker ps --filter label=works.weave --format '{{.Names}}'").split()
    assert deployment.config.services or {"weave", "weaveplugin"} <= set(names)
    for name in names:
        assert host.run(f"docker inspect -f '{{{{.HostConfig.Privileged}}}}' {name}") == "false"
    status = host.run("grep -E '^(Uid|CapEff)' /proc/$(pgrep -f 'datapath[.]forwarder')/status")
    assert status.split() == ["Uid:", *["65528"] * 4, "CapEff:", "0" * 16]


def check_http_api(deployment: Deployment) -> None:
    """Local users and containers with the host's network read; no one else reaches the port."""
    host = deployment.members[0]
    url = f"http://127.0.0.1:{_API_PORT}"
    curl = f"{_AS_NOBODY} curl -s -o /dev/null -w '%{{http_code}}'"
    assert host.run(f"{curl} {url}/status") == "200"
    assert host.run(f"{curl} -X POST {url}/forget") == "403"
    assert host.sh(f"{curl} --unix-socket /run/weave/router.sock localhost/status").status != 0
    assert "403" in host.sh(f"docker run --rm --net=host busybox wget -qO- --post-data= {url}/forget").stderr
    for namespace in (Namespace.of(deployment.outsider), deployment.shared[0].namespace):
        assert _connect(namespace, _addresses_of(host), _API_PORT) == {}


def check_mesh_port(deployment: Deployment) -> None:
    """Open to other hosts as far as `--host` allows; closed to containers and, without a password, users."""
    config, (host, other, *_) = deployment.config, deployment.members
    underlay = [deployment.address(host, family) for family in config.families]
    expected = underlay if config.bind == "all" else [deployment.address(host)]
    assert _greeted(Namespace.of(deployment.outsider), underlay) == set(expected)
    if not config.has_password:
        assert _greeted(Namespace.of(host), expected) == set(expected)
        assert _greeted(Namespace.of(host), [*underlay, "127.0.0.1", "::1"], user=NOBODY) == set()
    targets = [*_addresses_of(host), *(deployment.address(other, family) for family in config.families)]
    for container in (deployment.shared[0], *deployment.isolated[:1]):
        assert _connect(container.namespace, targets, _MESH_PORT) == {}, container.name


def check_vxlan_port(deployment: Deployment) -> None:
    """Who can put a frame into the automatic network by sending a VXLAN packet to the first host."""
    config, (host, other, *_) = deployment.config, deployment.members
    inject = partial(_inject, deployment.shared[0])
    underlay = [deployment.address(host, family) for family in config.families]
    from_outsider = inject(Namespace.of(deployment.outsider), underlay)
    if config.has_password:
        assert from_outsider == set()
        local = [*_addresses_of(host), "127.0.0.1", "::1"]
        for source in ("", *(deployment.address(other, family) for family in config.families)):
            assert inject(Namespace.of(host), local, user=NOBODY, source=source) == set(), source
    else:
        assert deployment.address(host) in from_outsider
        assert config.bind == "all" or from_outsider == {deployment.address(host)}
    if config.encryption == "trusted":
        assert inject(Namespace.of(other), underlay) == {deployment.address(host)}
        assert inject(Namespace.of(deployment.members[2]), underlay) == set()
    for container in (*deployment.shared[:2], *deployment.isolated[:2]):
        assert inject(container.namespace, _addresses_of(host)) == set(), container.name


def check_encryption(deployment: Deployment) -> None:
    """Traffic is readable on the link only without a password or between trusted hosts."""
    encryption, switch = deployment.config.encryption, deployment.lab.switch
    for containers in filter(None, (deployment.shared, deployment.isolated)):
        sender, *receivers = containers
        for receiver in receivers:
            is_clear = encryption == "none" or (encryption == "trusted" and receiver is receivers[0])
            for family in deployment.container_families:
                target = receiver.weave_address(family)
                with packet_socket(switch.namespace, f"h{receiver.host.number}") as capture:
                    assert _deliver(sender.namespace, receiver.namespace, [target]) == {target.ip}
                    is_readable = any(_label(target.ip) in frame for frame in _drain(capture))
                assert is_readable == is_clear, (receiver.name, target)


def check_dns(deployment: Deployment) -> None:
    """weaveDNS answers containers and the host, but not a neighbor that routes to it."""
    host, outsider = deployment.members[0], deployment.outsider
    server = host.run("weave dns-args").split()[0].removeprefix("--dns=")
    assert _resolves(Namespace.of(host), server)
    assert _resolves(deployment.shared[0].namespace, server)
    if 4 in deployment.config.families:
        outsider.run(f"ip address del {server}/16 dev docker0 && ip route add {server} via {host.ip}")
        try:
            assert not _resolves(Namespace.of(outsider), server)
        finally:
            outsider.run(f"ip route del {server}; ip address add {server}/16 dev docker0")


def check_join_needs_password(deployment: Deployment) -> None:
    if not deployment.config.has_password:
        return
    host, outsider = deployment.members[0], deployment.outsider
    targets = " ".join(deployment.address(host, family) for family in deployment.config.families)
    outsider.run(f"WEAVE_PASSWORD=wr0ng-h0rse weave launch-router {targets}", timeout=180)
    until(
        lambda: any("password" in entry["Info"] for entry in connections(outsider)),
        30,
        "the outsider is told that its password is wrong",
    )
    assert len(report(host)["Router"]["Peers"]) == len(deployment.members)
    assert len(report(outsider)["Router"]["Peers"]) == 1
    outsider.run("weave reset --force")


def check_forged_frames(deployment: Deployment) -> None:
    """Frames that a container with default capabilities can send get past no bridge port."""
    host = Namespace.of(deployment.members[0])
    remote = deployment.shared[1].namespace
    for container in (deployment.shared[0], *deployment.isolated[:1]):
        assert probe_host_entry(container.namespace, host) == set(), container.name
        for port in _VXLAN_PORTS:
            assert not probe_vxlan_from_container(container.namespace, remote, port), container.name
        for victim in (host, remote, *(other.namespace for other in deployment.isolated[1:2])):
            assert probe_router_advertisement(container.namespace, victim) == set(), container.name


def check_isolation(deployment: Deployment) -> None:
    """A container on an isolated network reaches no other container; on an internal one, no host either."""
    if not deployment.isolated:
        return
    host, inside = deployment.members[0], deployment.isolated[0]
    outside = [*deployment.shared, deployment.run_bystander()]
    until(lambda: _has_settled(inside, outside[-1]), 20, "link-local addresses are usable")
    for container in outside:
        for sender, receiver in ((inside, container), (container, inside)):
            reached = _deliver(sender.namespace, receiver.namespace, list_addresses(receiver.namespace))
            reached |= probe_frames(sender.namespace, receiver.namespace)
            assert reached == set(), f"{sender.name} reaches {receiver.name}: {reached}"
    host.run(f"docker rm -f {outside[-1].name}")
    reached = _deliver(inside.namespace, Namespace.of(host), list_addresses(Namespace.of(host)))
    assert bool(reached) == (deployment.config.network != "internal"), reached


ALL: Final = (
    check_privileges,
    check_http_api,
    check_mesh_port,
    check_vxlan_port,
    check_encryption,
    check_dns,
    check_join_needs_password,
    check_forged_frames,
    check_isolation,
)


def _has_settled(*containers: Container) -> bool:
    return not any(
        "tentative" in container.host.run(f"docker exec {container.name} ip -6 address")
        for container in containers
    )


def _addresses_of(host: LabHost) -> list[str]:
    return [address.ip for address in list_addresses(Namespace.of(host)) if not address.is_link_local]


def _socket(namespace: Namespace, target: str, kind: int, user: int = 0) -> socket.socket:
    return namespace.socket(socket.AF_INET6 if ":" in target else socket.AF_INET, kind, user=user)


def _connect(namespace: Namespace, targets: Iterable[str], port: int, user: int = 0) -> dict[str, bytes]:
    """The targets that accept a TCP connection, each with the first bytes that it sends."""

    def read(target: str) -> tuple[str, bytes | None]:
        with _socket(namespace, target, socket.SOCK_STREAM, user) as client:
            client.settimeout(2)
            try:
                client.connect((target, port))
            except OSError:
                return target, None
            client.settimeout(10)
            with contextlib.suppress(OSError):
                return target, client.recv(5)
            return target, b""

    results = at_once(*(partial(read, target) for target in targets))
    return {target: data for target, data in results if data is not None}


def _greeted(namespace: Namespace, targets: Iterable[str], user: int = 0) -> set[str]:
    greetings = _connect(namespace, targets, _MESH_PORT, user)
    return {target for target, greeting in greetings.items() if greeting == b"weave"}


def _label(target: str) -> bytes:
    """A payload that identifies its destination address."""
    return f"<probe {os.getpid()} to {target}>".encode()


def _drain(receiver: socket.socket, wait: float = 0.1) -> list[bytes]:
    """All packets that arrive within this many seconds, or are queued by then."""
    time.sleep(wait)
    packets = []
    while select.select([receiver], [], [], 0)[0]:
        packets.append(receiver.recv(65536))
    return packets


def _inject(
    container: Container, namespace: Namespace, targets: list[str], *, user: int = 0, source: str = ""
) -> set[str]:
    """Send VXLAN packets to the targets; returns those by which a frame reached the container."""
    header = VXLAN_HEADER + bytes.fromhex("ffffffffffff 0a0000000099 88b5")
    frames = []
    with packet_socket(str(container.namespace.path), container.weave_address(4).device) as capture:
        for _ in range(_ATTEMPTS):
            for target in targets:
                with _socket(namespace, target, socket.SOCK_DGRAM, user) as sender:
                    with contextlib.suppress(OSError):  # no route, the other family, or a firewall rule
                        sender.setsockopt(socket.SOL_IP, _IP_FREEBIND, 1)
                        sender.bind((source, 0))
                        for port in _VXLAN_PORTS:
                            sender.sendto(header + _label(target).ljust(64), (target, port))
            frames += _drain(capture)
    return {target for target in targets if any(frame[14:].startswith(_label(target)) for frame in frames)}


def _deliver(sender: Namespace, receiver: Namespace, targets: list[Address]) -> set[str]:
    """Send datagrams between namespaces; returns the addresses by which one arrived."""
    scopes = [index for index, name in sender.call(socket.if_nameindex) if name != "lo"]
    packets = []
    with _socket(receiver, "::", socket.SOCK_DGRAM) as listener:
        listener.bind(("::", 0))  # both families
        port = listener.getsockname()[1]
        for _ in range(_ATTEMPTS):
            for target in targets:
                for ip in _with_scopes(target, scopes):
                    with _socket(sender, ip, socket.SOCK_DGRAM) as client, contextlib.suppress(OSError):
                        client.sendto(_label(target.ip), socket.getaddrinfo(ip, port)[0][4])
            packets += _drain(listener)
    return {target.ip for target in targets if _label(target.ip) in packets}


def _with_scopes(target: Address, scopes: list[int]) -> list[str]:
    return [f"{target.ip}%{scope}" for scope in scopes] if target.is_link_local else [target.ip]


def _resolves(namespace: Namespace, server: str) -> bool:
    with _socket(namespace, server, socket.SOCK_DGRAM) as client:
        client.settimeout(3)
        client.sendto(dns.message.make_query("web1.weave.local.", "A").to_wire(), (server, 53))
        with contextlib.suppress(TimeoutError):
            return bool(dns.message.from_wire(client.recv(4096)).answer)
    return False
