"""Sites behind a real Traefik stay up while hosts reboot and links fail. `-s` shows the measurements."""

from __future__ import annotations

import json
import time
from collections.abc import Callable
from functools import partial
from typing import Final

import pytest

from tests.lab.compose.shop import Hosts, show
from tests.lab.discovery.discovery_client import directory, list_codes, list_command
from tests.lab.discovery.load import losing_no_request, repeating
from tests.lab.discovery.traefik import RETRY, format_labels, start_site, start_traefik
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import (
    at_once,
    launch_invited,
    launch_joined,
    networks,
    wait_for_connections,
)

_SITE: Final = "http://127.0.0.1:8080/"

pytestmark = pytest.mark.night


def deploy(hosts: Hosts) -> None:
    """Run `plain` on each host, behind a Traefik that has the site's middleware in its own labels."""
    front = hosts[0]
    front.run("weave network create shop && weave discovery enable --real-names shop")
    until(lambda: all("shop" in networks(host) for host in hosts), 30, "all hosts have the network")
    start_traefik(
        front,
        "traefik",
        directory("shop"),
        f"--net=shop -p 8080:80 {format_labels(RETRY)}",
        "--entrypoints.public.transport.lifecycle.requestacceptgracetimeout=4s",
    )
    labels = ("http.routers.site.rule=PathPrefix(`/`)", "http.routers.site.middlewares=retry")
    at_once(*(partial(start_site, host, "plain", "--net=shop --expose 80", *labels) for host in hosts))
    wait_for_replicas(*hosts)


def wait_for_replicas(front: LabHost, *others: LabHost) -> None:
    expected = {f"replica={host.name}" for host in (front, *others)}
    until(
        lambda: set(front.run(f"curl -sf -m 5 {_SITE}?[1-6]").split()) == expected, 90, f"{expected} respond"
    )


def time_removal(front: LabHost, host: LabHost, event: str, action: Callable[[], object]) -> None:
    """The timeout is shorter than the 30 s after which a listing expires anyway."""

    def is_gone() -> bool:
        rows = json.loads(front.run(list_command("shop")))
        return all(row["Labels"]["works.weave.host"] != host.name for row in rows)

    def wait() -> None:
        began = time.monotonic()
        until(is_gone, 15, f"{host.name} is not listed", every=0.05)
        show(f"{event}: {host.name} is out of the list after {time.monotonic() - began:.1f} s")

    at_once(action, wait)


def test_rebooting_each_backend_loses_no_request(spare_trio: Hosts) -> None:
    """The daemons of one backend are services, and those of the other are containers."""
    hosts = front, with_services, with_containers = spare_trio
    boot_with_systemd(with_services)
    launch_invited(hosts)
    with_services.run("weave install-service", timeout=180)
    deploy(hosts)
    with losing_no_request(front, "reboots"):
        for host in (with_services, with_containers):
            time_removal(front, host, "shutdown", host.stop_engine)
            if host is with_services:
                host.run("systemctl stop weave-plugin.socket weave-plugin weave-router")
            host.power_off()
            host.boot()
            wait_for_replicas(*hosts)
    assert not list_codes(front)

    with repeating(front, f"curl -sS --fail-with-body {_SITE}") as samples:
        front.run("docker stop traefik")
    show(f"draining Traefik: {sum(sample.is_ok for sample in samples)} responses")
    assert any(sample.is_ok for sample in samples)
    assert not [sample for sample in samples if "404 page" in sample.output]


def test_broken_link_stopped_router_and_boot_without_a_backend(lab: Lab, spare_trio: Hosts) -> None:
    hosts = front, second, third = spare_trio
    launch_joined(hosts)
    deploy(hosts)
    began = time.monotonic()
    time_removal(front, second, "broken link", lambda: lab.partition([front], [second]))
    wait_for_replicas(*hosts)
    show(f"broken link: served again after {time.monotonic() - began:.1f} s")
    assert not list_codes(front)
    lab.unblock()
    wait_for_connections(front, 2, timeout=90)

    second.run("docker stop weave")
    until(lambda: "lost the router of host2" in front.sh("weave discovery ls").stderr, 20, "it is named")
    wait_for_replicas(*hosts)
    wait_for_replicas(front, third)
    assert "discovery.router" in list_codes(front)
    second.run("docker start weave")
    wait_for_replicas(*hosts)
    assert not list_codes(front)
    second.run("docker stop weave")
    time_removal(front, second, "power cut without a router", partial(lab.cut, second))

    front.power_off()
    third.power_off()
    front.boot()
    until(lambda: len(front.run("docker ps -q -f name=plain -f name=traefik").split()) == 2, 90, "both run")
    began = time.monotonic()
    until(lambda: "plain" in front.run(f"{list_command('shop')} -m 2"), 15, "the local site is listed")
    wait_for_replicas(front)
    show(f"boot: the local site is served {time.monotonic() - began:.1f} s after it runs")
