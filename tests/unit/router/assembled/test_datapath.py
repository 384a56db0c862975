"""What the router asks of the host's network: its settings, its MTU, IPv6 and MAC addresses."""

import asyncio

import pytest

from tests.unit.router.assembled.hosts import eventually, settle
from weave_cli.base.constants import IPV6_OPTION
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.ipv6 import MIN_IPV6_MTU
from weave_cli.net.overlays import IPV6_OVERHEAD, VXLAN_OVERHEAD

_MTU = 1500 - VXLAN_OVERHEAD


def read_mtu(host):
    return host.kernel.config.mtu


async def test_options_reach_the_hosts_network(mesh):
    (host,) = mesh.add_hosts(1)
    host.use_password()
    options = (
        "--mtu=1300",
        "--docker-bridge=docker7",
        "--trusted-subnets=10.1.0.0/16",
        "--dns-follows-bridge",
    )
    await host.start(*options)
    first = host.kernel.configs[0]
    firewall = first.firewall
    assert (firewall.mesh_address, firewall.mesh_port) == (host.ip, mesh.port)
    assert (firewall.docker_bridge, firewall.control_address) == ("docker7", "127.0.0.1:0")
    assert firewall.dns_listen_address == "127.0.0.1"
    assert firewall.clear_sources == (parse_cidr("10.1.0.0/16"),)
    assert first.mtu == 1300 and first.tunnel and not first.uses_ipv6 and host.kernel.has_shortcut
    await host.stop()
    assert not host.kernel.has_shortcut
    await host.start("--no-shortcut", "--no-fastdp")
    assert not host.kernel.has_shortcut and not host.kernel.config.tunnel


async def test_hosts_agree_on_the_lowest_mtu_and_keep_it_while_its_owner_is_absent(mesh):
    (host,) = await mesh.launch(1)
    (narrow,) = mesh.add_hosts(1)
    narrow.kernel.underlay_mtu = 1400
    assert read_mtu(host) == _MTU
    await narrow.start(host.address)
    await narrow.allocate("web")
    await eventually(lambda: read_mtu(host) == _MTU - 100)
    assert host.report()["Router"]["Mtu"]["LoweredFor"] == narrow.nickname
    await narrow.stop()
    await asyncio.sleep(100)
    assert read_mtu(host) == _MTU - 100
    await host.call("DELETE", f"/peer/{narrow.nickname}")
    await eventually(lambda: read_mtu(host) == _MTU)


async def test_mtu_of_running_containers_is_lowered_only_with_a_plugin_that_keeps_it(mesh):
    (host,) = await mesh.launch(1)
    (narrow,) = mesh.add_hosts(1)
    host.kernel.container_mtu = _MTU
    narrow.kernel.underlay_mtu = 1400
    await narrow.start(host.address)
    await eventually(lambda: host.report()["Router"]["Mtu"]["Kept"] == _MTU)
    assert read_mtu(host) == _MTU
    with await host.register_daemon("proxy"), await host.register_daemon("plugin?keeps-mtus=false"):
        await asyncio.sleep(10)
        assert read_mtu(host) == _MTU
    with await host.register_daemon("plugin?keeps-mtus=true"):
        await eventually(lambda: read_mtu(host) == _MTU - 100)


async def test_network_with_ipv6_raises_the_mtu_to_its_minimum(mesh):
    host, narrow = mesh.add_hosts(2)
    await host.start()
    await narrow.start("--mtu=1000", host.address)
    await eventually(lambda: read_mtu(host) == 1000)
    await asyncio.sleep(5)
    await host.create_network("shop", option=f"{IPV6_OPTION}=")
    await eventually(lambda: read_mtu(host) == MIN_IPV6_MTU, 1)


async def test_ipv6_between_two_hosts_lowers_the_mtu_and_is_remembered_by_all(mesh):
    dual, ipv4, ipv6 = mesh.add_hosts(3)
    await dual.start("--host=::")
    await ipv4.start(f"--port={mesh.reserve_port()}", dual.address)
    await eventually(lambda: ipv4.reaches(dual))
    assert read_mtu(dual) == _MTU and not dual.kernel.config.uses_ipv6
    await ipv6.start("--host=::1", f"--port={mesh.reserve_port()}", f"[::1]:{mesh.port}")
    await eventually(lambda: read_mtu(dual) == _MTU - IPV6_OVERHEAD)
    await eventually(lambda: dual.kernel.config.uses_ipv6 and ipv4.kernel.config.uses_ipv6)
    await ipv4.lose_power()
    await ipv4.start(f"--port={mesh.reserve_port()}")
    assert ipv4.kernel.configs[0].uses_ipv6


@pytest.mark.parametrize("is_restart", [False, True])
async def test_host_without_ipv4_expects_ipv6_unless_it_restarts(mesh, is_restart):
    (host,) = mesh.add_hosts(1)
    host.kernel.addresses = ["2001:db8::1"]
    host.kernel.has_sentinel = is_restart
    await host.start("--host=::")
    assert read_mtu(host) == _MTU - (0 if is_restart else IPV6_OVERHEAD)
    await host.restart("--host=::")
    assert host.kernel.config.uses_ipv6 != is_restart


@pytest.mark.parametrize("uses_ipv6", [True, False])
async def test_silent_neighbour_is_dialled_by_ipv6_only_if_the_mesh_uses_that(mesh, uses_ipv6):
    host, other = mesh.add_hosts(2)
    port = mesh.reserve_port()
    other.kernel.addresses.append("::1")
    if uses_ipv6:
        host.kernel.addresses = ["::1"]
    await host.start("--host=::")
    await other.start("--host=::", f"--port={port}", host.address)
    await eventually(lambda: host.reaches(other))
    attempts = host.refuse_to_dial()
    host.hear_nothing_from(other)
    await eventually(lambda: host.report()["Router"]["SilentPeers"])
    await settle()
    assert (f"[::1]:{port}" in attempts) == uses_ipv6


async def test_host_that_must_not_use_ipv6_does_not_listen_on_it(mesh):
    (host,) = mesh.add_hosts(1)
    host.kernel.ipv6_error = "ip6tables is missing"
    await host.start("--host=")
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("::1", mesh.port)


async def test_mac_address_of_a_stopped_container_is_forgotten_everywhere(mesh):
    host, other = await mesh.launch(2)
    await asyncio.sleep(3)
    mac = bytes.fromhex("02000000002a")
    host.kernel.fdb_events.send(mac)
    await settle()
    assert host.forgotten_macs == other.forgotten_macs == [(host.name, {mac})]
