"""The link of a host behind NAT stalls, and then gets a new address. Discovery keeps its container."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Final

from tests.kernel.harness.namespaces import call_in
from tests.machines.wireguard.hosts import EchoSession, Host, report, run, three_hosts, wait
from weave_cli.net.addresses import parse_address
from weave_cli.router_api import container_calls
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord
from weave_cli.router_api.discovery import ContainerDetails
from weave_cli.router_api.sync import RouterClient

_CURL: Final = "curl -sSN --unix-socket /var/lib/weave-discovery/shop/docker.sock http://localhost"
_NAT: Final = "ip netns exec nat iptables"


def deploy(server: Host, home: Host) -> None:
    run(f"{_NAT} -A INPUT -j DROP")
    run(f"{_NAT} -A FORWARD -p tcp ! --syn -m conntrack --ctstate NEW,INVALID -j DROP")
    run("mkdir -p /var/lib/weave-discovery")
    server.start(has_dns=True)
    home.start(server, has_dns=True)
    server.wait_for("wireguard", home)
    for host in (server, home):
        host.add_container()
    router = RouterClient("127.0.0.1:6784")
    endpoint = EndpointRecord("shop", "shop", (parse_address(f"10.32.0.{home.number}"),))
    put = container_calls.put_container(
        ContainerRecord("a" * 64, "site", endpoints=(endpoint,)), ContainerDetails()
    )
    enable = container_calls.enable_discovery("shop", "shop", (), has_real_names=True)
    call_in(home.name, lambda: router.send(put))
    call_in(server.name, lambda: router.send(enable))
    wait(lambda: "/site" in run(f"{_CURL}/containers/json"), "the site is listed")


@contextmanager
def staying_listed(server: Host, home: Host) -> Iterator[None]:
    """Assert that the site's entry and a TCP connection outlast the block, and that WireGuard returns."""
    session = EchoSession(server, home)
    with subprocess.Popen(f"{_CURL}/events".split(), stdout=subprocess.PIPE, text=True) as events:
        try:
            yield
            wait(lambda: server.reaches(home), "traffic flows", 30)
            server.wait_for("wireguard", home, seconds=30)
            home.wait_for("wireguard", server, seconds=30)
            session.end()
            assert events.poll() is None, "the stream of events has ended"
        finally:
            events.kill()
        assert '"die"' not in events.communicate()[0], "the site left the list"


def stall(seconds: int) -> None:
    run(f"{_NAT} -I FORWARD -j DROP")
    time.sleep(seconds)
    run(f"{_NAT} -D FORWARD -j DROP")
    report(f"the link stalled for {seconds} s")


def change_address(home: Host) -> None:
    run(f"ip -n nat address delete {home.address}/24 dev eth0")
    home.address = "10.9.0.253"
    run(f"ip -n nat address add {home.address}/24 dev eth0")
    report("the gateway has a new address")


if __name__ == "__main__":
    with three_hosts() as (server, _, home):
        deploy(server, home)
        for seconds in (5, 15):
            with staying_listed(server, home):
                stall(seconds)
        with staying_listed(server, home):
            change_address(home)
        assert "outage ended" in server.log(), "no outage was logged"
        report(server.log())
