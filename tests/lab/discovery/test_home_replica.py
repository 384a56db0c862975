"""Traefik runs on a server, and the only replica at home, behind NAT and an unreliable link."""

from __future__ import annotations

from collections.abc import Callable
from functools import partial

import pytest

from tests.lab.discovery.discovery_client import list_containers, wait_for_containers
from tests.lab.discovery.traefik import start_site
from tests.lab.discovery.two_routes import SITE_LABELS, deploy, get_status, play
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.home_link import HomeLink
from tests.lab.helpers.operations import connections, report

Hosts = tuple[LabHost, LabHost]

pytestmark = pytest.mark.night


def test_replica_behind_an_unreliable_link(lab: Lab, spare_pair: Hosts) -> None:
    server, home = spare_pair
    with HomeLink(lab.switch).between(server, home) as link:
        deploy(server, home)
        check_stalls_are_delays_that_leave_a_trace(link, server, home)
        check_silent_replica_keeps_its_password_until_it_is_revoked(link, server, home)


def assert_only_delayed(server: LabHost, event: Callable[[], object]) -> None:
    """Assert that the route stays. Traefik's retries may run out on either route, which is no 404."""
    statuses = [response.status for response in play(server, event).discovered]
    assert 404 not in statuses and 503 not in statuses, statuses


def change_address(link: HomeLink, server: LabHost) -> None:
    def is_connected() -> bool:
        rows = connections(server)
        return any(row["Address"].startswith(link.public) and row["State"] == "established" for row in rows)

    link.change_address()
    until(is_connected, 45, "home has dialled again, before its old connection could time out")


def check_stalls_are_delays_that_leave_a_trace(link: HomeLink, server: LabHost, home: LabHost) -> None:
    for seconds in (5, 10):
        assert_only_delayed(server, partial(link.stall, seconds))
    assert_only_delayed(server, partial(change_address, link, server))

    (outages,) = report(server)["Router"]["Outages"]["LastDay"]
    count = outages["Count"]
    assert outages["NickName"] == home.name and count >= 2
    assert server.run("docker logs weave 2>&1").count(f"({home.name}) was unreachable for") == count
    assert f"weave_outages_total {count}" in server.run("curl -s 127.0.0.1:6784/metrics")
    note = f"{count} outages in the last 24 h: {home.name}"
    assert " ".join(server.sh("weave doctor").stdout.split()).count(note) == 1


def check_silent_replica_keeps_its_password_until_it_is_revoked(
    link: HomeLink, server: LabHost, home: LabHost
) -> None:
    options = "--net=shop --expose 80"
    start_site(home, "guard", options, "http.middlewares.login.basicauth.users=admin:{SHA}unknown")
    private = ("http.routers.private.rule=Host(`private`)", "http.routers.private.middlewares=login")
    start_site(server, "private", options, *private)
    until(lambda: get_status(server, "private") == 401, 30, "the route asks for a password")

    link.loss = 1.0
    until(lambda: report(server)["Router"]["SilentPeers"], 30, "home is silent")
    start_site(server, "spare", options, *SITE_LABELS)
    until(lambda: get_status(server, "discovered") == 200, 20, "the substitute has the route")
    assert get_status(server, "private") == 401
    assert "guard" in list_containers(server, "shop")

    server.run(f"weave revoke --force {home.name}")
    until(lambda: "guard" not in list_containers(server, "shop"), 5, "the revoked host's containers leave")
    wait_for_containers(server, "shop", "private", "spare", "traefik")
    assert get_status(server, "private") != 200
