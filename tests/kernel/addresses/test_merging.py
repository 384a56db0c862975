"""Real routers merge meshes."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from tests.kernel.harness.members import report
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router

Make = Callable[..., Router]


def wait_for_mesh(*routers: Router) -> None:
    eventually(
        lambda: all(len(report(router)["Router"]["UnicastRoutes"]) == len(routers) for router in routers),
        lambda: "\n".join(router.log() for router in routers),
    )


def start_pair(first: Router, second: Router) -> None:
    first.start()
    second.start(first.host.address)
    wait_for_mesh(first, second)
    for router in (first, second):
        assert router.ask("GET", "/ring", timeout_s=30)[0] == 200


def connect(router: Router, other: Router) -> None:
    assert router.ask("POST", f"/connect?peer={other.host.address}")[0] == 200


def check_one_mesh(*routers: Router) -> None:
    wait_for_mesh(*routers)
    responses = {router.ask("POST", "/ip/c", timeout_s=30) for router in routers}
    assert [status for status, _ in responses] == [200] * len(routers), responses


@pytest.mark.acts("adopt another mesh's ranges")
def test_unused_pairs_merge_and_store_the_result(router: Make) -> None:
    one, two, three, four = routers = [router() for _ in range(4)]
    start_pair(one, two)
    start_pair(three, four)
    connect(four, two)
    eventually(lambda: all("adopting another mesh" in each.log() for each in (one, two)), one.log)
    wait_for_mesh(*routers)
    one.kill()
    one.start(two.host.address)
    check_one_mesh(*routers)
    assert one.log().count("adopting another mesh") == 1
