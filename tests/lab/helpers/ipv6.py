"""Helpers for tests of IPv6 between containers and between hosts."""

from __future__ import annotations

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import connections, start
from tests.lab.helpers.queries import enter

DNS = "$(weave dns-args)"


def address6(host: LabHost, container: str) -> str:
    """The container's only usable IPv6 address on weave, or ""."""
    rows = map(str.split, host.run(f"{enter(host, container)} ip -o -6 address").splitlines())
    addresses = [
        row[3] for row in rows if row[1].startswith("ethwe") and "global" in row and "tentative" not in row
    ]
    assert len(addresses) <= 1, addresses
    return addresses[0].partition("/")[0] if addresses else ""


def start6(host: LabHost, name: str, options: str = "--net=weave") -> str:
    start(host, name, f"{options} {DNS}")
    return address6(host, name)


def read_mtu(host: LabHost, container: str) -> int:
    return int(host.run(f"{enter(host, container)} sh -c 'cat /sys/class/net/ethwe*/mtu'"))


def check_packet_sizes(host: LabHost, container: str, target: str) -> None:
    """Ping with sizes around both families' MTUs, and with fragments. Path MTU discovery may lose one."""
    for size in (1372, 1402, 1403, 1422, 1423, 5000):
        wait_for_ping(host, container, f"-s {size} {target}")


def wait_for_download(
    client: LabHost, container: str, server: LabHost, server_container: str, address: str
) -> None:
    """Download 1 MB over TCP, which uses full-size segments."""
    server.run(f"docker exec {server_container} sh -c 'head -c 1000000 /dev/zero >/big; httpd -h /'")
    fetch = f"docker exec {container} timeout 10 wget -qO- http://[{address}]/big | wc -c"
    until(lambda: client.run(fetch) == "1000000", 30, "the download is complete")


def list_overlays(host: LabHost) -> list[tuple[int, str]]:
    """The IP version and overlay of each established connection."""
    return sorted(
        (6 if connection["Address"].startswith("[") else 4, str((connection["Attrs"] or {}).get("name")))
        for connection in connections(host)
        if connection["State"] == "established"
    )


def wait_for_overlays(host: LabHost, *wanted: tuple[int, str], timeout: float = 30) -> None:
    until(lambda: list_overlays(host) == sorted(wanted), timeout, f"{host.name} is connected by {wanted}")
