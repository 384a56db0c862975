"""On a host with `--only-networks`, forward, doctor and dns-lookup agree with weaveDNS."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from tests.lab.cli.test_forward import greeting, start_server, wait_for_name
from tests.lab.dns.probes import list_findings
from tests.lab.dns.test_host_resolver import serving
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.operations import address, wait_for_connections
from tests.lab.helpers.remote_docker import has_no_helper
from tests.lab.programs.dns_client import a, ask


@pytest.fixture
def limited_pair(two_hosts: tuple[LabHost, LabHost]) -> tuple[LabHost, LabHost]:
    """A server whose container `hub` claims the names of the limited host's containers."""
    server, home = two_hosts
    server.run("weave launch --encrypt --proxy=false && weave network create shop", timeout=180)
    token = server.run("weave invite -q")
    home.run(f"weave launch --join {token} --only-networks shop && weave network wait shop", timeout=180)
    wait_for_connections(home, 1)
    home.run("docker network create private")
    start_server(home, "photos-db-1", "--net=private")
    start_server(home, "api", "--net=shop")
    start_server(server, "hub", "--net=name=shop,alias=photos-db-1,alias=api,alias=nas")
    server.run("weave dns-add hub -h photos-db-1.weave.local")
    wait_for_name(home, "photos-db-1.weave.local")
    return server, home


@pytest.mark.timeout(600)
def test_commands_follow_the_names_of_a_limited_host(limited_pair: tuple[LabHost, LabHost]) -> None:
    server, home = limited_pair
    _check_forward(home)
    home.run("docker stop photos-db-1")
    _check_program_on_one_network(home)
    with _using_lan_server(home, server):
        _check_doctor(home)
    _check_lookup(home, address(server, "hub"))


@pytest.mark.night
def test_forward_has_no_substitute_for_a_local_container(limited_pair: tuple[LabHost, LabHost]) -> None:
    _, home = limited_pair
    with _forwarding(home, "api") as port:
        assert greeting(home, port) == "api"
        home.run("docker rm -f api")
        until(lambda: "api.weave.local" not in home.run("weave status dns -o json"), 20, "the name is gone")
        assert greeting(home, port) == ""
        start_server(home, "api", "--net=shop")
        until(lambda: greeting(home, port) == "api", 20, "the new container is reached")
    home.run("docker stop photos-db-1")
    assert_refused(home.sh("weave forward photos-db-1:7000 0"), "not running")
    home.run("weave relaunch --unset only-networks", timeout=180)


@contextmanager
def _forwarding(host: LabHost, name: str) -> Iterator[int]:
    """Yield the local port."""
    with host.terminal(f"exec weave forward -o json {name}:7000 0") as terminal:
        document = terminal.wait_for(r"\n}\n")
        yield json.loads(document[document.index("{") :])["data"]["localPort"]
    until(lambda: has_no_helper(host), 30, "Docker has removed both containers")


@contextmanager
def _using_lan_server(host: LabHost, server: LabHost) -> Iterator[None]:
    """Give the host a name server that knows `nas`."""
    before = host.run("cat /etc/resolv.conf")
    with serving(server, server.ip):
        try:
            host.run(f"echo nameserver {server.ip} >/etc/resolv.conf")
            until(lambda: ask(host, a("nas"))[0][1], 30, "weaveDNS forwards to that server")
            yield
        finally:
            host.run("cat >/etc/resolv.conf", stdin=f"{before}\n")


def _check_forward(home: LabHost) -> None:
    with _forwarding(home, "photos-db-1") as port:
        assert greeting(home, port) == "photos-db-1"
    assert_refused(home.sh("weave forward hub:7000 0"), "hub.shop.weave.local")
    with _forwarding(home, "hub.shop.weave.local") as port:
        assert until(lambda: greeting(home, port), 30, "the server's container responds") == "hub"


def _check_program_on_one_network(home: LabHost) -> None:
    home.run("docker run -d --init --name bound --net=shop --net=private busybox sleep 1d")
    home.run(f"docker exec bound sh -c 'echo bound >index.html; httpd -p {address(home, 'bound')}:7000'")
    fetch = "busybox wget -qO- http://127.0.0.1:7000/"
    with home.terminal("exec weave forward bound:7000") as terminal:
        terminal.wait_for("Forwarding")
        assert home.sh(fetch).status != 0
        terminal.wait_for("--network")
    with _forwarding(home, "--network shop bound") as port:
        assert home.run(fetch.replace("7000", str(port))) == "bound"
    home.run("docker rm -f bound")


def _check_doctor(home: LabHost) -> None:
    """No advice may replace the stopped database or the LAN's `nas` with the server's container."""

    def start(name: str, host: str, options: str) -> None:
        options += f" -e HUB_HOST={host} -e DB_HOST=photos-db-1"
        home.run(
            f"docker rm -f {name}; docker run -d --init --name {name} --net=shop {options} busybox sleep 1d"
        )

    def map_fixes() -> dict[str, str]:
        findings = list_findings(home, "dns.containers")
        return {row["seen"].split()[1]: row["mend"] for row in findings if "refers to" in row["seen"]}

    dns_args = "$(weave dns-args)"
    inner = home.run("docker network inspect -f '{{(index .IPAM.Config 0).Subnet}}' shop").partition("/")[0]
    clients = {
        "plain": ("hub", ""),
        "advised": ("hub", dns_args),
        "qualified": ("hub.weave.local", f"--dns={inner}"),
    }
    for name, (host, options) in clients.items():
        start(name, host, options)
    start("searching", "hub", f"{dns_args} --dns-search=shop.weave.local")
    start("storing", "nas", dns_args)
    wait_for_name(home, "storing")
    fixes = map_fixes()
    assert fixes.keys() == clients.keys()
    assert [name for name, fix in sorted(fixes.items()) if dns_args in fix] == ["plain"]

    for name, (host, options) in clients.items():
        (full_name,) = re.findall(rf"with (\S+) in place of {host}\b", fixes[name])
        start(name, full_name, options or dns_args)
    for name in (*clients, "searching"):
        connect = f"docker exec {name} sh -c 'nc $HUB_HOST 7000 </dev/null'"
        assert until(lambda connect=connect: home.run(connect), 30, f"{name} connects").startswith("hub")
    assert not map_fixes()


def _check_lookup(home: LabHost, hub: str) -> None:
    result = home.sh("weave dns-lookup hub")
    assert not result.stdout
    assert f"hub.shop.weave.local resolves to {hub}" in " ".join(result.stderr.split())
    assert home.run("weave dns-lookup api") == address(home, "api")
    listed = {line.split()[0] for line in home.run("weave status dns").splitlines()}
    assert "hub.shop" in listed and listed.isdisjoint(("hub", "photos-db-1"))
