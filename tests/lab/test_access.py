"""Who may change a router: root of its host, and nobody else who reaches its port."""

from __future__ import annotations

import json
from functools import partial
from ipaddress import ip_address
from typing import Final

from tests.lab.asking import meets, report
from tests.lab.checks import until
from tests.lab.dns_client import ask
from tests.lab.hosts import LabHost
from tests.lab.matrix import on_engines

_TCP: Final = "http://127.0.0.1:6784"
_SOCKET: Final = "--unix-socket /run/weave/router.sock http://localhost"
_STATUS: Final = "-s -o /dev/null -w '%{http_code}'"


def test_only_root_changes_the_router(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    one.run("weave launch", timeout=120)
    two.run("weave launch $HOST1", timeout=120)
    meets(one, 1)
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
        # These programs may say nothing of it, so the operator is told.
        told = json.loads(host.sh("weave doctor -o json").stdout)["data"]["findings"]
        assert any(one["code"] == "access.refused" and "curl" in one["seen"] for one in told)
    # By its socket, root changes it as ever; so do commands, and what plugin and proxy do for containers.
    assert one.run(f"curl {_STATUS} {_SOCKET}/connect -d peer=203.0.113.9") == "200"
    assert "203.0.113.9" in (report(one)["Router"]["Targets"] or ())
    one.run("weave forget 203.0.113.9")
    assert "203.0.113.9" not in (report(one)["Router"]["Targets"] or ())
    one.run("weave expose && docker run --rm --net weave busybox true")
    one.run("eval $(weave env) && docker run --rm busybox ip addr show ethwe")
    # The router, which parses what other hosts send, has no way to Docker or to the plugin's database.
    seen = one.run(
        "cd /proc/$(docker inspect -f '{{.State.Pid}}' weave)/root"
        " && find run weavedb -type s -o -name '*.db'"
    )
    assert set(seen.split()) == {"run/weave/router/router.sock", "weavedb/router.sock", "weavedb/weave.db"}
    # Weave Scope and scripts look for both in the report.
    template = "{{.Plugin.DriverName}} {{json .Proxy.Addresses}}"
    shown = 'weave ["unix:///var/run/weave/weave.sock"]'
    until(lambda: one.run(f"weave report -f '{template}'") == shown, 20, "plugin and proxy are in the report")
    # A container's own host name comes first, on all hosts.
    one.run("eval $(weave env) && docker run -d --init --name c2 -h seetwo.weave.local busybox sleep 1d")
    address = one.run("weave ps c2").split()[2].partition("/")[0]
    question = ("PTR", ip_address(address).reverse_pointer, "udp", 0)
    until(lambda: ask(two, question) == [("NOERROR", ["seetwo.weave.local."])], 20, "c2 is called seetwo")


def test_root_may_ask_for_the_old_way(host: LabHost) -> None:
    host.run("WEAVE_HTTP_CHANGES=root weave launch", timeout=120)
    assert host.run(f"curl {_STATUS} -X POST {_TCP}/forget") == "200"
    nobody = "setpriv --reuid=65534 --regid=65534 --clear-groups"
    assert host.run(f"{nobody} curl {_STATUS} -X POST {_TCP}/forget") == "403"
    # A host without plugin and proxy has the socket's usual name after a boot, too.
    host.run(
        "weave stop-plugin; rm /run/weave/router.sock; systemd-tmpfiles --create /etc/tmpfiles.d/weave.conf"
    )
    assert host.run(f"curl {_STATUS} {_SOCKET}/status") == "200"


def test_doctor_warns_of_what_is_open_for_everybody(host: LabHost) -> None:
    host.run("WEAVE_HTTP_ADDR=0.0.0.0:6784 WEAVE_NO_PLUGIN=1 weave launch --proxy=false", timeout=120)
    host.run("weave launch-proxy -H tcp://0.0.0.0:12376", timeout=120)
    told = json.loads(host.sh("WEAVE_HTTP_ADDR=0.0.0.0:6784 weave doctor -o json").stdout)["data"]
    found = {one["code"]: one["verdict"] for one in told["findings"]}
    assert (found["access.http-api"], found["access.proxy"]) == ("warning", "warning")


def test_requests_that_are_never_finished_stop_nobody(host: LabHost) -> None:
    host.run("weave launch", timeout=120)
    hold = (
        "import socket, time;"
        " held = [socket.create_connection(('127.0.0.1', 6784)) for _ in range(900)];"
        " [one.send(b'GET /status HTTP/1.1\\r\\n') for one in held]; time.sleep(60)"
    )
    host.run(f'setpriv --reuid=65534 --regid=65534 --clear-groups python3 -c "{hold}" >/held & sleep 3')
    assert host.run(f"curl -m 5 {_STATUS} {_TCP}/status") == "200"
    host.run("weave expose")
    deep = "{{range $.Router.Peers}}" * 3 + "x" + "{{end}}" * 3
    assert host.run(f"curl -m 5 {_STATUS} -G --data-urlencode 'format={deep}' {_TCP}/report") == "200"


@on_engines("28.5", night=("20.10",))
def test_containers_reach_no_port_of_the_mesh(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    one.run("docker network create before; (timeout 180 python3 -m http.server 7070 >/dev/null 2>&1 &)")
    for host in two_hosts:
        host.run("WEAVE_NO_PLUGIN=1 weave launch --proxy=false", timeout=120)
    one.run("docker network create -o com.docker.network.bridge.name=lan0 named")
    one.run("docker network create --internal inner")
    for network in ("bridge", "before", "named", "inner"):
        gateway = one.run(
            f"docker network inspect -f '{{{{(index .IPAM.Config 0).Gateway}}}}' {network} | cut -d/ -f1"
        )
        connect = f"docker run --rm --net {network} busybox nc -w 2"
        if network == "before":
            one.run(f"{connect} {gateway} 7070 </dev/null")
        for address in (gateway, "$HOST1", "$HOST2"):
            shut = partial(_fails, one, f"{connect} {address} 6783 </dev/null")
            until(shut, 20, f"{network} is shut out")
    # The hosts themselves reach each other.
    meets(one, 0)
    two.run("weave connect $HOST1")
    meets(one, 1)


def _fails(host: LabHost, command: str) -> bool:
    return host.sh(command).status != 0


def test_other_hosts_get_no_answers_from_weave_dns(two_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = two_hosts
    one.run("WEAVE_NO_PLUGIN=1 weave launch --proxy=false", timeout=120)
    server = one.run("weave dns-args").split()[0].removeprefix("--dns=")
    two.run(f"ip route add {server}/32 via $HOST1 || ip route replace {server}/32 via $HOST1")
    two.run(f"ip address del {server}/16 dev docker0")
    query = f"busybox nslookup -type=a host1.weave.local {server}"
    try:
        until(lambda: "timed out" in two.sh(query).stdout, 40, "a stranger gets no answer")
        assert "timed out" not in one.sh(query).stdout
        assert "timed out" not in one.sh(f"docker run --rm busybox {query.removeprefix('busybox ')}").stdout
    finally:
        two.run(f"ip route del {server}/32 via $HOST1; ip address add {server}/16 dev docker0")
