"""Access control: only root on the router's host may change its state."""

from __future__ import annotations

import json
from functools import partial
from ipaddress import ip_address
from typing import Final

from tests.lab.checks import until
from tests.lab.dns_client import ask
from tests.lab.hosts import LabHost
from tests.lab.matrix import on_engines
from tests.lab.operations import report, wait_for_connections

_TCP: Final = "http://127.0.0.1:6784"
_SOCKET: Final = "--unix-socket /run/weave/router.sock http://localhost"
_STATUS: Final = "-s -o /dev/null -w '%{http_code}'"


def test_only_root_changes_the_router(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("weave launch", timeout=120)
    host2.run("weave launch $HOST1", timeout=120)
    wait_for_connections(host1, 1)
    for host in two_hosts:
        nobody = f"setpriv --reuid=65534 --regid=65534 --clear-groups curl {_STATUS}"
        assert host.run(f"{nobody} {_TCP}/status") == "200"
        for call in (
            "-X POST {}/connect -d peer=203.0.113.9",
            "-X DELETE {}/peer",
            "-X POST {}/expose/10.32.0.9/12",
        ):
            assert host.run(f"{nobody} {call.format(_TCP)}") == "403"
            assert host.sh(f"{nobody} {call.format(_SOCKET)}").status != 0
        web_page = f"curl {_STATUS} -H 'Origin: http://evil.example' {_TCP}/report?format=x"
        assert host.run(web_page) == "403"
        container = (
            f"docker run --rm --net=host busybox wget -q -O- --post-data=peer=203.0.113.9 {_TCP}/connect"
        )
        assert "403" in host.sh(container).stderr
        assert "203.0.113.9" not in (report(host)["Router"]["Targets"] or ())
        # The refused clients may not report the error, so doctor does.
        findings = json.loads(host.sh("weave doctor -o json").stdout)["data"]["findings"]
        assert any(finding["code"] == "access.refused" and "curl" in finding["seen"] for finding in findings)
    # Root can make changes through the socket, and so can commands, plugin and proxy.
    assert host1.run(f"curl {_STATUS} {_SOCKET}/connect -d peer=203.0.113.9") == "200"
    assert "203.0.113.9" in (report(host1)["Router"]["Targets"] or ())
    host1.run("weave forget 203.0.113.9")
    assert "203.0.113.9" not in (report(host1)["Router"]["Targets"] or ())
    host1.run("weave expose && docker run --rm --net weave busybox true")
    host1.run("eval $(weave env) && docker run --rm busybox ip addr show ethwe")
    # The router parses untrusted input, so it has no access to Docker or the plugin's database.
    seen = host1.run(
        "cd /proc/$(docker inspect -f '{{.State.Pid}}' weave)/root"
        " && find run weavedb -type s -o -name '*.db'"
    )
    assert set(seen.split()) == {"run/weave/router/router.sock", "weavedb/router.sock", "weavedb/weave.db"}
    # Weave Scope and scripts look for both in the report.
    template = "{{.Plugin.DriverName}} {{json .Proxy.Addresses}}"
    shown = 'weave ["unix:///var/run/weave/weave.sock"]'
    until(
        lambda: host1.run(f"weave report -f '{template}'") == shown, 20, "plugin and proxy are in the report"
    )
    # A container's own host name comes first, on all hosts.
    host1.run("eval $(weave env) && docker run -d --init --name c2 -h seetwo.weave.local busybox sleep 1d")
    address = host1.run("weave ps c2").split()[2].partition("/")[0]
    question = ("PTR", ip_address(address).reverse_pointer, "udp", 0)
    until(
        lambda: ask(host2, question) == [("NOERROR", ["seetwo.weave.local."])],
        20,
        "c2's address resolves to seetwo",
    )


def test_root_can_enable_changes_over_tcp(host: LabHost) -> None:
    host.run("WEAVE_HTTP_CHANGES=root weave launch", timeout=120)
    assert host.run(f"curl {_STATUS} -X POST {_TCP}/forget") == "200"
    nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups"
    assert host.run(f"{nobody} curl {_STATUS} -X POST {_TCP}/forget") == "403"
    # The socket's usual path is restored at boot even without plugin and proxy.
    host.run(
        "weave stop-plugin; rm /run/weave/router.sock; systemd-tmpfiles --create /etc/tmpfiles.d/weave.conf"
    )
    assert host.run(f"curl {_STATUS} {_SOCKET}/status") == "200"


def test_doctor_warns_about_publicly_open_ports(host: LabHost) -> None:
    host.run("WEAVE_HTTP_ADDR=0.0.0.0:6784 WEAVE_NO_PLUGIN=1 weave launch --proxy=false", timeout=120)
    host.run("weave launch-proxy -H tcp://0.0.0.0:12376", timeout=120)
    data = json.loads(host.sh("WEAVE_HTTP_ADDR=0.0.0.0:6784 weave doctor -o json").stdout)["data"]
    verdicts = {finding["code"]: finding["verdict"] for finding in data["findings"]}
    assert (verdicts["access.http-api"], verdicts["access.proxy"]) == ("warning", "warning")


def test_unfinished_requests_do_not_block_the_api(launched_host: LabHost) -> None:
    host = launched_host
    hold = (
        "import socket, time;"
        " held = [socket.create_connection(('127.0.0.1', 6784)) for _ in range(900)];"
        " [one.send(b'GET /status HTTP/1.1\\r\\n') for one in held]; time.sleep(60)"
    )
    nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups"
    holder = host.run(f'{nobody} python3 -c "{hold}" >/dev/null & sleep 3; echo $!')
    assert host.run(f"curl -m 5 {_STATUS} {_TCP}/status") == "200"
    host.run("weave expose")
    deep = "{{range $.Router.Peers}}" * 3 + "x" + "{{end}}" * 3
    assert host.run(f"curl -m 5 {_STATUS} -G --data-urlencode 'format={deep}' {_TCP}/report") == "200"
    host.run(f"kill {holder} && weave hide")


@on_engines("28.5", night=("20.10",))
def test_containers_reach_no_port_of_the_mesh(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("docker network create before; (timeout 180 python3 -m http.server 7070 >/dev/null 2>&1 &)")
    for host in two_hosts:
        host.run("WEAVE_NO_PLUGIN=1 weave launch --proxy=false", timeout=120)
    host1.run("docker network create -o com.docker.network.bridge.name=lan0 named")
    host1.run("docker network create --internal inner")
    for network in ("bridge", "before", "named", "inner"):
        gateway = host1.run(
            f"docker network inspect -f '{{{{(index .IPAM.Config 0).Gateway}}}}' {network} | cut -d/ -f1"
        )
        connect = f"docker run --rm --net {network} busybox nc -w 2"
        if network == "before":
            host1.run(f"{connect} {gateway} 7070 </dev/null")
        for address in (gateway, "$HOST1", "$HOST2"):
            shut = partial(_fails, host1, f"{connect} {address} 6783 </dev/null")
            until(shut, 20, f"{network} is blocked")
    # The hosts themselves reach each other.
    wait_for_connections(host1, 0)
    host2.run("weave connect $HOST1")
    wait_for_connections(host1, 1)


def _fails(host: LabHost, command: str) -> bool:
    return host.sh(command).status != 0


def test_other_hosts_get_no_answers_from_weave_dns(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host1.run("WEAVE_NO_PLUGIN=1 weave launch --proxy=false", timeout=120)
    server = host1.run("weave dns-args").split()[0].removeprefix("--dns=")
    host2.run(f"ip route add {server}/32 via $HOST1 || ip route replace {server}/32 via $HOST1")
    host2.run(f"ip address del {server}/16 dev docker0")
    query = f"busybox nslookup -type=a host1.weave.local {server}"
    try:
        until(lambda: "timed out" in host2.sh(query).stdout, 40, "the other host's query times out")
        assert "timed out" not in host1.sh(query).stdout
        assert "timed out" not in host1.sh(f"docker run --rm busybox {query.removeprefix('busybox ')}").stdout
    finally:
        host2.run(f"ip route del {server}/32 via $HOST1; ip address add {server}/16 dev docker0")
