"""A container that returns with the same address, on either host, is reached without a cache expiring."""

from ipaddress import ip_network

import pytest

from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import report
from tests.lab.helpers.queries import ask_router, enter, find_pid
from tests.lab.networks.shared import run_on
from tests.lab.programs.dns_client import a, ask

#: The client then never checks an ARP entry, so only an announcement can correct it.
_KEEP_ARP_ENTRIES = "sysctl -w net.ipv4.neigh.ethwe0.base_reachable_time_ms=3600000"


def start_clients(hosts, network):
    for host in hosts:
        run_on(host, "client", network)
        host.run(f"nsenter --target {find_pid(host, 'client')} --net {_KEEP_ARP_ENTRIES}")


def check_reached(hosts, ip):
    for host in hosts:
        wait_for_ping(host, "client", ip)


def read_mac(host, container):
    return host.run(f"{enter(host, container)} cat /sys/class/net/ethwe0/address")


def has_fdb_entry(host, mac):
    return mac in host.run("bridge fdb show")


def stop_and_check_forgotten(host, other, command):
    """The other host forgets the MAC address of `db`, which a bridge would keep for five minutes."""
    mac = read_mac(host, "db")
    assert has_fdb_entry(other, mac), "the MAC address was learned"
    host.run(command)
    until(lambda: not has_fdb_entry(other, mac), 30, f"the MAC address is forgotten after {command}")


def check_moves(hosts, network, ip):
    host1, host2 = hosts
    run_on(host1, "db", network, f"--ip {ip}")
    start_clients(hosts, network)
    check_reached(hosts, ip)
    for stop, start in (
        ("docker stop db", "docker start db"),
        (f"docker network disconnect {network} db", f"docker network connect --ip {ip} {network} db"),
    ):
        stop_and_check_forgotten(host1, host2, stop)
        host1.run(start)
        check_reached(hosts, ip)
    for old, new, options in ((host1, host2, ""), (host2, host1, "--mac-address 02:00:00:00:00:99")):
        stop_and_check_forgotten(old, new, "docker rm -f db")
        run_on(new, "db", network, f"--ip {ip} {options}")
        check_reached(hosts, ip)


@pytest.mark.night
def test_a_container_that_comes_back_is_reached_through_vxlan(launched_pair):
    check_moves(launched_pair, "weave", "10.32.7.7")


def test_a_container_that_comes_back_is_reached_on_an_encrypted_network(joined_pair):
    shop = next(row for row in ask_router(joined_pair[0], "/network") if row["name"] == "shop")
    check_moves(joined_pair, "shop", str(ip_network(shop["subnet"])[200]))


def test_a_host_that_loses_power_is_forgotten_before_its_connection_ends(lab, joined_pair):
    """A cut link looks the same to the other host, and is reversible."""
    host1, host2 = joined_pair
    far, near = (
        run_on(host, f"db{host.number}", "shop", "--network-alias www.weave.local") for host in joined_pair
    )

    def resolves_to(name, *wanted):
        return ask(host2, a(f"{name}.weave.local.")) == [("NOERROR", sorted(wanted))]

    until(lambda: resolves_to("www", far, near), 30, "both containers have the name")
    wait_for_ping(host2, "db2", far)
    mac = read_mac(host1, "db1")
    assert has_fdb_entry(host2, mac), "the MAC address was learned"
    ended = report(host2)["Router"]["TerminationCount"]

    lab.cut(host1)
    until(lambda: not has_fdb_entry(host2, mac) and resolves_to("www", near), 30, "the host is forgotten")
    assert resolves_to("db1", far), "the only address of a name stays"

    lab.heal(host1)
    until(lambda: resolves_to("www", far, near), 60, "weaveDNS answers with the host's containers again")
    wait_for_ping(host2, "db2", far, timeout=60)
    assert report(host2)["Router"]["TerminationCount"] == ended, "the connection survived"
