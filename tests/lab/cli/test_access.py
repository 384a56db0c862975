"""What local users, containers and other hosts can do to a router. See also security_checks.py."""

from __future__ import annotations

import json
from ipaddress import ip_address
from typing import Final

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import report, wait_for_connections
from tests.lab.helpers.queries import enter
from tests.lab.programs.dns_client import ask

_TCP: Final = "http://127.0.0.1:6784"
_SOCKET: Final = "--unix-socket /run/weave/router.sock http://localhost"
_CURL: Final = "curl -s -o /dev/null -w '%{http_code}'"
_AS_NOBODY: Final = "setpriv --reuid=65534 --regid=65534 --clear-groups"
_NICKNAME: Final = "a;id\x1b]0;title\x07"


@pytest.mark.guarantees(
    "Containers do not reach the ports between hosts",
    "`/etc/tmpfiles.d/weave.conf` creates it at boot",
    "root processes on this host, including those in containers on the host's network",
    "`weave doctor` lists them with a fix",
)
def test_router_is_protected_from_users_containers_and_peers(two_hosts: tuple[LabHost, LabHost]) -> None:
    host, other = two_hosts
    host.run("docker network create before")
    host.run("WEAVE_HTTP_CHANGES=root weave launch", timeout=120)
    other.run(f"weave launch-router --nickname '{_NICKNAME}' $HOST1", timeout=120)
    wait_for_connections(host, 1)
    _check_only_root_makes_changes(host)
    _check_containers_reach_no_mesh_port(host)
    _check_nickname_is_escaped(host)

    # The socket's usual path is restored at boot even without plugin and proxy.
    host.run("weave stop-plugin && rm /run/weave/router.sock")
    host.run("systemd-tmpfiles --create /etc/tmpfiles.d/weave.conf")
    assert host.run(f"{_CURL} {_SOCKET}/status") == "200"


def _check_only_root_makes_changes(host: LabHost) -> None:
    assert host.run(f"{_AS_NOBODY} {_CURL} {_TCP}/connect -d peer=$HOST9") == "403"
    assert not report(host)["Router"]["Targets"]
    host.run(f"docker run --rm --net=host busybox wget -qO- --post-data=peer=$HOST9 {_TCP}/connect")
    assert report(host)["Router"]["Targets"]
    assert host.run(f"{_CURL} {_TCP}/forget -d peer=$HOST9") == "200"
    # A refused client may not report the error, so doctor does.
    findings = json.loads(host.sh("weave doctor -o json").stdout)["data"]["findings"]
    assert any(finding["code"] == "access.refused" and "curl" in finding["seen"] for finding in findings)


def _check_containers_reach_no_mesh_port(host: LabHost) -> None:
    host.run("docker network create -o com.docker.network.bridge.name=lan0 named")
    host.run("docker network create --internal inner")
    server = host.run("python3 -m http.server 7070 >/dev/null 2>&1 & echo $!")
    try:
        for network in ("bridge", "before", "named", "inner"):
            _check_network_reaches_no_mesh_port(host, network)
    finally:
        host.run(f"kill {server}")


def _check_network_reaches_no_mesh_port(host: LabHost, network: str) -> None:
    host.run(f"docker run -d --init --name on-{network} --net {network} busybox sleep 1d")
    gateway = json.loads(host.run(f"docker network inspect {network}"))[0]["IPAM"]["Config"][0]["Gateway"]
    connect = f"</dev/null {enter(host, f'on-{network}')} nc -w 2"
    until(lambda: host.sh(f"{connect} {gateway} 7070").status == 0, 20, f"{network} reaches another port")
    attempts = " || ".join(f"{connect} {address} 6783" for address in (gateway, "$HOST1", "$HOST2"))
    until(lambda: host.sh(f"({attempts}) >/dev/null").status != 0, 30, f"{network} is blocked")


def _check_nickname_is_escaped(host: LabHost) -> None:
    shown = host.run("weave status peers; weave status connections; weave report; docker logs weave 2>&1")
    assert "a;id\\x1b]0;title\\x07" in shown
    assert "\x1b" not in shown and "\x07" not in shown
    line = "weave connectivity test "
    assert ";" not in host.sh(f"_WEAVE_COMPLETE=bash_complete COMP_LINE='{line}' COMP_POINT=24 weave").stdout


def test_plugin_and_proxy_register_with_the_read_only_router(launched_pair: tuple[LabHost, LabHost]) -> None:
    host1, host2 = launched_pair
    # Weave Scope and scripts look for both in the report.
    shown = host1.run("weave report -f '{{.Plugin.DriverName}} {{json .Proxy.Addresses}}'")
    assert shown == 'weave ["unix:///var/run/weave/weave.sock"]'
    # A container's own host name comes first, on all hosts.
    host1.run("eval $(weave env) && docker run -d --init --name c2 -h seetwo.weave.local busybox sleep 1d")
    address = host1.run("weave ps c2").split()[2].partition("/")[0]
    question = ("PTR", ip_address(address).reverse_pointer, "udp", 0)
    until(lambda: ask(host2, question) == [("NOERROR", ["seetwo.weave.local."])], 20, "the address resolves")
