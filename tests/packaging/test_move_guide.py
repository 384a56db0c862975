"""The migration and rollback steps of docs/guides/compat.md. Our program stands in for Weave Net's script."""

from __future__ import annotations

import re
from pathlib import Path

from tests.lab.harness.hosts import Lab
from tests.lab.helpers.checks import wait_for_ping


def test_a_host_migrates_with_running_containers(lab: Lab) -> None:
    one, two = lab.hosts(2)
    page = (Path(__file__).parents[2] / "docs/guides/compat.md").read_text()
    page = page.replace("weave-net", "weave").replace("192.0.2.1", one.ip)
    _rename, move, check, back = re.findall(r"^```\n(.*?)^```", page, re.MULTILINE | re.DOTALL)
    one.run("weave launch")
    one.run("docker run -d --init --name client --net=weave $(weave dns-args) busybox sleep 1d")
    two.run("weave launch $HOST1")
    two.run("docker run -d --init --name web --net=weave busybox sleep 1d")
    two.run("docker run -d --init --name db -h db.weave.local busybox sleep 1d && weave attach db")
    for steps in (move + check, back):
        for line in steps.splitlines():
            two.run(line)
        wait_for_ping(one, "client", "web")
        wait_for_ping(one, "client", "db")
