"""Removes each thing that a router has created in the kernel, and sees it restored or reported.

What needs a second host or the plugin is tested elsewhere:

- forwarding entries that lead to other hosts, and WireGuard peers: test_tunnel.py
- the plugin's nftables tables: tests/lab/bridge/test_gateway_isolation.py
"""

from __future__ import annotations

import contextlib
import re
import subprocess
import sys
from functools import partial
from pathlib import Path

import pytest

from tests.advice import decided
from tests.kernel.firewall.test_doctor_firewall_fixes import shell
from tests.kernel.harness.diagnosis import read, status
from tests.kernel.harness.inventory import is_present, list_items
from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.passwords import PASSWORD, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks.access import check_access
from weave_cli.cli.doctor.checks.devices import check_devices
from weave_cli.cli.doctor.checks.ipsec_policy import check_ipsec_policy
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.host.devices.bindings import record_bindings
from weave_cli.host.devices.role_filters import attach_role_filters
from weave_cli.host.devices.veth import join_bridges
from weave_cli.net.addresses import parse_address
from weave_cli.net.networks import derive_isolated_network

_EDGE = derive_isolated_network("isolate-containers:edge")
_HUB, _SPOKE = "vethwl1", "vethwl2"
_LIMITED = "--only-networks=edge"
_NEVER_S = 3600

#: How each kind comes back. The router restores the first ones as soon as the kernel reports their removal.
_AT_ONCE = {
    "filter": "restoring the tc filters of",
    "flag": "restored the flag",
    "forwarding entry": "restored the forwarding entries of",
}
_REGULARLY = ("policy", "firewall", "routing rule", "route", "address", "sysctl", "up", "port", "device")
_NEVER = ("advertisement filter",)


class _PacedRouter(Router):
    interval_s: float = _NEVER_S

    def run(self, command, environment=None):
        variables = {
            "TUNNEL_PEERS": str(self.state / "peers"),
            "PYTHONPATH": str(Path(__file__).parents[3]),
            "REPAIR_INTERVAL_S": str(self.interval_s),
        }
        super().run([sys.executable, "-m", "tests.kernel.harness.paced_router", *command[3:]], variables)


@pytest.fixture
def home(underlay, tmp_path):
    host = underlay.host()
    host.run(f"ip link add weave-wg type veth peer name switch netns {underlay.namespace('t')}")
    router = _PacedRouter(host, tmp_path / "home")
    yield router
    with contextlib.suppress(AssertionError):
        router.kill()


def _start(router, *options):
    router.start(password_option(router, PASSWORD), "--ipalloc-range=10.32.0.0/12", *options)


def _set_up(router, *options):
    """Start with a hub and a spoke on `edge`. A host without options is exposed there."""
    _start(router, *options)
    assert router.ask("PUT", "/network/edge?option=works.weave.isolated=containers")[0] < 300
    assert router.ask("PUT", f"/realm/{_EDGE.key}") == (200, _EDGE.bridge)
    if not options:
        assert router.ask("PUT", "/exposure/edge", timeout_s=30)[0] < 300
    for port, mac in ((_HUB, "02:00:00:00:00:01"), (_SPOKE, "ec:00:00:00:00:02")):
        router.host.container(_EDGE.bridge)
        for step in (attach_role_filters, record_bindings):
            call_in(router.host.namespace, partial(step, port, mac, [parse_address(f"10.32.1.{port[-1]}")]))


def _diagnose(router, report=None):
    context = CheckContext(settings=read_settings({}), report=report or read(router))
    checks = (check_devices, check_ipsec_policy)
    return call_in(router.host.namespace, lambda: [finding for check in checks for finding in check(context)])


def _list_codes(router, report=None):
    return [finding.code for finding in _diagnose(router, report)]


def _read_programs(router, device):
    return [router.host.run(f"tc filter show dev {device} {side}") for side in ("ingress", "egress")]


def _remove_and_wait(router, item):
    def is_back():
        with contextlib.suppress(subprocess.CalledProcessError):  # a device was replaced while it was read
            return is_present(router.host, item)
        return False

    router.host.run(item.removal)
    eventually(is_back, lambda: f"{item}\n{router.log()}")


def _wait_for_items(router, wanted):
    def read_items():
        with contextlib.suppress(subprocess.CalledProcessError):
            return list_items(router.host)
        return set()

    eventually(lambda: read_items() == wanted, lambda: f"{read_items() ^ wanted}\n{router.log()}")


@pytest.mark.acts("restore rules and devices")
@pytest.mark.parametrize("options", [(_LIMITED,), ()], ids=["limited", "exposed"])
def test_each_filter_flag_and_forwarding_entry_is_restored_at_once(home, options):
    _set_up(home, *options)
    items = list_items(home.host)
    assert {item.kind for item in items} == {*_AT_ONCE, *_REGULARLY, *_NEVER}
    assert "restor" not in home.log() and _diagnose(home) == []
    programs = {item.device: _read_programs(home, item.device) for item in items if item.kind == "filter"}
    for item in sorted(item for item in items if item.kind in _AT_ONCE):
        start = len(home.log())
        _remove_and_wait(home, item)
        line = re.compile(f"{_AT_ONCE[item.kind]} .*{item.device}")
        eventually(lambda line=line, start=start: line.search(home.log(), start), home.log)
    _wait_for_items(home, items)
    assert {device: _read_programs(home, device) for device in programs} == programs

    for device in programs:
        home.host.run(f"tc qdisc del dev {device} clsact")
    _wait_for_items(home, {item for item in items if item.kind not in _NEVER})
    assert _diagnose(home) == [] and status(home).startswith("OK")


def test_everything_else_is_restored_regularly_or_reported(home):
    home.interval_s = 0.2
    _set_up(home)
    items = list_items(home.host)
    for kind in _REGULARLY:
        # The tunnel is a fake. Containers' ports, and the bridge that has them, follow below.
        kept = (_HUB, _SPOKE, *(("weave-wg", _EDGE.bridge) if kind == "device" else ()))
        for item in sorted(item for item in items if item.kind == kind and item.device not in kept):
            _remove_and_wait(home, item)
            if kind in ("up", "device"):  # the device has lost more than this
                _wait_for_items(home, items)
        _wait_for_items(home, items)
    assert "restored the IPsec policy" in home.log()

    home.host.run(f"ip link del {_EDGE.bridge}")
    _wait_for_items(home, {item for item in items if item.device not in (_HUB, _SPOKE)} | _as_detached(items))
    eventually(lambda: "has taken 2 devices out of a weave bridge" in status(home), lambda: status(home))
    assert _list_codes(home) == 2 * ["devices.detached"]


def _as_detached(items):
    return {item for item in items if item.device in (_HUB, _SPOKE) and item.kind not in ("port", "flag")}


@pytest.mark.refrains("restore rules and devices")
def test_what_operators_add_or_may_remove_is_left_alone(home):
    _set_up(home, _LIMITED)
    run = home.host.run
    own_filter = "u32 match ip dst 192.0.2.1/32"
    for command in (
        f"tc filter del dev {_SPOKE} egress pref 30565",
        f"ip link set {_SPOKE} type bridge_slave group_fwd_mask 0",
        f"tc qdisc add dev {_SPOKE} root handle 7: pfifo",
        f"tc filter add dev {_SPOKE} ingress pref 7 {own_filter}",
        f"ip link add own master {_EDGE.bridge} up type veth peer name inner netns {home.host.container()}",
        f"tc filter del dev {_SPOKE} ingress pref 30564",
        f"bridge fdb add 02:00:00:00:00:77 dev {_EDGE.vxlan} dst 192.0.2.1 self permanent",
        f"bridge fdb del 01:80:c2:00:00:0e dev {_EDGE.vxlan} self",
    ):
        run(command)
    eventually(lambda: "30564" in _read_programs(home, _SPOKE)[0], home.log)
    eventually(lambda: "group_fwd_mask 0xfffd" in run(f"ip -d link show {_SPOKE}"), home.log)
    eventually(lambda: f"restored the forwarding entries of {_EDGE.vxlan}" in home.log(), home.log)
    assert "dst 192.0.2.1" in run(f"bridge fdb show dev {_EDGE.vxlan}")
    ingress, egress = _read_programs(home, _SPOKE)
    assert "pref 7 u32" in ingress and "30565" not in egress
    assert "pfifo 7:" in run(f"tc qdisc show dev {_SPOKE}")
    run("ip link set own nomaster")
    assert "30564" not in str(_read_programs(home, "own")) and _diagnose(home) == []

    # This qdisc has no place for the hub's filter.
    home.stop()
    run(f"tc qdisc del dev {_HUB} clsact")
    run(f"tc qdisc add dev {_HUB} ingress")
    _start(home, _LIMITED)
    eventually(lambda: f"tc filters are missing on {_HUB}" in status(home), home.log)
    (finding,) = _diagnose(home)
    assert "replace the qdisc ingress" in str(finding.fix) and _read_programs(home, _HUB) == ["", ""]
    run(f"tc qdisc del dev {_HUB} ingress")
    eventually(lambda: status(home).startswith("OK"), home.log)
    assert _diagnose(home) == []


def test_a_port_is_reported_while_it_is_detached_or_its_role_is_unknown(home):
    _set_up(home, _LIMITED)
    run = home.host.run
    run(f"ip link set {_SPOKE} nomaster")
    run(f"tc qdisc del dev {_SPOKE} clsact")
    eventually(lambda: f"has taken {_SPOKE} out of a weave bridge" in status(home), home.log)
    assert not status(home).startswith("OK") and _list_codes(home) == ["devices.detached"]
    run(f"ip link set {_SPOKE} master {_EDGE.bridge}")
    eventually(lambda: _diagnose(home) == [] and status(home).startswith("OK"), home.log)

    run(f"ip link set {_HUB} alias -")  # releases before 0.9.0 recorded no addresses there
    assert _diagnose(home) == []
    run(f"tc qdisc del dev {_HUB} clsact")
    eventually(lambda: f"tc filters are missing on {_HUB}" in status(home), home.log)
    (finding,) = _diagnose(home)
    assert "restart the container" in str(finding.fix) and _read_programs(home, _HUB) == ["", ""]


def test_ports_that_an_operator_has_moved_or_retired_are_no_problem(home):
    def wait_until_healthy():
        eventually(lambda: _diagnose(home) == [] and status(home).startswith("OK"), lambda: status(home))

    def detach(port):
        run(f"ip link set {port} nomaster")
        eventually(lambda: f"has taken {port} out of a weave bridge" in status(home), home.log)

    _set_up(home)
    run = home.host.run
    for name in ("own", "old"):
        run(f"ip link add {name} up type bridge")
        call_in(home.host.namespace, partial(join_bridges, f"vethwebl{name}", f"vethwebg{name}", name))

    detach(_HUB)
    run(f"ip link set {_HUB} master own")
    wait_until_healthy()

    detach("vethweblold")
    run("ip link del old")
    wait_until_healthy()

    detach("vethweblown")
    (finding,) = _diagnose(home)
    run(decided(finding.fix, "apart"))
    eventually(lambda: f"has taken {_HUB} out of a weave bridge" in status(home), home.log)  # a dead end now
    run(f"ip link set {_HUB} master {_EDGE.bridge}")
    wait_until_healthy()


def test_a_port_in_another_bridge_is_reported_unless_that_may_lead_to_ours(home):
    def plug(name, bridge, namespace):
        run(f"ip link add {name} mtu 1390 master {bridge} up type veth peer name {name} netns {namespace}")

    def wait_until_reported():
        eventually(lambda: "has taken vethwepl7 out of a weave bridge" in status(home), home.log)
        assert not status(home).startswith("OK")

    def wait_until_healthy():
        eventually(lambda: status(home).startswith("OK"), lambda: status(home))
        assert "devices.detached" not in _list_codes(home)

    _set_up(home)
    run = home.host.run
    moved, neighbour = map(home.host.underlay.namespace, ("moved", "neighbour"))
    run("ip link add other up type bridge")
    plug("veth1", "other", neighbour)
    plug("vethwl7", _EDGE.bridge, moved)  # its second network is no way out
    plug("vethwepl7", "weave", moved)
    run("ip link set vethwepl7 master other")
    wait_until_reported()

    # A device of the host, and then a container that is on both bridges.
    for bridge, peer in (("other", "lan"), ("weave", f"inline netns {neighbour}")):
        run(f"ip link add way mtu 1390 master {bridge} up type veth peer name {peer}")
        wait_until_healthy()
        run("ip link del way")
        wait_until_reported()

    (finding,) = (each for each in _diagnose(home) if each.code == "devices.detached")
    assert not finding.fix.commands
    shell(home.host, decided(finding.fix))
    wait_until_healthy()


def test_doctor_reads_the_kernel_and_a_new_router_restores_it(home, mocker):
    """The report stands for a router that does not repair, like that of 0.9.0."""

    def claims_limit():
        context = CheckContext(settings=read_settings({}), report=report)
        findings = call_in(home.host.namespace, lambda: list(check_access(context)))
        return "access.only-networks" in [finding.code for finding in findings]

    mocker.patch("weave_cli.cli.doctor.checks.access.RouterClient")
    _set_up(home, _LIMITED)
    report = read(home)
    assert claims_limit()
    home.stop()
    items = list_items(home.host)
    removed = [item for item in sorted(items) if item.kind in ("filter", "flag")]
    for item in (*removed, min(item for item in items if item.kind == "policy")):
        home.host.run(item.removal)
    findings = _diagnose(home, report)
    assert {finding.code for finding in findings} == {
        "devices.filters",
        "devices.flags",
        "firewall.ipsec-policy",
    }
    assert all(item.device in str(findings) for item in removed) and not claims_limit()
    _start(home, _LIMITED)
    eventually(lambda: _diagnose(home) == [], lambda: str(_diagnose(home)))
    assert claims_limit()
