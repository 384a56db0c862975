"""What real routers report about a host with a wrong clock, and which of a peer's addresses they use."""

from __future__ import annotations

import os
import sys
from collections.abc import Callable
from pathlib import Path

import pytest

from tests.kernel.harness.diagnosis import read, wait_for_link
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.diagnosis.allocation import check_allocator
from weave_cli.diagnosis.host_states import HostCondition, list_hosts
from weave_cli.router_api.report.reports import Report

pytestmark = pytest.mark.kernel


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
        reports.append(read(router))
        return {host.label: host.reason for host in list_hosts(reports[-1]) if not host.is_in_mesh}

    eventually(lambda: find_reasons() == expected, lambda: f"{find_reasons()}\n{router.log()}")
    return reports[-1]


def test_wrong_clock_is_reported_on_every_host(router: Callable[..., Router]) -> None:
    host1, host2, wrong = routers = router(), router(), router()
    start_with_dns(host1)
    assert host1.ask("POST", "/ip/c")[0] == 200
    for other in (host2, wrong):
        start_with_dns(other, host1.host.address)
        assert other.ask("POST", "/ip/c", timeout_s=30)[0] == 200
    # Only a host that receives DNS entries compares clocks, and only the first host has any to send.
    assert host1.ask("PUT", "/name/c/10.32.0.1?fqdn=c.weave.local")[0] == 204
    wrong.stop()
    host2.host.cut_from(wrong.host)  # it learns the reason from the first host
    start_with_dns(wrong, host1.host.address, clock_ahead_s=7200)

    reports = [
        wait_for_reasons(host1, {"host3": "its clock is 2 h ahead of the other hosts'"}),
        wait_for_reasons(host2, {"host3": "its clock is 2 h ahead of the other hosts'"}),
        wait_for_reasons(
            wrong,
            {
                "host1": "the clocks differ: this host's is 2 h ahead of that host's",
                "host2": "unknown while host1 is refused",
            },
        ),
    ]
    for report in reports:
        findings = list(check_allocator(report, list_hosts(report)))
        assert "daemons.unreachable-owner" in [finding.code for finding in findings]
        assert not [finding for finding in findings if "rmpeer" in str(finding.fix)]
    for other in (host1, host2):
        status, text = other.ask("DELETE", "/peer/host3")
        assert status == 400 and "may be in use: a router runs" in text

    wrong.stop()
    host2.host.heal_from(wrong.host)
    start_with_dns(wrong, host1.host.address)
    for host in routers:
        assert HostCondition.REFUSED not in [host.state for host in list_hosts(wait_for_reasons(host, {}))]


def test_lost_host_is_removed_by_the_nickname_that_status_shows(router: Callable[..., Router]) -> None:
    """The second host sends no allocator state, like one that stops right after it was granted a range."""
    host1, host2 = router(), router()
    start_with_dns(host1, "--ipalloc-init=seed=7a:00:00:00:00:01,7a:00:00:00:00:02")
    start_with_dns(host2, "--ipalloc-range=", host1.host.address)
    wait_for_reasons(host1, {})
    host2.stop()
    eventually(
        lambda: [host.label for host in list_hosts(read(host1)) if not host.is_in_mesh] == ["host2"],
        host1.log,
    )
    assert host1.ask("DELETE", "/peer/host2") == (200, "524288 IPs taken over from host2\n")


def test_named_address_replaces_a_discovered_one(router: Callable[..., Router]) -> None:
    host1, host2, host3 = router(), router(), router()
    host1.host.run(f"ip link add private type veth peer name private netns {host2.host.namespace}")
    for host in (host1, host2):
        host.host.run(f"ip addr add 10.206.0.{host.host.number}/24 dev private")
        host.host.run("ip link set private up")

    host2.start()
    host1.start("10.206.0.2")
    host3.start(host1.host.address, host2.host.address)
    wait_for_link(host1, "10.206.0.2")

    host2.stop()
    rule = "INPUT -i private -p tcp -j REJECT --reject-with tcp-reset"
    host2.host.run(f"iptables -w -A {rule}")
    host2.start(host3.host.address)
    wait_for_link(host1, host2.host.address)
    host2.host.run(f"iptables -w -D {rule}")
    wait_for_link(host1, "10.206.0.2")
