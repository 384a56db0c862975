"""A host is broken in ten ways, and no view says OK: terminals, `-o json`, the status page, the metrics."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Final

from tests.lab.doctor.diagnosis import diagnose
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import ping, until, wait_for_ping
from tests.lab.helpers.operations import start, wait_for_connections, write_password
from tests.lab.helpers.queries import ask_router, find_pid

#: docs/guides/monitoring.md states this delay.
_DELAY_S: Final = 30
#: The capability lets that user read an installation in any directory.
_AS_USER: Final = (
    "setpriv --reuid=1001 --regid=1001 --clear-groups --inh-caps=+dac_read_search"
    " --ambient-caps=+dac_read_search env HOME=/tmp"
)
_NO_PLUGIN: Final = "the plugin is configured, but is not running"
_JOURNAL: Final = "$(docker volume inspect -f '{{.Mountpoint}}' weavedb)/plugin/plugin.db"


def _on_terminal(host: LabHost, command: str) -> str:
    with host.terminal(command) as terminal:
        terminal.wait_for_end()
        return " ".join(terminal.seen.split())


def _read_views(host: LabHost) -> dict[str, tuple[bool, str]]:
    """Return for each view whether it says OK, and its text."""
    as_root = _on_terminal(host, "weave status")
    as_user = _on_terminal(host, f"{_AS_USER} weave status")
    verdict = json.loads(host.sh("weave status -o json").stdout)["data"]["verdict"]
    page = json.loads(host.sh("curl -s 127.0.0.1:6784/overview").stdout or "{}")
    metrics = host.sh("curl -s 127.0.0.1:6784/metrics").stdout
    return {
        "root": (as_root.startswith("OK"), as_root),
        "user": (as_user.startswith("OK"), as_user),
        "json": (verdict["healthy"], str(verdict)),
        "page": (page.get("isHealthy", False), str(page)),
        "metrics": ("\nweave_healthy 1\n" in metrics, ""),
    }


def _assert_all_ok(host: LabHost) -> dict[str, tuple[bool, str]]:
    _wait_until_ok(host)
    views = _read_views(host)
    assert all(is_ok for is_ok, _ in views.values()), views
    return views


def _wait_until_ok(host: LabHost) -> None:
    until(lambda: ask_router(host, "/overview")["isHealthy"], 90, "the page says OK")


def _assert_none_ok(host: LabHost, cause: str) -> dict[str, tuple[bool, str]]:
    """The views may name different causes, because a broken path passes through several states."""
    until(lambda: cause in str(ask_router(host, "/overview")), _DELAY_S, f"the page says: {cause}")
    views = _read_views(host)
    assert not any(is_ok for is_ok, _ in views.values()), views
    return views


def _can_start(host: LabHost, docker: str = "docker", network: str = "--net=mesh") -> bool:
    """A start that does not succeed waits for up to 15 s, so it is abandoned, and ends after the repair."""
    return host.sh(f"timeout -s KILL 2 {docker} run --rm {network} busybox true").status == 0


@contextmanager
def _broken(host: LabHost, damage: str, repair: str) -> Iterator[None]:
    host.run(damage)
    try:
        yield
    finally:
        host.run(repair, timeout=120)
    _wait_until_ok(host)


def _lack_a_quorum(host: LabHost, other: LabHost) -> None:
    host.run("weave launch --ipalloc-init consensus=2 --mesh-network-name mesh", timeout=240)
    views = _assert_all_ok(host)  # no address was needed yet
    assert "not checked: Docker" in views["user"][1] and "not checked" not in views["root"][1]
    request = "curl -m 1 -X POST --unix-socket /run/weave/router.sock http://localhost/ip/early"
    assert host.sh(request).status != 0
    _assert_none_ok(host, "awaiting consensus")
    other.run("weave launch --ipalloc-init consensus=2 --proxy=false $HOST1", timeout=240)
    _wait_until_ok(host)


def _break_daemons(host: LabHost) -> None:
    with _broken(host, "docker stop weaveplugin", "docker start weaveplugin"):
        views = _assert_none_ok(host, _NO_PLUGIN)
        assert views["root"][1].count(_NO_PLUGIN) == views["user"][1].count(_NO_PLUGIN) == 1
        assert not _can_start(host)

    pid = find_pid(host, "weaveplugin")
    with _broken(host, f"kill -STOP {pid}", f"kill -CONT {pid}"):
        _assert_none_ok(host, "the plugin does not respond")
        assert not _can_start(host)

    with _broken(host, "docker kill weaveproxy", "docker start weaveproxy"):
        _assert_none_ok(host, "the proxy is configured, but is not running")
        assert not _can_start(host, "docker -H unix:///run/weave/weave.sock", "")

    with _broken(host, "docker stop weave", "docker start weave"):
        views = _read_views(host)
        assert not any(is_ok for is_ok, _ in views.values()), views
        assert not _can_start(host)


def _break_paths(lab: Lab, host: LabHost, other: LabHost, can_reach: Callable[[], bool]) -> None:
    index = host.run("docker exec client cat /sys/class/net/ethwe0/iflink")
    device = host.run(f"ip -o link | grep '^{index}:'").split()[1].partition("@")[0]
    with _broken(host, f"ip link set {device} nomaster", f"ip link set {device} master weave"):
        _assert_none_ok(host, "out of a weave bridge")
        assert not can_reach()

    for port in (6783, 6784):
        lab.block_udp(port, other)
    _assert_none_ok(host, "UDP 6783 and 6784 are blocked")
    assert not can_reach()
    lab.unblock()
    _wait_until_ok(host)

    # This comes last, because TCP stays backed off for a while, which would delay the next diagnosis.
    lab.cut(other)
    _assert_none_ok(host, "not responding")
    assert not can_reach()
    lab.heal(other)


def _fail_at_boot(host: LabHost) -> None:
    """The plugin cannot open its journal, and neither the router nor /run remembers that it ever ran."""
    damage = f"docker kill weaveplugin && mv {_JOURNAL} {_JOURNAL}.good && mkdir {_JOURNAL}"
    boot = "rm /run/weave/router/plugin-*.alive && docker restart weave && docker start weaveplugin"
    repair = f"docker stop weaveplugin && rmdir {_JOURNAL} && mv {_JOURNAL}.good {_JOURNAL}"
    with _broken(host, f"{damage} && {boot}", f"{repair} && docker start weaveplugin"):
        _assert_none_ok(host, _NO_PLUGIN)
        assert not _can_start(host)


def test_no_view_says_ok_while_a_host_is_broken(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    host, other = two_hosts
    _lack_a_quorum(host, other)
    server = start(other, "server", "--init --net=weave")
    start(host, "client", "--init --net=mesh")
    wait_for_ping(host, "client", server)
    assert [network["name"] for network in ask_router(host, "/overview")["networks"]] == ["mesh"]

    _break_paths(lab, host, other, lambda: ping(host, "client", server, timeout=1))
    _wait_until_ok(host)
    _break_daemons(host)
    _fail_at_boot(host)

    host.run("docker run --rm --net=mesh busybox true && weave stop-plugin && weave stop-proxy")
    views = _assert_all_ok(host)  # it runs only the router, on purpose
    assert "whether the plugin, which is not running, is turned off on purpose" in views["page"][1]
    host.run("weave launch-plugin", timeout=120)  # without it, Docker would delay the cleanup

    other.run(f"weave relaunch --force {write_password(other, 'a password that only one host has')}")
    _assert_none_ok(host, "refused")
    assert not ping(host, "client", server, timeout=1)


def test_a_host_that_is_connected_over_ipv6_only_counts_once(
    lab: Lab, two_hosts: tuple[LabHost, LabHost]
) -> None:
    host, other = two_hosts
    for each in two_hosts:
        lab.set_families(each, 4, 6)
    rule = "INPUT -p tcp --dport 6783 -j REJECT"
    other.run(f"iptables -I {rule}")
    try:
        host.run("weave launch-router $HOST2", timeout=240)
        other.run("weave launch-router [$HOST1_IPV6]:6783", timeout=240)
        wait_for_connections(host, 1)
        # While the hosts agree on the lower MTU of IPv6, the other host needs attention and comes first.
        until(
            lambda: [row["label"] for row in ask_router(host, "/overview")["hosts"]] == ["host1", "host2"],
            30,
            "the page lists each host once",
        )
        assert f"-> {other.ip}:6783" in host.run("weave status connections"), "the target is still listed"
        assert {row["verdict"] for row in diagnose(host) if row["code"] == "connections.state"} == {"note"}
    finally:
        other.run(f"iptables -D {rule}")
