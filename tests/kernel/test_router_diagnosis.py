"""What real routers report about a host with a wrong clock, and which of a peer's addresses they use."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.kernel.programs import eventually
from tests.kernel.routers import Router
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks.daemons import check_daemons
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.router_api.report.host_states import HostState, list_hosts
from weave_cli.router_api.report.reports import Report

pytestmark = pytest.mark.kernel


def read_report(router: Router) -> Report:
    report: Report = json.loads(router.ask("GET", "/report", headers={"Accept": "application/json"})[1])
    return report


def start_with_dns(router: Router, *peers: str, clock_ahead_s: int = 0) -> None:
    """Namespaces share the wall clock, so it is shifted inside the process."""
    directory = Path(f"{router.state}-clock{clock_ahead_s}")
    directory.mkdir(exist_ok=True)
    shift = f"import time\nreal = time.time\ntime.time = lambda: real() + {clock_ahead_s}\n"
    (directory / "sitecustomize.py").write_text(shift)
    number = router.host.number
    options = [f"--state-dir={router.state}", f"--nickname=host{number}", f"--name=7a:00:00:00:00:0{number}"]
    router.run(
        [sys.executable, "-m", "weave_cli.router", "--dns-listen-address=127.0.0.1:53", *options, *peers],
        {"PYTHONPATH": os.pathsep.join(filter(None, [str(directory), os.environ.get("PYTHONPATH")]))},
    )
    router.wait_until_ready()


def wait_for_reasons(router: Router, expected: dict[str, str]) -> Report:
    """The first report in which exactly these hosts are absent, for these reasons."""
    reports = []

    def find_reasons() -> dict[str, str]:
        reports.append(read_report(router))
        return {host.label: host.reason for host in list_hosts(reports[-1]) if not host.is_in_mesh}

    eventually(lambda: find_reasons() == expected, lambda: f"{find_reasons()}\n{router.log()}")
    return reports[-1]


def test_wrong_clock_is_named_on_every_host(router: Callable[..., Router]) -> None:
    one, two, wrong = routers = router(), router(), router()
    start_with_dns(one)
    assert one.ask("POST", "/ip/c")[0] == 200
    for other in (two, wrong):
        start_with_dns(other, one.host.address)
        assert other.ask("POST", "/ip/c", timeout_s=30)[0] == 200
    # Only a host that receives names compares clocks. The others have none to receive.
    assert one.ask("PUT", "/name/c/10.32.0.1?fqdn=c.weave.local")[0] == 204
    wrong.stop()
    two.host.cut_from(wrong.host)  # it learns the reason from the first host
    start_with_dns(wrong, one.host.address, clock_ahead_s=7200)

    reports = [
        wait_for_reasons(one, {"host3": "its clock is 2 h ahead of the other hosts'"}),
        wait_for_reasons(two, {"host3": "its clock is 2 h ahead of the other hosts'"}),
        wait_for_reasons(
            wrong,
            {
                "host1": "the clocks differ: this host's is 2 h ahead of that host's",
                "host2": "unknown while host1 is refused",
            },
        ),
    ]
    for report in reports:
        findings = list(check_daemons(Circumstances(settings=read_settings({}), report=report)))
        assert "daemons.unreachable-owner" in [finding.code for finding in findings]
        assert not [finding for finding in findings if "rmpeer" in finding.mend]
    for other in (one, two):
        status, text = other.ask("DELETE", "/peer/host3")
        assert status == 400 and "its addresses may be in use" in text

    wrong.stop()
    two.host.heal_from(wrong.host)
    start_with_dns(wrong, one.host.address)
    for each in routers:
        assert HostState.REFUSED not in [host.state for host in list_hosts(wait_for_reasons(each, {}))]


def test_named_address_replaces_a_discovered_one(router: Callable[..., Router]) -> None:
    one, two, three = router(), router(), router()
    one.host.run(f"ip link add private type veth peer name private netns {two.host.namespace}")
    for each in (one, two):
        each.host.run(f"ip addr add 10.206.0.{each.host.number}/24 dev private")
        each.host.run("ip link set private up")

    def wait_for_connection(ip: str) -> None:
        def is_connected() -> bool:
            connections = read_report(one)["Router"]["Connections"]
            return any(c["State"] == "established" and c["Address"].startswith(f"{ip}:") for c in connections)

        eventually(is_connected, one.log, timeout_s=60)

    two.start()
    one.start("10.206.0.2")
    three.start(one.host.address, two.host.address)
    wait_for_connection("10.206.0.2")

    two.stop()
    rule = "INPUT -i private -p tcp -j REJECT --reject-with tcp-reset"
    two.host.run(f"iptables -w -A {rule}")
    two.start(three.host.address)
    wait_for_connection(two.host.address)
    two.host.run(f"iptables -w -D {rule}")
    wait_for_connection("10.206.0.2")
