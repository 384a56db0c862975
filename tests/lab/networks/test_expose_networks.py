"""`weave expose --network`: the host and admitted machines reach a network, and nothing else does."""

from __future__ import annotations

import re
import socket
from contextlib import contextmanager, suppress
from functools import partial
from itertools import product
from pathlib import Path

import pytest

from tests.lab.combinations.deployment import list_addresses
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.firewalls import firewalls_on, start_firewalld
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.operations import at_once, launch_joined, list_problems
from tests.lab.networks.exposures import FAMILIES, own_address, read_exposure, resolve, run, to

REFERENCE = Path(__file__).parents[3] / "docs/reference/expose.md"
#: Masquerading makes routed packets look like the host's own.
FLUSH_FILTER = """for program in iptables ip6tables; do
    $program -w -F; $program -w -P FORWARD ACCEPT
    $program -w -t nat -I POSTROUTING -o weaveex-+ -j MASQUERADE
done"""
FLUSH_MANGLE = "iptables -w -t mangle -F; ip6tables -w -t mangle -F"
FLUSH_REST = "for program in iptables ip6tables; do $program -w -t nat -F; $program -w -t raw -F; done"


@contextmanager
def open_pair(client, server, address, kind):
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with client.socket(family, kind) as sender, server.socket(family, kind) as listener:
        listener.bind(("", 0))
        sender.settimeout(0.5)
        listener.settimeout(0.5)
        yield sender, listener, (address, listener.getsockname()[1])


def connects(client, server, address):
    with open_pair(client, server, address, socket.SOCK_STREAM) as (sender, listener, target):
        listener.listen()
        return sender.connect_ex(target) == 0


def delivers(client, server, address):
    """Whether a datagram arrives. It needs no way back, and has the highest possible TTL."""
    with open_pair(client, server, address, socket.SOCK_DGRAM) as (sender, listener, target):
        option = (socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS) if ":" in address else (0, socket.IP_TTL)
        sender.setsockopt(*option, 255)
        with suppress(OSError):
            sender.sendto(b"probe", target)
            return bool(listener.recv(100))
    return False


def reaches_router(client, address):
    with client.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_STREAM) as sender:
        sender.settimeout(2)
        return sender.connect_ex((address, 6783)) == 0


def wait_for_path(*path):
    until(partial(connects, *path), 60, f"a connection to {path[-1]} succeeds")


def list_open(paths):
    results = at_once(*(lambda path=path: connects(*path) or delivers(*path) for path in paths.values()))
    return [name for name, is_open in zip(paths, results, strict=True) if is_open]


@pytest.fixture
def hosts(lab, three_hosts):
    """The exposed host, another member, and a machine without weave."""
    for host in three_hosts:
        lab.set_families(host, *FAMILIES)
    launch_joined(three_hosts[:2])
    yield three_hosts
    three_hosts[0].replace()
    three_hosts[2].sh("ip route flush proto static; ip -6 route flush proto static")


@pytest.mark.guarantees(
    "all ports of shop's containers, on all hosts",
    "the same, and programs on the host at its address on shop, including shop's names",
    "blocked; containers even if `--allow-from` covers them",
    "as the host's firewall allows; the ports between hosts are closed",
    "blocked: they can only respond to TCP and ping",
    "other networks and machines, through that address",
    "They hold while weave is stopped and the firewall is flushed",
    "on any interface that does not lead to containers",
    "`--no-dns` prevents this",
    "Only firewall rules keep other machines from the host's own address on shop",
)
def test_only_the_host_and_admitted_machines_get_in(lab, hosts):
    host1, host2, client = hosts
    host, outside = Namespace.of(host1), Namespace.of(client)
    subnets = {
        name: host1.run(f"weave network create --ipv6 {options} {name}").split()
        for name, options in (("shop", ""), ("vault", "--internal"))
    }
    api, db = run(host2, "api", "shop"), run(host2, "db", "vault")
    assert not connects(host, *to(api))

    server = host1.run("weave expose --network shop --no-dns")
    assert not read_exposure(host1, "shop")["DNSServer"], "it is what systemd-resolved would get"
    result = host1.sh("weave expose --network shop --dns -h gate.weave.local")
    assert result.stdout.strip() == server and f"server=/shop.weave.local/{server}" in result.stderr
    host1.run("weave expose --network vault")
    for container, family in product((api, db), FAMILIES):
        wait_for_path(host, *to(container, family))
    until(
        lambda: {to(api, 4)[1], to(api, 6)[1]} <= {*resolve(host1, "api.shop.weave.local", server)},
        20,
        "names",
    )
    assert not resolve(host1, "db.vault.weave.local", server)
    until(lambda: server in host2.run("weave dns-lookup gate"), 20, "the host's name is known")

    # Every client gets the routes that it would need.
    host1.run("sysctl -w net.ipv6.conf.all.forwarding=1")
    host1.run("docker network create --subnet 172.30.77.0/24 --ipv6 --subnet fd00:77::/64 local")
    local = run(host1, "local", "local")
    closed, admitted = {}, {}
    for index, family in enumerate(FAMILIES):
        lan = lab.switch.address if family == 4 else lab.switch.address6
        at_shop, at_vault = own_address(host1, "shop", family), own_address(host1, "vault", family)
        for subnet in subnets.values():
            client.run(f"ip route add {subnet[index]} via {lan(1)} proto static")
        host2.run(f"docker exec api ip route add {subnets['vault'][index]} via {at_shop}")
        host2.run(f"docker exec db ip -{family} route replace default via {at_vault}")
        host2.run(f"docker exec api ip route add {lan(3)} via {at_shop}")
        assert connects(api.namespace, host, at_shop) and delivers(host, *to(api, family))
        assert reaches_router(outside, lan(1)) and not reaches_router(api.namespace, at_shop)
        assert not connects(outside, host, at_shop)
        admitted[f"LAN to shop, IPv{family}"] = (outside, *to(api, family))
        closed |= {
            f"shop to vault, IPv{family}": (api.namespace, *to(db, family)),
            f"shop to LAN, IPv{family}": (api.namespace, outside, lan(3)),
            f"vault to shop, IPv{family}": (db.namespace, *to(api, family)),
            f"vault to the host, IPv{family}": (db.namespace, host, at_vault),
            f"vault to the host's LAN address, IPv{family}": (db.namespace, host, lan(1)),
            f"vault to LAN, IPv{family}": (db.namespace, outside, lan(3)),
            f"local container to shop, IPv{family}": (local.namespace, *to(api, family)),
            f"local container to vault, IPv{family}": (local.namespace, *to(db, family)),
            f"LAN to vault, IPv{family}": (outside, *to(db, family)),
        }
    assert list_open(closed | admitted) == []
    host1.run(f"weave expose --network shop --allow-from {host2.ip}/32")
    assert list_open(admitted) == [] and not resolve(client, "api.shop.weave.local", server)

    for sources in (f"{client.ip}/32 --allow-from {lab.switch.address6(3)}/128", "0.0.0.0/0,::/0"):
        assert host1.run(f"weave expose --network shop --allow-from {sources}") == server
        for path in admitted.values():
            wait_for_path(*path)
        assert to(api)[1] in resolve(client, "api.shop.weave.local", server)
        assert list_open(closed) == []
    (problem,) = list_problems(host1, "expose", "firewall", "ranges", "containers", "leftovers")
    assert problem.endswith(f"shop: host2 ({host2.ip}), host2 ({lab.switch.address6(2)})")
    assert "on shop, with DNS, open to 0.0.0.0/0 ::/0" in host1.run("weave status")
    for member in (host1, host2):
        assert_refused(member.sh("weave network rm shop"), "network shop is exposed on host1")

    shop, vault = (read_exposure(host1, name)["Device"] for name in subnets)
    at_vault = own_address(host1, "vault", 4)
    host1.run("docker stop weave")
    host1.run(FLUSH_FILTER)
    assert list_open(closed | admitted) == list(admitted)
    for flush in (FLUSH_MANGLE, FLUSH_REST):
        host1.run(flush)
        for container, family in product((api, db), FAMILIES):
            wait_for_path(host, *to(container, family))
        assert list_open(closed | admitted) == []
    mac = host1.run(f"cat /sys/class/net/{vault.replace('weaveex', 'weavebr')}/address")
    host2.run(f"docker exec db arp -s {at_vault} {mac}")
    assert list_open(closed) == [], "the bridge itself is no way into the host"
    host2.run(f"docker exec db arp -d {at_vault}")

    # Without the filters every path is open, so the probes work. The router restores everything.
    host1.run(f"tc qdisc del dev {shop} clsact; tc qdisc del dev {vault} clsact")
    for name, path in closed.items():
        until(partial(delivers, *path), 10, f"{name} is open")
    host1.run("docker start weave && weave status")
    for path in admitted.values():
        wait_for_path(*path)
    assert list_open(closed) == []


@pytest.mark.night
def test_an_exposure_lasts_until_it_is_hidden(two_hosts):
    host1, host2 = two_hosts
    launch_joined(two_hosts)
    subnet = host1.run("weave network create shop")
    api = run(host2, "api", "shop")

    def read_state():
        return host1.run("ls /sys/class/net; iptables-save | grep WEAVE; curl -s 127.0.0.1:6784/ip")

    before = read_state()
    host1.run(f"ip route add {subnet} via {host2.ip}")
    for arguments, message in (
        ("--network shpo", "no such shared network: 'shpo'"),
        ("--network ''", "no such shared network"),
        ("--network shop --allow-from fd00::/8", "has no IPv6"),
        ("--network shop", "overlaps with this host's route"),
    ):
        assert_refused(host1.sh(f"weave expose {arguments}"), message)
    host1.run(f"ip route del {subnet}")
    until(lambda: read_state() == before, 20, "only the route had a rule, which the router removes")

    address = host1.run(f"weave expose --network shop --allow-from {host2.ip}/32 -h gate.weave.local")
    exposure = read_exposure(host1, "shop")
    assert host2.sh(f"docker run --rm --net=shop --ip {address} busybox true").status != 0
    assert exposure["Device"] in host1.run("weave hide --dry-run --network shop")
    for change in (
        lambda: host1.run("weave hide; weave relaunch --recreate router", timeout=180),
        lambda: (host1.power_off(), host1.boot()),
        lambda: host1.run(f"ip link del {exposure['Device']}"),
        lambda: host1.run(
            "curl -fX DELETE --unix-socket /run/weave/router.sock localhost/ip/weave:expose:shop"
        ),
    ):
        change()
        until(
            lambda: "weave:expose:shop" in host1.sh("curl -s 127.0.0.1:6784/ip").stdout, 60, "it is recorded"
        )
        wait_for_path(Namespace.of(host1), *to(api))
        until(lambda: read_exposure(host1, "shop") == exposure, 20, "the exposure is unchanged")
        until(lambda: address in resolve(host1, "gate.weave.local", address), 20, "the host has its name")

    assert host1.run("weave hide --network shop") == address
    assert address not in [entry.ip for entry in list_addresses(Namespace.of(host1))]
    assert sorted(read_state().splitlines()) == sorted(before.splitlines())
    assert "not exposed" in host1.run("weave hide --network shop 2>&1")
    host2.run("docker rm -f api; weave network rm shop")


@pytest.mark.night
def test_the_documented_rules_admit_a_client_through_firewalld(two_hosts):
    host, client = two_hosts
    with firewalls_on(host):
        start_firewalld(host)
        host.restart_engine()
        host.run("weave launch", timeout=180)
        subnet = host.run("weave network create shop")
        api = run(host, "api", "shop")
        server = host.run(f"weave expose --network shop --allow-from {client.ip}/32")
        wait_for_path(Namespace.of(host), *to(api))

        commands = " && ".join(re.findall(r"(?m)^firewall-cmd .*", REFERENCE.read_text()))
        host.run(commands.replace("192.168.1.0/24", client.ip).replace("10.48.8.0/24", subnet), timeout=180)
        client.run(f"ip route add {subnet} via {host.ip}")
        try:
            for source in two_hosts:
                wait_for_path(Namespace.of(source), *to(api))
                assert to(api)[1] in resolve(source, "api.shop.weave.local", server)
        finally:
            client.run(f"ip route del {subnet}")
