"""The doctor's judgements, as tables: facts, and what is found. Only what is not well is listed."""

from __future__ import annotations

import json
import os
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
from pytest_mock import MockerFixture

from tests.fakes.mesh_reports import mesh_report
from tests.fakes.router_http import FakeRouterApi
from weave_cli import __version__
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import read_settings
from weave_cli.cli.doctor.checks import containers, daemons, docker, host, plugin
from weave_cli.cli.doctor.checks.access import check_access
from weave_cli.cli.doctor.checks.connections import check_connections
from weave_cli.cli.doctor.checks.daemons import check_allocator, check_managed
from weave_cli.cli.doctor.checks.docker import check_docker, check_image
from weave_cli.cli.doctor.checks.firewall import FirewallState, check_firewall
from weave_cli.cli.doctor.checks.host import check_kernel, check_ports, check_ranges
from weave_cli.cli.doctor.checks.leftovers import find_leftovers
from weave_cli.cli.doctor.checks.plugin import check_plugin
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, Verdict, find_worst, note, ok
from weave_cli.cli.doctor.peer_facts import PeerFacts
from weave_cli.deploy.image.recipe import content_id
from weave_cli.engine import lookup, networks
from weave_cli.engine.facts import OurContainer
from weave_cli.engine.managed_spec import VERSION_VARIABLE, ManagedPlugin
from weave_cli.host.devices.guest_mtu import LargerMtu
from weave_cli.host.firewall.probe_results import BlockedPort, BridgeTrial, Dropper, PortTrial
from weave_cli.host.netlink.interfaces import Interface
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.report.reports import LocalConnection, Paxos, Router


def complaints(findings: Iterable[Finding]) -> list[str]:
    """Code and verdict of what is not well; each of these must say why, and what mends it."""
    found = [finding for finding in findings if finding.verdict is not Verdict.OK]
    for finding in found:
        if finding.verdict >= Verdict.WARNING:
            assert finding.why and finding.mend, finding
    return [f"{finding.code} {finding.verdict.word}" for finding in found]


def stub(**attributes: object) -> Any:
    return SimpleNamespace(**attributes)


def around(**changes: Any) -> Circumstances:
    """A host on which Docker and the router answer."""
    usual = Circumstances(settings=read_settings(), report=mesh_report(1), client=stub(version=dict))
    return replace(usual, **changes)


_CONTAINER = OurContainer(
    id="4711", name="weave", status="running", image="", version="1", command=(), restart_count=0
)
_KERNEL = dict.fromkeys(("bridge", "veth", "vxlan", "tap", "rules"))


@pytest.mark.parametrize(
    ("release", "refusals", "expected"),
    [
        ("6.1.0", _KERNEL, []),
        ("4.2.8-generic", _KERNEL, ["kernel.version warning"]),
        ("unheard-of", _KERNEL, []),
        ("6.1.0", {"bridge": None, "vxlan": "Operation not supported"}, ["kernel.vxlan failure"]),
    ],
)
def test_kernel(release: str, refusals: dict[str, str | None], expected: list[str]) -> None:
    assert complaints(check_kernel(release, refusals)) == expected


@pytest.mark.parametrize(
    ("changes", "address", "subnet", "expected"),
    [
        ({}, "127.0.0.1", "10.2.1.0/24", []),
        ({}, "127.0.0.1", "10.32.1.0/24", ["docker.range warning"]),
        ({"docker_problem": DockerError("gone")}, "127.0.0.1", "", ["docker.answers failure"]),
        (
            {"docker_problem": DockerError("gone")},
            None,
            "",
            ["docker.answers failure", "docker.bridge note"],
        ),
        ({"report": None}, None, "", ["docker.bridge failure"]),
        ({}, None, "", ["docker.bridge note"]),  # launched without weaveDNS
    ],
)
def test_docker(
    mocker: MockerFixture, changes: dict[str, Any], address: str | None, subnet: str, expected: list[str]
) -> None:
    bridge = {
        "Options": {"com.docker.network.bridge.name": "weave"},
        "IPAM": {"Config": [{"Subnet": subnet}]},
    }
    mocker.patch.object(networks, "inspect_network", return_value=bridge)
    mocker.patch.object(docker, "find_dns_address", return_value=address)
    found = list(check_docker(around(**changes)))
    assert complaints(found) == expected
    assert address is None or found[1].seen == "lo has the address 127.0.0.1"


@pytest.mark.parametrize(
    ("state", "in_use", "expected"),
    [
        ("current", "new", []),
        ("missing", "new", ["image.current note"]),
        ("stale", "new", ["image.current warning"]),
        ("aged", "new", ["image.current note"]),
        ("current", "old", ["image.in-use warning"]),
    ],
)
def test_image(mocker: MockerFixture, state: str, in_use: str, expected: list[str]) -> None:
    mocker.patch.object(docker, "find_image", return_value=state)
    mocker.patch.object(lookup, "find_image_id", return_value="new")
    router = replace(_CONTAINER, image_id=in_use, version=__version__, content=content_id())
    assert complaints(check_image(around(router=router))) == expected
    other_build = replace(router, content="other")
    assert complaints(check_image(around(router=other_build)))[-1] == "image.in-use warning"


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, []),
        ({"report": None}, ["daemons.router failure"]),
        ({"router": replace(_CONTAINER, status="exited")}, ["daemons.router failure"]),
        ({"router": replace(_CONTAINER, version=None)}, ["daemons.router failure"]),
        ({"router": None}, ["daemons.router note"]),
        ({"router": replace(_CONTAINER, restart_count=3)}, ["daemons.router-restarts warning"]),
        ({"proxy": replace(_CONTAINER, name="weaveproxy", status="exited")}, ["daemons.proxy failure"]),
    ],
)
def test_daemons(mocker: MockerFixture, changes: dict[str, Any], expected: list[str]) -> None:
    mocker.patch.multiple(daemons, is_plugin_listening=lambda: True, find_proxy=lambda: None)
    found = list(daemons.check_daemons(replace(around(router=_CONTAINER, plugin=_CONTAINER), **changes)))
    assert complaints(found) == expected
    assert "proxy" not in changes or found[2].mend == "docker logs weaveproxy; weave launch-proxy"


@pytest.mark.parametrize(
    ("version", "is_enabled", "serves", "expected"),
    [
        ("1", True, True, []),
        ("1", True, False, ["daemons.swarm-plugin failure"]),
        ("1", False, False, ["daemons.swarm-plugin failure"]),
        ("", True, True, ["daemons.swarm-plugin warning"]),
    ],
)
def test_managed_plugin(version: str, is_enabled: bool, serves: bool, expected: list[str]) -> None:
    environment = {VERSION_VARIABLE: version} if version else {}
    found = ManagedPlugin(
        id="", name="weave:swarm", is_enabled=is_enabled, entrypoint=(), environment=environment, sources=()
    )
    assert complaints(check_managed(found, serves=serves)) == expected


_FIREWALL = FirewallState(
    backend="iptables-nft",
    docker_backends=("iptables-nft",),
    repairs=(),
    listing=("-P INPUT ACCEPT", "-A FORWARD -j WEAVE-FORWARD", "-A INPUT -j WEAVE-INPUT"),
    ports=(("tcp", 6783), ("udp", 6783), ("udp", 6784)),
    router_runs=True,
    has_bridge=True,
    bridge_trial=BridgeTrial(passes=True),
    port_trial=PortTrial("eth0", ()),
)
#: As Docker leaves iptables when its firewall-backend becomes nftables.
_CHANGED_BACKEND = replace(
    _FIREWALL,
    docker_in_nftables=True,
    listing=("-P INPUT ACCEPT", "-P FORWARD DROP", "-N DOCKER-USER", "-A FORWARD -j DOCKER-USER"),
)
_DISPLACED = ("*filter", "-D FORWARD -j WEAVE-FORWARD", "-I FORWARD 1 -j WEAVE-FORWARD", "COMMIT")


def listing(*rules: str, policy: str = "ACCEPT") -> FirewallState:
    return replace(_FIREWALL, listing=(f"-P INPUT {policy}", *rules))


def stopped(port: int, *rules: str, policy: str = "ACCEPT", dropper: Dropper | None = None) -> FirewallState:
    """Packets to this UDP port do not arrive."""
    trial = PortTrial("eth0", (BlockedPort(("udp", port), dropper),))
    return replace(listing(*rules, policy=policy), port_trial=trial)


@pytest.mark.parametrize(
    ("facts", "expected"),
    [
        (_FIREWALL, []),
        (
            replace(_FIREWALL, docker_backends=("iptables-nft", "iptables-legacy")),
            ["firewall.backend warning"],
        ),
        (_CHANGED_BACKEND, ["firewall.forward warning"]),
        (replace(_CHANGED_BACKEND, docker_in_nftables=False), []),
        (
            replace(_CHANGED_BACKEND, listing=("-P FORWARD DROP", "-A FORWARD -j DOCKER-FORWARD")),
            ["firewall.backend warning"],
        ),
        (replace(_CHANGED_BACKEND, listing=("-P FORWARD ACCEPT", "-N DOCKER-USER")), []),
        (
            replace(_CHANGED_BACKEND, listing=("-P FORWARD DROP", "-A FORWARD -o docker_gwbridge -j ACCEPT")),
            [],
        ),
        (replace(_FIREWALL, repairs=("*filter", "-A WEAVE-FORWARD -j X")), ["firewall.rules failure"]),
        (
            replace(_FIREWALL, repairs=("*filter", "-I FORWARD 1 -j WEAVE-FORWARD", "COMMIT")),
            ["firewall.rules failure"],
        ),
        (replace(_FIREWALL, repairs=_DISPLACED), ["firewall.rules note"]),
        (replace(_FIREWALL, repairs=_DISPLACED, router_runs=False), ["firewall.rules warning"]),
        (
            replace(_FIREWALL, repairs=("-A WEAVE-FORWARD -j X",), router_runs=False, has_bridge=False),
            [],
        ),
        (stopped(6784, "-A INPUT -p udp -m udp --dport 6784 -j DROP"), ["firewall.ports failure"]),
        (listing("-A INPUT -s 10.9.9.9 -p udp -m udp --dport 6784 -j DROP"), []),  # packets get through
        (listing("-A OUTPUT -p tcp -m tcp --dport 6000:7000 -j REJECT"), ["firewall.ports failure"]),
        (
            replace(listing("-A INPUT -p udp -m multiport --dports 53,6783,6784 -j DROP"), port_trial=None),
            ["firewall.ports failure"] * 2,
        ),
        (listing("-A INPUT -p udp -m udp --dport 6784 -j ACCEPT"), []),
        (listing("-A INPUT -p udp -m udp --dport 53 -j DROP"), []),
        (listing("-A WEAVE-INPUT -i docker0 -p udp -m udp --dport 6784 -j DROP"), []),
        (replace(_FIREWALL, bridge_trial=BridgeTrial(passes=False)), ["firewall.bridge failure"]),
        (replace(_FIREWALL, bridge_trial=None), []),
        (replace(_FIREWALL, dns_trial=PortTrial("docker_gwbridge", ())), []),
        (
            replace(_FIREWALL, dns_trial=PortTrial("docker_gwbridge", (BlockedPort(("udp", 53), None),))),
            ["firewall.dns failure"],
        ),
        (stopped(6783, policy="DROP"), ["firewall.policy warning"]),
        (listing(policy="DROP"), []),  # some rule lets them through
        (replace(_FIREWALL, port_trial=None, untried="program nft not found"), ["firewall.ports note"]),
    ],
)
def test_firewall(facts: FirewallState, expected: list[str]) -> None:
    assert complaints(check_firewall(facts)) == expected


def test_blocking_rule_has_a_command_that_deletes_it() -> None:
    facts = stopped(6784, "-A INPUT -p udp -m udp --dport 6784 -j DROP")
    (found,) = (one for one in check_firewall(facts) if one.verdict is Verdict.FAILURE)
    assert found.mend == "iptables-nft -D INPUT -p udp -m udp --dport 6784 -j DROP"


def test_docker_may_have_no_rules_of_iptables() -> None:
    """As with its firewall-backend nftables."""
    found = next(iter(check_firewall(replace(_FIREWALL, backend="iptables", docker_backends=()))))
    assert (found.code, found.seen) == ("firewall.backend", "rules are made with iptables")


_IPTABLES = Dropper("ip", "filter", "INPUT", "INPUT")
_FIREWALLD = Dropper("inet", "firewalld", "filter_INPUT", "filter_INPUT")


@pytest.mark.parametrize(
    ("facts", "command"),
    [
        (stopped(6784, dropper=_IPTABLES), "iptables-nft -t filter -I INPUT -p udp --dport 6784 -j ACCEPT"),
        (stopped(6784), "iptables-legacy -I INPUT -p udp --dport 6784 -j ACCEPT"),
        (stopped(6784, "-N ufw-user-input", dropper=_IPTABLES), "ufw allow 6784/udp"),
        (
            replace(stopped(6784, dropper=_FIREWALLD), zone="public"),
            "firewall-cmd --permanent --zone=public --add-port=6784/udp;"
            " firewall-cmd --zone=public --add-port=6784/udp",
        ),
        (
            stopped(6784, "-N ufw-user-input", dropper=Dropper("inet", "mine", "input", "more")),
            "nft insert rule inet mine input udp dport 6784 accept"
            " (and the same in /etc/nftables.conf, to keep it)",
        ),
    ],
)
def test_ports_are_opened_in_the_firewall_that_blocks_them(facts: FirewallState, command: str) -> None:
    (found,) = (one for one in check_firewall(facts) if one.verdict is Verdict.WARNING)
    assert found.mend == command


@pytest.mark.parametrize(
    ("owner", "router_runs", "is_optional", "expected"),
    [
        (None, False, False, []),
        (None, True, False, ["ports.udp-sleeve failure"]),
        (None, True, True, ["ports.udp-sleeve note"]),
        ("router", True, False, []),
        ("kernel", True, False, []),
        ("kernel", False, False, []),
        ("nc", True, False, ["ports.udp-sleeve failure"]),
        ("nc", False, False, ["ports.udp-sleeve failure"]),
    ],
)
def test_ports(
    mocker: MockerFixture, owner: str | None, router_runs: bool, is_optional: bool, expected: list[str]
) -> None:
    port = stub(
        protocol="udp", port=6783, address=None, purpose="sleeve", instead="", is_optional=is_optional
    )
    mocker.patch.multiple(
        host,
        list_needed_ports=lambda *_: [port],
        find_listener=lambda *_: owner,
        find_owner=lambda *_: stub(pid=7) if owner in ("router", "nc") else None,
        _is_of_router=lambda *_: owner == "router",
    )
    assert complaints(check_ports(around() if router_runs else around(report=None))) == expected


@pytest.mark.parametrize(
    ("route", "report", "expected"),
    [
        ("172.17.0.0/16", mesh_report(2), []),
        ("10.40.0.0/16", {"Router": {}}, ["ranges.routes note"]),
        ("10.40.0.0/16", mesh_report(2), ["ranges.routes warning"]),
        ("10.40.0.0/16", None, ["ranges.routes failure"]),
        ("172.17.0.0/16", mesh_report(1, dead_targets=["10.40.0.9:6783"]), ["ranges.underlay failure"]),
    ],
)
def test_ranges(
    api: FakeRouterApi, mocker: MockerFixture, route: str, report: object, expected: list[str]
) -> None:
    api.answers["GET /network"] = (200, "[]")
    mocker.patch.object(host, "list_routes", return_value=[(parse_cidr(route), "br-0123456789ab")])
    (found,) = check_ranges(around(report=report))
    assert complaints([found]) == expected
    assert found.mend.startswith("docker network rm 0123456789ab") == (f"the route {route}" in found.seen)


def test_a_route_over_the_subnet_of_a_separate_network_is_found(
    api: FakeRouterApi, mocker: MockerFixture
) -> None:
    row = {"options": {}, "internal": False, "hosts": [], "removed": False}
    rows = [{**row, "name": "a", "subnet": "10.33.1.0/24"}, {**row, "name": "b", "subnet": "10.49.1.0/24"}]
    api.answers["GET /network"] = (200, json.dumps(rows))
    mocker.patch.object(host, "list_routes", return_value=[])
    assert complaints(check_ranges(around())) == []
    peer = PeerFacts(name="", nickname="host2", skew_s=0, overlaps=((parse_cidr("10.49.0.0/16"), "tun0"),))
    (found,) = check_ranges(around(peers=[peer]))
    assert found.seen == "network b (10.49.1.0/24) overlaps with the route 10.49.0.0/16 of host2 (tun0)"


_LINK: LocalConnection = {
    "Address": "10.0.0.2:6783",
    "Outbound": True,
    "State": "established",
    "Info": "vxlan  7a:00:00:00:00:02(host2)",
    "Attrs": {"name": "vxlan", "mtu": 1450},
}
#: One list of peers for all hosts has the host itself in it, too.
_OURSELF: LocalConnection = {
    **_LINK,
    "Address": "10.0.0.1:6783",
    "State": "failed",
    "Info": "cannot connect to ourself, retry: never",
    "Attrs": None,
}


def router(*connections: LocalConnection, is_encrypted: bool = False) -> Router:
    return {**mesh_report(1)["Router"], "Connections": [*connections], "Encryption": is_encrypted}


def link(state: str = "established", info: str = "", **attributes: str | int) -> LocalConnection:
    return {**_LINK, "State": state, "Info": info, "Attrs": {**attributes}}


@pytest.mark.parametrize(
    ("connections", "expected"),
    [
        ([_LINK], []),
        ([], ["connections.any note"]),
        (
            [link(name="sleeve", mtu=1400, vxlan="no heartbeats through UDP port 6784")],
            ["connections.overlay warning"],
        ),
        ([link(name="sleeve", mtu=1400, vxlan="the peer does not offer it")], []),
        ([link(name="wireguard", mtu=1450)], ["connections.own-mtu warning"]),
        ([link(name="sleeve", wireguard="this kernel has no WireGuard")], ["connections.overlay warning"]),
        ([link()], ["connections.state failure"]),
        ([link(name="vxlan", mtu=1450, path_mtu=1350)], ["connections.mtu warning"]),
        ([link("pending")], ["connections.state note"]),
        ([link("connecting")], ["connections.state note"]),
        ([link("failed", "dial tcp: connection refused, retry: never")], ["connections.state failure"]),
        ([link("retrying", "something that nobody has seen")], ["connections.state failure"]),
        ([_LINK, _OURSELF], []),
        ([_OURSELF], ["connections.any note"]),
    ],
)
def test_connections(connections: list[LocalConnection], expected: list[str]) -> None:
    assert complaints(check_connections(router(*connections), mtu=1450, underlay_mtu=1500)) == expected


def test_mtu_depends_on_the_way_out_and_on_encryption() -> None:
    assert complaints(check_connections(router(_LINK), mtu=1450, underlay_mtu=1400)) == [
        "connections.own-mtu warning"
    ]
    tunnel = router(link(name="wireguard", mtu=1390), is_encrypted=True)
    assert complaints(check_connections(tunnel, mtu=1390, underlay_mtu=1500)) == []


def test_sleeve_is_what_encrypts_without_wireguard() -> None:
    sealed = router(link(name="sleeve", vxlan="it does not encrypt"), is_encrypted=True)
    assert complaints(check_connections(sealed, mtu=None, underlay_mtu=1500)) == []


@pytest.mark.parametrize(
    ("reason", "mend"),
    [
        (
            "no heartbeats through UDP port 6784",
            "open UDP port 6784 on both hosts (weave doctor there names the command)",
        ),
        ("no heartbeats through UDP port 6785", "open UDP port 6785 on both hosts"),
        ("this kernel has no WireGuard", "modprobe wireguard"),
        ("all hosts need the same --port", "--port"),
        ("packets get lost: set WEAVE_MTU lower on all hosts", "weave stop; WEAVE_MTU=<less> weave launch"),
    ],
)
def test_vxlan_errors_have_a_fix(reason: str, mend: str) -> None:
    narrow = router(link(name="sleeve", mtu=838, vxlan=reason))
    (found,) = (one for one in check_connections(narrow, mtu=838, underlay_mtu=1500) if one.mend)
    assert found.mend.startswith(mend)


@pytest.mark.parametrize(
    ("info", "mend"),
    [
        (
            "connection refused",
            "weave launch (there); or weave forget 10.0.0.2:6783 (here), if there is to be none",
        ),
        (
            "connection timed out",
            "ping 10.0.0.2; open TCP port 6783 there (weave doctor there names the command);"
            " or weave forget 10.0.0.2:6783",
        ),
        (
            "no working forwarders to x",
            "open UDP ports 6783 and 6784 on both hosts (weave doctor there names the command)",
        ),
    ],
)
def test_connection_errors_have_a_fix(info: str, mend: str) -> None:
    found = check_connections(router(link("failed", info)), mtu=None, underlay_mtu=1500)
    assert [one.mend for one in found if one.mend] == [mend]


@pytest.mark.parametrize(
    ("sockets", "runs", "endpoint", "expected"),
    [
        ({"weave": "answers"}, True, "4711", []),
        ({}, False, None, []),
        ({"weave": "answers"}, True, None, ["plugin.default-network warning"]),
        ({}, True, "4711", ["plugin.socket failure"]),
        ({"weave": "dead"}, True, "4711", ["plugin.socket failure"]),
        ({"weave": "silent"}, True, "4711", ["plugin.socket failure"]),
        ({"weave": "answers", "other": "dead"}, True, "4711", ["plugin.foreign-socket warning"]),
        ({}, False, "4711", ["plugin.networks failure"]),
        ({"weave": "answers"}, True, "ep-1", ["plugin.endpoint warning"]),
    ],
)
def test_plugin(
    mocker: MockerFixture,
    tmp_path: Path,
    sockets: dict[str, str],
    runs: bool,
    endpoint: str | None,
    expected: list[str],
) -> None:
    """endpoint: of the default network; None if there is no network."""
    for name, state in sockets.items():
        (tmp_path / f"{name}.sock").write_text(state)
    found = [stub(name="weave", attached=[stub(id=endpoint, name="db")])] if endpoint else []
    mocker.patch.multiple(
        plugin, DIRECTORY=tmp_path, find_socket_state=Path.read_text, list_disconnected=lambda *_: []
    )
    mocker.patch.multiple(networks, list_our_networks=lambda _: found, inspect_network=lambda *_: found)
    assert complaints(check_plugin(around(plugin=_CONTAINER if runs else None))) == expected


@pytest.mark.parametrize(
    ("port", "tests", "is_launched", "expected"),
    [
        ("weave-tap", [], True, []),
        ("vethwepl1", [], False, []),
        ("vethwepl9999999", [], True, ["leftovers.pair warning"]),
        ("datapath", [], True, ["leftovers.foreign failure"]),
        ("weave-tap", ["weave-test-1"], True, ["leftovers.test warning"]),
        ("weave-tap", [], False, ["leftovers.bridge warning"]),
    ],
)
def test_leftovers(port: str, tests: list[str], is_launched: bool, expected: list[str]) -> None:
    links = [stub(name="weave", index=1, master=None), stub(name=port, index=2, master=1)]
    assert complaints(find_leftovers(links, tests, is_launched=is_launched)) == expected


@pytest.mark.parametrize(
    ("attached", "seen"), [("10.32.0.1/12", "container a is attached twice"), ("10.2.0.1/24", "1 containers")]
)
def test_container_attached_twice(mocker: MockerFixture, attached: str, seen: str) -> None:
    cidrs = {"ethwe": attached, "ethwe0": "10.32.0.2/12", "eth0": "10.2.0.2/24"}
    interfaces = [Interface(name=name, mac="", addresses=(parse_cidr(cidr),)) for name, cidr in cidrs.items()]
    mocker.patch.object(containers, "read_interfaces", side_effect=[interfaces, interfaces[2:]])
    (found,) = containers.check_interfaces([stub(name="a", pid=1), stub(name="b", pid=2)])
    assert found.seen.startswith(seen)
    assert complaints([found]) == ["containers.twice warning"] * ("twice" in seen)


@pytest.mark.parametrize(
    ("interface", "remedy"),
    [
        ("eth0", "weave launch-proxy, which lowers it"),
        ("ethwe0", "docker restart a"),
        ("ethwe", "ip link set ethwe mtu 1450"),
    ],
)
def test_container_with_a_larger_mtu_than_its_bridge(
    mocker: MockerFixture, interface: str, remedy: str
) -> None:
    port = "veth1" if interface == "eth0" else "vethwl1"
    larger = LargerMtu(process=os.getpid(), interface=interface, port=port, mtu=1500, bridge_mtu=1450)
    mocker.patch.object(containers, "find_larger_mtus", return_value=[larger])
    (found,) = containers.check_mtus([stub(name="a", pid=os.getpid())])
    assert found.seen == "container a sends packets of up to 1500 bytes, its network takes 1450"
    assert remedy in found.mend


def test_worst_verdict_counts() -> None:
    assert find_worst({}) is Verdict.OK
    assert find_worst({"a": [ok("a", "a")], "b": [note("b", "b")]}) is Verdict.NOTE


@pytest.mark.parametrize(
    ("paxos", "owners", "pending", "state"),
    [
        (None, [], [], "not needed yet"),
        ({"Elector": True, "KnownNodes": 1, "Quorum": 2}, [], [], "awaiting consensus (quorum 2, known 1)"),
        ({"Elector": False, "KnownNodes": 0, "Quorum": 0}, [], [], "priming"),
        (None, [("host1", True)], [], "ready"),
        (None, [("host1", True), ("host2", False)], ["somebody"], "waiting for a free address"),
        (None, [("host2", False)], [], None),
    ],
)
def test_allocator(
    paxos: Paxos | None, owners: list[tuple[str, bool]], pending: list[str], state: str | None
) -> None:
    found = list(
        check_allocator(
            {
                "Paxos": paxos,
                "Range": "10.32.0.0/12",
                "RangeNumIPs": 1 << 20,
                "ActiveIPs": 0,
                "DefaultSubnet": "10.32.0.0/12",
                "Entries": [
                    {
                        "Token": "10.32.0.0",
                        "Size": 1 << 20,
                        "Peer": f"7a:00:00:00:00:0{place}",
                        "Nickname": nickname,
                        "IsKnownPeer": is_known,
                        "Version": 1,
                    }
                    for place, (nickname, is_known) in enumerate(owners)
                ],
                "PendingClaims": None,
                "PendingAllocates": pending,
            }
        )
    )
    told = [one.seen.partition(": ")[2] for one in found if one.code == "daemons.addresses"]
    assert told == ([] if state is None else [state])
    assert complaints(found) == [
        *(["daemons.addresses warning"] if paxos else []),
        *(["daemons.unreachable-owner warning"] if ("host2", False) in owners else []),
    ]


@pytest.mark.parametrize(
    ("router", "proxy", "expected"),
    [
        ("", "", []),
        ("--http-addr=127.0.0.1:6784", "-H=unix:///var/run/weave/weave.sock", []),
        ("--http-changes=root", "-H=tcp://127.0.0.1:12375 -H=tcp://[::1]:12375", []),
        ("--http-addr=0.0.0.0:6784", "", ["access.http-api warning"]),
        ("--http-addr=10.0.0.1:6784", "", ["access.http-api warning"]),
        ("--http-addr=127.0.0.1:6784 --http-changes=anyone", "", ["access.http-api warning"]),
        ("", "-H=tcp://0.0.0.0:12375", ["access.proxy warning"]),
        ("", "-H=unix:///x -H=tcp://10.0.0.1:1 --tlscert=/c --tlskey=/k", ["access.proxy warning"]),
        ("", "-H=tcp://0.0.0.0:12375 --tlscert=/c --tlskey=/k --tlscacert=/a", []),
    ],
)
def test_access(router: str, proxy: str, expected: list[str]) -> None:
    one, other = (replace(_CONTAINER, command=tuple(words.split())) for words in (router, proxy))
    assert complaints(check_access(around(router=one, proxy=other))) == expected
