"""Adding an unrelated entry to the host's state never changes what a parser finds in it."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path
from random import Random

import pytest

from weave_cli.deploy.image import libraries
from weave_cli.host import changes
from weave_cli.host.firewall import iptables, plans
from weave_cli.host.firewall.chains import wanted_chains
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.guest_bridges import plan_exception
from weave_cli.host.firewall.listed_rules import find_blockers
from weave_cli.host.firewall.recorded_facts import with_router_facts
from weave_cli.host.netlink import routes
from weave_cli.host.system import own_addresses, sysctls, unix_sockets
from weave_cli.host.system.listeners import find_socket_owner
from weave_cli.net.addresses import parse_cidr
from weave_cli.store.database import find_disk

#: Invalid UTF-8, and what Python takes for white space or a line break although the kernel does not.
_IN_NAMES = [b"a", b"\xff", b"\xd0", b"\x1c", b"\x1f", *(text.encode() for text in "я\x85\u2028\u3000")]
_IN_COMMENTS = [
    *_IN_NAMES,
    b"\r",
    b'\\"',
    b" -i eth0 -j ACCEPT ",
    b"\n-A DOCKER-BRIDGE -o eth0 -j DOCKER\n",
    b"\n-A INPUT -j WEAVE-INPUT\n",
    b"-A WEAVE-INPUT -d x ! -i y -j WEAVE-TO-EXPOSED",
]
_CHAINS = [b"DOCKER-USER", b"DOCKER-USER-WAN", b"DOCKER-BRIDGES", b"DOCKER-FORWARD", b"WEAVE-INPUT2", b"\xe9"]


@pytest.fixture(params=range(10))
def random(request: pytest.FixtureRequest) -> Random:
    return Random(request.param)


def make_name(random: Random, parts: list[bytes] = _IN_NAMES) -> bytes:
    return b"x" + b"".join(random.choices(parts, k=4))


def write_mixed(path: Path, random: Random, lines: list[bytes], others: list[bytes]) -> Path:
    """Insert the others anywhere after the first line."""
    lines = list(lines)
    for other in others:
        lines.insert(random.randint(1, len(lines)), other)
    path.write_bytes(b"\n".join(lines) + b"\n")
    return path


def test_firewall_rules(random, tmp_path, monkeypatch):
    facts = FirewallFacts(mesh_port=7000, dns_listen_address="172.17.0.1")
    chains = wanted_chains(facts)
    lines = ["-P FORWARD DROP", "-A DOCKER-BRIDGE -o shop0 -j DOCKER"]
    for chain in (chain for chain in chains if chain.table == "filter"):
        lines += [f"-N {chain.name}", *(f"-A {chain.name} {rule}" for rule in chain.rules)]
        lines += [f"-A {chain.entered_from} -j {chain.name}"] if chain.entered_from else []
    lines.append("-A INPUT -p tcp -m tcp --dport 7000 -j DROP")
    endings = [b'-m comment --comment "%s" -j DROP', b'-j LOG --log-prefix "%s"']
    others = [
        b"-A %s -i eth0 " % chain + random.choice(endings) % make_name(random, _IN_COMMENTS)
        for chain in random.choices(_CHAINS, k=30)
    ]
    path = write_mixed(tmp_path / "rules", random, [line.encode() for line in lines], others)
    popen = subprocess.Popen
    monkeypatch.setattr(subprocess, "Popen", lambda _, executable, **options: popen(["cat", path], **options))

    listing = iptables.list_rules(iptables.NFT)
    assert len(listing) == len(lines) + len(others)
    assert iptables.find_docker_bridges(listing, ["eth0", "shop0"]) == ("shop0",)
    assert plans.plan_repair(listing, chains) == []
    assert plans.plan_removal(listing, chains) == plans.plan_removal(lines, chains)
    assert with_router_facts(FirewallFacts(), listing) == facts
    assert plan_exception(listing, "eth0") == plan_exception(lines, "eth0")
    assert [blocker.rule.number for blocker in find_blockers(listing, "INPUT", [("tcp", 7000)], "")] == [3]


def test_ipv4_routes(random, tmp_path, monkeypatch):
    header = b"Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT"
    default = b"%s\t00000000\t00000000\t0001\t0\t0\t%d\t00000000\t0\t0\t0"
    others = [default % (make_name(random), random.randint(101, 999)) for _ in range(10)]
    others += [default % (name, random.randrange(100)) for name in (b"*", b"lo", b"weave-tap")]
    path = write_mixed(tmp_path / "route", random, [header, default % (b"eth0", 100)], others)
    path.write_bytes(path.read_bytes() + b"eth0\t0000000A\t00000000\t0001\t0\t0\t0\t000000FF\t0\t0\t0\n")
    monkeypatch.setattr(routes, "_ROUTES", path)
    monkeypatch.setattr(routes, "read_mtu", {"eth0": 1400}.get)
    assert routes.list_routes() == [(parse_cidr("10.0.0.0/8"), "eth0")]
    assert routes.read_uplink_mtu() == 1400
    assert len(changes._default_devices(changes._read(path))) == len(others) + 1


def test_ipv6_addresses(random, tmp_path, monkeypatch):
    line = b"fd000000000000000000000000000001 02 40 00 80     eth0"
    others = [b"fe800000000000000000000000000001 03 40 20 80 " + make_name(random) for _ in range(10)]
    monkeypatch.setattr(own_addresses, "IPV6_ADDRESSES", write_mixed(tmp_path / "a", random, [line], others))
    assert own_addresses.list_external_ipv6() == ["fd00::1"]


def test_ipv6_routes(random, tmp_path, monkeypatch):
    start = b"0 00 0 00 0 00000400 00000001 00000000 "
    others = [start + b"00000001 " + make_name(random) for _ in range(10)]
    path = write_mixed(tmp_path / "routes", random, [start + b"00450003 eth0"], others)
    monkeypatch.setattr(sysctls, "_IPV6_ROUTES", path)
    monkeypatch.setattr(sysctls, "read_sysctl", lambda name: "0" if name.endswith("forwarding") else "1")
    assert sysctls.list_autoconfigured_interfaces() == ["eth0"]


def test_unix_sockets(random, tmp_path, monkeypatch):
    line = b"0000000000000000: 00000002 00000000 00010000 0001 01 %5d %s"
    others = [line % (8, start + make_name(random, [*_IN_NAMES, b"\n", b" "])) for start in [b"/", b"@"] * 9]
    path = write_mixed(tmp_path / "unix", random, [b"Num RefCount", line % (7, b"/a b.sock")], others)
    monkeypatch.setattr(unix_sockets, "Path", lambda _: path)
    assert list(unix_sockets._listening_at("/a b.sock")) == ["socket:[7]"]


def test_mounts(random, tmp_path):
    others = [b"2 1 8:2 / /media/%s rw - vfat /dev/sdb1 rw" % make_name(random) for _ in range(10)]
    path = write_mixed(tmp_path / "mounts", random, [b"1 0 8:1 / / rw - ext4 /dev/sda1 rw"], others)
    assert find_disk(Path("/weavedb/file"), mounts=path) == "/dev/sda1"


def test_library_directories(random, tmp_path):
    others = [b"# " + make_name(random) for _ in range(10)]
    path = write_mixed(tmp_path / "ld.so.conf", random, [b"/opt/lib"], others)
    assert list(libraries._read_configuration(path)) == ["/opt/lib"]


def test_a_process_name_may_be_cut_inside_a_character(tmp_path):
    (tmp_path / "7/fd").mkdir(parents=True)
    (tmp_path / "7/comm").write_bytes("яя".encode()[:3] + b"\n")
    os.symlink("socket:[1]", tmp_path / "7/fd/3")
    assert find_socket_owner({"1"}, tmp_path).name == "я\ufffd"
