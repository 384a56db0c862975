"""An attached interface outlives its container while another container shares the network namespace."""

from __future__ import annotations

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.helpers.queries import ask_router, enter, find_pid


def test_address_stays_allocated_while_a_sidecar_has_it(launched_host: LabHost) -> None:
    host = launched_host
    for options in ("vpn", "side --net=container:vpn", "alone", "new"):
        host.run(f"docker run -d --init --name {options} busybox sleep 1d")
    shared, unshared = (host.run(f"weave attach {name}") + "/12" for name in ("vpn", "alone"))

    host.run("docker rm -f vpn && docker rm -f alone")
    until(lambda: unshared not in _list_allocated(host), 20, "the address without a sidecar is released")
    assert shared in _list_allocated(host)
    assert_refused(host.sh(f"weave attach {shared} new"), "container side")

    host.run(f"docker rm -f side && weave attach {shared} new")


def test_new_interface_replaces_the_one_that_a_sidecar_has_kept(
    launched_pair: tuple[LabHost, LabHost],
) -> None:
    host, remote = launched_pair
    remote.run("docker run -d --init --name client --net=weave busybox sleep 1d")
    host.run("docker $(weave config) run -d --init --name vpn busybox sleep 1d")
    for options in ("side --net=container:vpn", "db", "backup --net=container:db"):
        host.run(f"docker run -d --init --name {options} busybox sleep 1d")
    (proxied,) = _list_attached(host, "vpn")
    attached = host.run("weave attach db") + "/12"
    wait_for_ping(remote, "client", proxied.removesuffix("/12"))

    host.run("docker restart db vpn")
    until(lambda: _list_attached(host, "vpn") == [proxied], 20, "the proxy attaches it again")
    assert not _list_attached(host, "side")
    assert _list_attached(host, "backup") == [attached], "its owner has not been attached again"
    wait_for_ping(remote, "client", proxied.removesuffix("/12"))

    # The former address is released, so it must not stay in use.
    host.run("weave attach 10.2.1.1/24 db")
    assert not _list_attached(host, "backup")
    assert _list_allocated(host) & {proxied, attached} == {proxied}

    host.run("docker restart side backup && weave attach 10.2.2.1/24 db")
    assert _list_attached(host, "side") == [proxied]
    assert _list_attached(host, "backup") == ["10.2.1.1/24", "10.2.2.1/24"], "a current interface stays"

    # Releases before 0.9.0 set no alias.
    for name in ("db", "vpn"):
        host.run(f"ip link set vethwepl{find_pid(host, name)} alias ''")
    host.run("weave restart db")
    assert _list_attached(host, "db") == ["10.2.1.1/24", "10.2.2.1/24"]
    assert not _list_attached(host, "backup")
    assert _list_attached(host, "side") == [proxied]


def _list_attached(host: LabHost, container: str) -> list[str]:
    rows = map(str.split, host.run(f"{enter(host, container)} ip -4 -oneline address").splitlines())
    return [row[3] for row in rows if row[1] == "ethwe"]


def _list_allocated(host: LabHost) -> set[str]:
    return {cidr for owner in ask_router(host, "/ip")["owned"] or () for cidr in owner["addrs"]}
