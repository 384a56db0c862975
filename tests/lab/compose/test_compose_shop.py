"""docs/examples/shop behind nginx on three hosts, as in docs/reference/compose.md.

`-s` shows how long each failover took.
"""

from __future__ import annotations

import re
import time
from functools import partial
from typing import Final

import pytest

from tests.lab.compose import shop_images
from tests.lab.compose.shop import (
    Container,
    Hosts,
    find_container,
    prepare_host,
    request,
    show,
    start_services,
    wait_for_spread,
)
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import at_once, launch_joined, networks

FULL_NAME: Final = "api.shop.weave.local"
#: If three replicas get equal shares, this many requests miss one with a probability below 1e-7.
ENOUGH_REQUESTS: Final = 45


@pytest.mark.night
def test_the_shop_runs_on_three_hosts(lab: Lab, spare_trio: Hosts) -> None:
    hosts = spare_trio
    host1, host2, host3 = hosts
    at_once(*(partial(prepare_host, host) for host in hosts))
    launch_joined(hosts)
    host1.run("weave network create shop")
    shop_images.load(host1, "nginx")
    start_services(host2)
    start_services(host3)
    start_services(host1, "host1-nginx.yaml")

    replicas = [find_container(host, "api") for host in hosts]
    db = find_container(host2, "db")
    wait_for_spread(host1, replicas)
    check_backends(host1, db)
    check_resolvers(replicas, db)
    check_unhealthy_replica(host1, replicas)
    check_power_loss(lab, host1, replicas)

    # A stopped service's name goes away on the other hosts.
    host2.run("cd /tmp/shop && docker compose down", timeout=120)
    for resolver in shop_images.RESOLVERS:
        wait_for_answer(replicas[0], resolver, "db", {"not found"})
    assert "shop" in networks(host2)


def check_backends(host: LabHost, db: Container) -> None:
    """All replicas get requests, and share one database and one counter in redis."""
    pages = [request(host) for _ in range(ENOUGH_REQUESTS)]
    served = [page["replica"] for page in pages]
    show(f"requests per replica: {[served.count(name) for name in set(served)]}")
    assert len(set(served)) == 3
    assert {page["db"] for page in pages} == {db.ip}
    first = int(pages[0]["visits"])
    assert [int(page["visits"]) for page in pages] == list(range(first, first + len(pages)))


def look_up(client: Container, resolver: str, name: str) -> set[str]:
    """The addresses that this resolver library returns in the container."""
    return set(client.host.run(f"docker exec {client.hostname} lookup-{resolver} {name}").splitlines())


def wait_for_answer(client: Container, resolver: str, name: str, expected: set[str]) -> None:
    """Wait until the resolver returns exactly these addresses."""

    def matches() -> bool:
        answer = look_up(client, resolver, name)
        assert answer == expected, answer
        return True

    until(matches, 60, f"{resolver} on {client.host.name} resolves {name} to {expected}")


def check_resolvers(replicas: list[Container], db: Container) -> None:
    """The table of names on the page holds for each resolver library."""
    client = replicas[2]
    for resolver in shop_images.RESOLVERS:
        assert look_up(client, resolver, "db") == {db.ip}, resolver
        assert look_up(client, resolver, "api") == {client.ip}, resolver
        wait_for_answer(client, resolver, FULL_NAME, {replica.ip for replica in replicas})


def check_unhealthy_replica(host: LabHost, replicas: list[Container]) -> None:
    """The replica fails only its health check and still serves pages, so only DNS can divert requests."""
    sick = replicas[1]
    sick.host.run(f"docker exec {sick.hostname} mv /shop/health /tmp")
    began = last_served = time.time()
    in_a_row = 0
    while in_a_row < ENOUGH_REQUESTS:
        assert time.time() < began + 120, "the unhealthy replica still gets requests"
        sent = time.time()
        in_a_row += 1
        if request(host)["replica"] == sick.hostname:
            last_served, in_a_row = sent, 0
    events = sick.host.run(
        f"docker events --since {began} --until {time.time()} --filter container={sick.hostname}"
        " --format '{{.TimeNano}} {{.Action}}'"
    )
    (unhealthy_ns,) = re.findall(r"(\d+) health_status: unhealthy", events)
    show(f"unhealthy: last request {last_served - int(unhealthy_ns) / 1e9:.1f} s after Docker's event")

    sick.host.run(f"docker exec {sick.hostname} mv /tmp/health /shop")
    wait_for_spread(host, replicas)


def check_power_loss(lab: Lab, host: LabHost, replicas: list[Container]) -> None:
    """No request fails: nginx tries another replica until weaveDNS leaves the lost one out."""
    *survivors, lost = replicas
    began = time.monotonic()
    lab.cut(lost.host)  # or the kernel would close the router's connections, and so notify its peers
    lost.host.power_off()
    slowest = 0.0
    is_in_dns = True
    while is_in_dns:
        assert time.monotonic() < began + 120, "the lost replica is still in DNS"
        for _ in replicas:
            sent = time.monotonic()
            request(host)
            slowest = max(slowest, time.monotonic() - sent)
        is_in_dns = lost.ip in look_up(survivors[0], "musl", FULL_NAME)
    show(f"power loss: slowest request {slowest:.1f} s, out of DNS after {time.monotonic() - began:.1f} s")
    wait_for_answer(survivors[0], "musl", FULL_NAME, {replica.ip for replica in survivors})
    wait_for_spread(host, survivors)
