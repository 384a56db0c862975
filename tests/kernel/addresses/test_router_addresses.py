"""Router processes that divide, hand over and take over the address range."""

from __future__ import annotations

import shutil
from collections.abc import Callable

import pytest

from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router

Make = Callable[..., Router]


def name_of(router: Router) -> str:
    return f"7a:00:00:00:00:{router.host.number:02x}"


def owned(router: Router) -> dict[str, int]:
    """The number of addresses that each peer owns, according to this router."""
    page = router.ask("GET", "/status/ipam")[1]
    return {line[:17]: int(line.split(" IPs ")[0].split()[-1]) for line in page.splitlines()}


def lose_disk(router: Router) -> None:
    for path in (*router.state.glob("weave.db*"), router.state / "share.json"):
        path.unlink()


def test_two_of_three_peers_agree_while_the_observer_waits(router: Make) -> None:
    host1, host2, observer = router(), router(), router()
    observer.start("--ipalloc-init=observer")
    host1.start("--ipalloc-init=consensus=3", observer.host.address)
    assert host1.ask("POST", "/ip/c1", timeout_s=1) == (0, "")
    assert "awaiting consensus (quorum: 2, known: 1)" in host1.ask("GET", "/status")[1]
    assert observer.ask("POST", "/ip/c3", timeout_s=1) == (0, "")
    assert "Status: priming" in observer.ask("GET", "/status")[1]
    host2.start("--ipalloc-init=consensus=3", observer.host.address)
    assert host1.ask("POST", "/ip/c1")[0] == 200
    assert observer.ask("POST", "/ip/c3")[0] == 200
    eventually(lambda: set(owned(host1)) >= {name_of(host1), name_of(host2)}, host1.log)


@pytest.mark.parametrize("disk", ["lost", "old"])
def test_container_keeps_its_address_when_the_disk_is_lost_or_outdated(router: Make, disk: str) -> None:
    host1, host2 = router(), router()
    first_ring = "--ipalloc-init=consensus=2"
    host1.start(first_ring)
    host2.start(first_ring, host1.host.address)
    assert host2.ask("POST", "/ip/c1")[0] == 200
    host2.kill()
    copy = shutil.copytree(host2.state, host2.state.with_suffix(".old"))
    host2.start(first_ring, host1.host.address)
    # After the backup, allocate another address and donate space.
    mine = host2.ask("POST", "/ip/c2")[1]
    host2.ask("DELETE", "/ip/c1")
    eventually(lambda: "established" in host2.ask("GET", "/status/connections")[1], host2.log)
    for number in range(4):
        subnet = f"10.{32 + number * 4}.0.0/24"
        assert host1.ask("POST", f"/ip/theirs{number}/{subnet}")[0] == 200
    theirs = host1.ask("GET", "/ip")[1]
    host2.kill()
    lose_disk(host2)
    if disk == "old":
        for path in copy.glob("weave.db*"):
            shutil.copy(path, host2.state)
    host2.start(first_ring, host1.host.address)
    if disk == "old":
        host2.ask("DELETE", "/ip/c1")
    assert host2.ask("PUT", f"/ip/c2/{mine}")[0] == 204
    eventually(lambda: owned(host1) == owned(host2), lambda: f"{owned(host1)} {owned(host2)}")
    eventually(lambda: " established " in host2.ask("GET", "/status/connections")[1], host2.log)
    for number in range(20):
        cidr = host2.ask("POST", f"/ip/new{number}")[1]
        assert cidr != mine and f'"{cidr}"' not in theirs
    assert host1.is_running and "which I think I own" not in host1.log() + host2.log()
