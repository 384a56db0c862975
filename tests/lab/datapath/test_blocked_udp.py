"""TCP connects two hosts, but no UDP passes between them."""

import time

import pytest

from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import report, write_password
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.mesh import check_absent_hosts, check_connections


def _is_cut_off(state):
    return [host.state for host in list_hosts(state)] == ["not responding"]


def _block(lab, hosts):
    for port in (6783, 6784):
        lab.block_udp(port)
    until(lambda: all(_is_cut_off(report(host)) for host in hosts), 45, "status shows the outage")


def _unblock(lab, hosts):
    lab.unblock()
    until(lambda: not any(_is_cut_off(report(host)) for host in hosts), 90, "the outage has ended")


def test_status_and_doctor_report_it_before_the_connection_times_out(lab, launched_pair):
    _block(lab, launched_pair)
    for host in launched_pair:
        result = host.sh("weave doctor")
        assert result.status != 0
        assert "open UDP ports 6783 and 6784" in result.stdout
    _unblock(lab, launched_pair)
    for host in launched_pair:
        until(lambda host=host: list_hosts(report(host))[0].path == "vxlan", 60, "VXLAN is back")


def test_blocked_relay_is_reported_only_by_the_hosts_that_need_it(lab, three_hosts):
    relay, near, far = three_hosts
    for host, peer in zip(three_hosts, ("", "--wait $HOST1", "--wait $HOST1"), strict=True):
        host.run(f"weave launch-router --no-discovery {peer}", timeout=120)
    near.run("weave expose")
    ping = f"ping -c1 -W2 {far.run('weave expose')}"
    until(lambda: near.run(ping), 30, "frames are relayed")

    def list_states(host):
        return [other.state for other in list_hosts(report(host))]

    lab.block_udp(6783)
    until(lambda: list_states(near) == ["not responding", "ok"], 45, "status shows the outage")
    assert near.sh(ping).status != 0
    assert "open UDP port 6783" in near.sh("weave doctor").stdout
    assert list_states(relay) == ["ok", "ok"]
    lab.unblock()
    until(lambda: list_states(near) == ["slow", "ok"] and near.run(ping), 45, "the outage has ended")


@pytest.mark.night
def test_no_new_attempt_to_connect_hides_it(lab, two_hosts):
    for host, peer in zip(two_hosts, ("", "--wait $HOST1"), strict=True):
        host.run(f"weave launch-router {write_password(host, 'corr3ct-h0rse')} {peer}", timeout=120)
    two_hosts[1].run("weave expose")
    two_hosts[0].run("weave expose")
    _block(lab, two_hosts)
    deadline = time.monotonic() + 130  # two connections time out

    def has_lasted():
        for host in two_hosts:
            state = report(host)
            findings = [
                *check_connections(state["Router"]),
                *check_absent_hosts(list_hosts(state)),
            ]
            if not _is_cut_off(state) or not any("open UDP" in str(finding.fix) for finding in findings):
                lapses.append((host.name, list_hosts(state), findings))
        return time.monotonic() > deadline

    lapses = []
    until(has_lasted, 200, "the hosts have tried again", every=0.5)
    assert not lapses, (len(lapses), lapses[0], lapses[-1])
    _unblock(lab, two_hosts)
