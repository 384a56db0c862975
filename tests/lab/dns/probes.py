"""What doctor says about names, and whether queries survive a relaunch."""

from __future__ import annotations

import json
import socket
from concurrent.futures import ThreadPoolExecutor, wait

import dns.message

from tests.kernel.harness.namespaces import call_in
from tests.lab.harness.hosts import LabHost

_QUERY_INTERVAL_S = 0.5


def list_findings(host: LabHost, prefix: str) -> list[dict[str, str]]:
    findings = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    return [finding for finding in findings if finding["code"].startswith(prefix)]


def assert_relaunch_loses_no_query(host: LabHost, server: str, name: str, *, pid: int = 1) -> None:
    """Send queries from a process's namespace while the router is replaced, and repeat none of them."""
    query = dns.message.make_query(name, "A").to_wire()
    sock = call_in(str(host.outside(f"/proc/{pid}/ns/net")), lambda: socket.socket(type=socket.SOCK_DGRAM))
    with sock, ThreadPoolExecutor() as executor:
        sock.settimeout(60)
        sock.connect((server, 53))
        relaunch = executor.submit(host.run, "weave relaunch --recreate router", timeout=180)
        while not wait([relaunch], _QUERY_INTERVAL_S).done:
            sock.send(query)
            response = dns.message.from_wire(sock.recv(512))
            assert response.answer, response
        relaunch.result()
