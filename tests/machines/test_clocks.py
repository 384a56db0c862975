"""A home host behind NAT has a wrong clock or is suspended, and returns to WireGuard with a rented host.

Time namespaces do not cover the system time, which WireGuard's handshakes contain, so each host is a machine.
"""

from __future__ import annotations

import json

import pytest

from tests.lab.helpers.checks import until
from tests.machines.checks import SETTLE_S, run_on_all, wait_for_ping
from tests.machines.machine import WITHOUT_DOCKER, booted
from tests.machines.matrix import TYPICAL
from tests.machines.suspend import suspended_for_an_hour

pytestmark = [pytest.mark.night, pytest.mark.timeout(1800)]

_DAY_S = 86400
#: Hosts stay connected with this difference, and it outlasts the test.
_HARMLESS_SKEW_S = 780
#: The home host is a namespace, and its machine is the NAT gateway.
_ADD_NAT = """set -e
ip netns add host
ip link add inside up type veth peer name eth0 netns host
ip address add 10.8.0.1/24 dev inside
ip -n host address add 10.8.0.2/24 dev eth0
ip -n host link set lo up
ip -n host link set eth0 up
ip -n host route add default via 10.8.0.1
sysctl net.ipv4.ip_forward=1
iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE --random
"""
_START_ROUTER = """set -e
mkdir /run/host
install -m 600 <(echo corr3ct-h0rse) /run/host/password
systemd-run --unit=router --working-directory=/run/host ip netns exec host \
    $(command -v python) -m weave_cli.router --state-dir=. --password-file=password \
    --dns-listen-address=127.0.0.1:53 {peer}
"""
#: Routers compare their clocks only when they exchange names.
_ADD_CONTAINER = """set -e
ip netns add container
ip -n host link add port mtu 1390 master weave up type veth peer name eth0 mtu 1390 netns container
ip -n container address add 10.32.0.{number}/12 dev eth0
ip -n container link set eth0 up
ip netns exec host curl -fsS -X PUT 127.0.0.1:6784/name/c{number}/10.32.0.{number} -d fqdn=c.weave.local
"""
#: The kernel forgets the translations of a device that goes down.
_RESTART_NAT = "ip link set eth0 down; ip link set eth0 up"
#: Saves waiting three minutes for the session to expire.
_END_SESSION = """ip netns exec host bash -ec '
key=$(wg show weave-wg private-key)
wg set weave-wg private-key <(wg genkey)
wg set weave-wg private-key <(echo "$key")
'"""
_BLOCK_WIREGUARD = "FORWARD -p udp --dport 6784 -j DROP"


@pytest.fixture(scope="module")
def machines(module_lab):
    with booted(module_lab, TYPICAL, TYPICAL, boot_options=WITHOUT_DOCKER) as (rented, home):
        run_on_all((rented, home), "ufw disable")
        home.clock_offset_s = -_DAY_S
        rented.run("ip netns attach host 1")
        home.run(_ADD_NAT)
        rented.run(_START_ROUTER.format(peer=""))
        home.run(_START_ROUTER.format(peer=rented.ip))
        for machine in (rented, home):
            until(lambda machine=machine: _report(machine).get("Ready"), SETTLE_S, "it is ready", every=3)
            machine.run(_ADD_CONTAINER.format(number=machine.number))
        yield rented, home


def _report(machine):
    command = "ip netns exec host curl -fsS -H 'Accept: application/json' 127.0.0.1:6784/report"
    return json.loads(machine.sh(command).stdout or "{}")


def _list_overlays(machine):
    connections = _report(machine)["Router"]["Connections"]
    return [(each["Attrs"] or {}).get("name") for each in connections if each["State"] == "established"]


def _wait_for_overlay(machines, overlay):
    def is_used():
        assert [_list_overlays(machine) for machine in machines] == [[overlay], [overlay]]
        return True

    until(is_used, SETTLE_S, f"both hosts use {overlay}", every=5)
    wait_for_ping(machines[0], "ip netns exec container ping -c 1 -W 2 -s 1362 10.32.0.2")


def _set_clock(machine, offset_s):
    machine.clock_offset_s = offset_s
    machine.run("true")


def test_a_host_that_starts_a_day_behind_joins_when_its_clock_is_set(machines):
    rented, home = machines
    _set_clock(home, -_DAY_S)
    until(lambda: "clock skew" in str(_report(home)), SETTLE_S, "the report names the cause", every=3)
    _set_clock(home, rented.clock_offset_s)
    _wait_for_overlay(machines, "wireguard")


def test_wireguard_recovers_from_an_outage_after_the_clock_was_set_back(machines):
    """Only the home can start a new session, and its handshakes are now older than its earlier ones."""
    rented, home = machines
    _set_clock(home, rented.clock_offset_s)
    _wait_for_overlay(machines, "wireguard")
    home.run(_END_SESSION)  # causes a handshake with the right time
    _wait_for_overlay(machines, "wireguard")
    _set_clock(home, rented.clock_offset_s - _HARMLESS_SKEW_S)
    home.run(f"iptables -I {_BLOCK_WIREGUARD}; {_RESTART_NAT}")
    _wait_for_overlay(machines, "sleeve")
    home.run(f"{_END_SESSION}; iptables -D {_BLOCK_WIREGUARD}")
    _wait_for_overlay(machines, "wireguard")


def test_a_host_returns_after_an_hour_of_suspend(machines):
    rented, home = machines
    _set_clock(home, rented.clock_offset_s)
    _wait_for_overlay(machines, "wireguard")
    with suspended_for_an_hour(home):
        until(lambda: not _list_overlays(rented), SETTLE_S, "the connection has ended", every=5)
        _set_clock(rented, rented.clock_offset_s + 3600)
        home.clock_offset_s = rented.clock_offset_s
    slept = "import time; print(time.clock_gettime(time.CLOCK_BOOTTIME) - time.monotonic())"
    assert float(home.run(f"python -c '{slept}'")) == pytest.approx(3600, abs=120)
    _wait_for_overlay(machines, "wireguard")
    assert home.run("systemctl is-active router") == "active"
