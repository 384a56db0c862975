"""`weave doctor` and `weave connectivity test` on a healthy, a broken and a repaired network."""

import json
from contextlib import contextmanager

import pytest

from tests.advice import decided
from tests.lab.doctor.diagnosis import LIMIT_S, diagnose
from tests.lab.helpers.checks import until
from weave_cli.base.constants import TEST_LABEL

_WARNED, _FAILED = 10, 11
_LIST_TEST_CONTAINERS = f"docker ps -aq --filter label={TEST_LABEL}"


def list_failures(host):
    """The fix for each of doctor's failures, by code."""
    return {row["code"]: row["mend"] for row in diagnose(host) if row["verdict"] == "failure"}


def probe(host, *, fails=False):
    result = host.sh("weave connectivity test --hosts -o json", timeout=LIMIT_S)
    targets = json.loads(result.stdout)["data"]["targets"]
    # An encrypted mesh is slow if the kernel has no WireGuard.
    is_slow = any(row["notice"] for row in targets)
    assert result.status == (_FAILED if fails else _WARNED if is_slow else 0), result
    return targets


def list_lossy_legs(host):
    """Hosts (empty: this one), each with the leg on which packets get lost."""
    return [(row["host"], row["loss"]["leg"]) for row in probe(host, fails=True) if row["loss"]]


@contextmanager
def dropping(host, rule, program="iptables"):
    """Drop packets, also bridged ones, ahead of weave's rules, in a table that the router does not manage."""
    host.set_bridge_filter(True)
    host.run(f"{program} -t mangle -I {rule} -j DROP")
    try:
        yield
    finally:
        host.run(f"{program} -t mangle -D {rule} -j DROP")
        host.set_bridge_filter(host.engine.filters_bridges)


def test_failures_are_detected_and_the_suggested_fixes_work(joined_pair):
    host1, host2 = joined_pair
    check_healthy_output(host1)

    with dropping(host2, "FORWARD -i weave -o weave"):
        assert list_lossy_legs(host1) == [("host2", "peer-bridge")]

    # Docker's own DNS server asks weaveDNS for the name of a container on this host, too.
    with dropping(host1, "INPUT -p udp --dport 53"):
        assert list_lossy_legs(host1) == [("", "dns"), ("host2", "dns")]

    check_blocked_port(host1)

    host1.run("docker kill weaveplugin")
    (loss,) = (row["loss"] for row in probe(host1, fails=True) if row["loss"])
    assert loss["leg"] == "plugin"
    host1.run(loss["mend"], timeout=LIMIT_S)

    targets = [(row["host"], row["network"], len(row["probes"])) for row in probe(host1)]
    assert targets == [("", "", 6), ("host2", "", 6), ("host2", "shop", 5)]


def test_connectivity_with_a_wildcard_dns_listener_and_a_missing_host_that_dials_in(two_hosts):
    server, home = two_hosts
    server.run("weave launch --no-discovery --dns-listen-address 0.0.0.0:53", timeout=LIMIT_S)
    home.run("weave launch-router --wait $HOST1 && weave expose && weave stop-router", timeout=LIMIT_S)
    until(lambda: "Missing hosts" in server.run("weave status topology"), 30, "host2 is missing")
    result = server.sh("weave connectivity test --hosts", timeout=LIMIT_S)
    assert result.status == 0 and "are not tested: host2" in result.stderr, result
    result = server.sh("weave connectivity test --hosts host2", timeout=LIMIT_S)
    assert result.status == _FAILED and "no connection to host2" in result.stdout, result


def check_healthy_output(host):
    assert list_failures(host) == {}
    for command, is_listed in (("doctor", False), ("doctor --verbose", True), ("doctor | cat", True)):
        with host.terminal(f"weave {command}") as terminal:
            terminal.wait_for_end(within_s=LIMIT_S)
            assert ("veth is supported" in terminal.seen) == is_listed
    blind = host.sh("DOCKER_HOST=unix:///run/nowhere.sock weave doctor").stdout
    assert blind.count("FAILURE") == 1 and "kill" not in blind, blind


def check_blocked_port(host):
    before = set(host.run("iptables -S INPUT").splitlines())
    host.run("iptables -I INPUT -p udp --dport 6784 -j DROP")
    try:
        host.run(list_failures(host)["firewall.ports"])
        assert list_failures(host) == {}
    finally:
        for rule in set(host.run("iptables -S INPUT").splitlines()) - before:
            host.run(f"iptables -D {rule.removeprefix('-A ')}")


@pytest.mark.night
def test_lost_replies_on_a_created_network_are_detected(two_hosts):
    host1, host2 = two_hosts
    host1.run("weave launch --ipv6")
    host2.run("weave launch --ipv6 --wait $HOST1")
    host1.run("weave network create --ipv6 --internal shop")
    assert [row["host"] for row in probe(host1) if row["network"] == "shop"] == ["host2", "host2"]

    rule = "FORWARD -i weavebr-+ -m physdev --physdev-in vethwl+"
    with (
        dropping(host1, f"{rule} -p icmp --icmp-type echo-reply"),
        dropping(host1, f"{rule} -p icmpv6 --icmpv6-type echo-reply", "ip6tables"),
    ):
        failed = [row for row in probe(host1, fails=True) if row["loss"]]
    assert [(row["network"], row["probes"][0]["detail"]) for row in failed] == [
        ("shop", "20 of 20 pings lost")
    ] * 2


def signal_connectivity_test(host, signal):
    """Start the test, and send the signal once it has a container of its own. Returns its process ID."""
    earlier = host.run(_LIST_TEST_CONTAINERS)
    # A shell's background jobs ignore SIGINT.
    pid = host.run("env --default-signal=INT weave connectivity test >/dev/null 2>&1 & echo $!")
    host.run(
        f"until {_LIST_TEST_CONTAINERS} -f status=running | grep -qvxF '{earlier}'; do sleep 0.05; done;"
        f" kill -{signal} {pid}"
    )
    return pid


def list_leftover_fixes(host):
    return [decided(row["mend"]) for row in diagnose(host) if row["code"] == "leftovers.test"]


@pytest.mark.night
def test_containers_of_an_interrupted_connectivity_test_are_removed(launched_host):
    host = launched_host
    pid = signal_connectivity_test(host, "STOP")
    try:
        assert not list_leftover_fixes(host), "the test still runs"
    finally:
        host.run(f"kill -KILL {pid}")
    for fix in until(lambda: list_leftover_fixes(host), 60, "doctor reports the containers"):
        host.run(fix)
    assert not host.run(_LIST_TEST_CONTAINERS)

    # The next test removes both the containers of a killed one and its own.
    signal_connectivity_test(host, "KILL")
    pid = signal_connectivity_test(host, "INT")
    until(lambda: host.sh(f"test -e /proc/{pid}/exe").status, 60, "the command has exited")
    assert not host.run(_LIST_TEST_CONTAINERS)
