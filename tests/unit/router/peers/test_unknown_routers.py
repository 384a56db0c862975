from __future__ import annotations

from weave_cli.router.peers.unknown_routers import UnknownRouters


def test_a_router_is_listed_until_it_gives_up() -> None:
    routers = UnknownRouters(lambda ip: False)
    for now in (0, 500):
        routers.add("203.0.113.2", now)
    assert routers.report(1000) == [{"Address": "203.0.113.2", "Seconds": 1000}]
    assert routers.report(2000) == []
    routers.add("203.0.113.2", 2000)
    assert routers.report(2001) == [{"Address": "203.0.113.2", "Seconds": 1}]


def test_only_the_latest_of_many_addresses_are_kept() -> None:
    routers = UnknownRouters(lambda ip: False)
    for number in range(1, 1001):
        routers.add(f"2001:db8::{number}", 0)
    listed = [entry["Address"] for entry in routers.report(0)]
    assert len(listed) == 50 and listed[0] == "2001:db8::1000"
