"""Reads the state of the shortcut from a router."""

from __future__ import annotations

import json
import re
import subprocess
from typing import Any

from tests.kernel.harness.namespaces import Host
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router


def count_redirected(host: Host, *ports: str) -> int:
    """The fewest frames that the current filters of any of these ports have redirected."""
    outputs = (host.run(f"tc -s filter show dev {port} ingress") for port in ports)
    return min(sum(map(int, re.findall(r"Sent \d+ bytes (\d+) pkt", output))) for output in outputs)


def pings(namespace: str, address: str) -> bool:
    command = ["ip", "netns", "exec", namespace, "busybox", "ping", "-c1", "-W1", address]
    return subprocess.run(command, capture_output=True, check=False).returncode == 0


def wait_for_shortcut(router: Router, container: str, address: str, port: str = "vethwl1") -> None:
    eventually(
        lambda: pings(container, address) and count_redirected(router.host, port, "weave-vxlan"), router.log
    )


def read_report(router: Router) -> dict[str, Any]:
    return dict(json.loads(router.ask("GET", "/report", headers={"Accept": "application/json"})[1])["Router"])
