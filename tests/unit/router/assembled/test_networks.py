"""Shared networks: their subnets, their state on all hosts, and their effect on addresses and names."""

import asyncio
from unittest.mock import AsyncMock

import pytest

from tests.fakes.names import lookup
from tests.unit.router.assembled.hosts import ApiError, eventually, find_devices, settle
from weave_cli.base.constants import IPV6_OPTION
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.networks.subsystem import FREE_BLOCKS

_SHOP = find_devices("shop")
_PREFERRED = parse_cidr("172.16.0.0/16")


def list_duplicates(host):
    rows = host.report().get("DuplicateAddresses", ())
    return {row["Address"]: {user["NickName"]: user["IsRightful"] for user in row["Users"]} for row in rows}


async def test_new_subnet_is_where_applications_trust_proxies(mesh):
    host, other = await mesh.launch(2)
    subnet = parse_cidr(await host.create_network("shop"))
    assert _PREFERRED.covers(subnet)
    await settle()
    addresses = {await each.allocate("_", str(subnet)) for each in (host, other)}
    assert [parse_cidr(address).subnet for address in addresses] == [subnet, subnet]
    other.kernel.routes.append(subnet)  # to an exposed host
    await asyncio.sleep(10)
    assert _PREFERRED.covers(parse_cidr(await host.create_network("blog")))


@pytest.mark.parametrize("route", ["172.16.0.0/24", "172.16.0.0/12"])
async def test_new_subnet_is_elsewhere_if_another_host_has_a_route_there(mesh, route):
    host, other = await mesh.launch(2)
    other.kernel.routes.append(parse_cidr(route))
    assert parse_cidr("10.48.0.0/12").covers(parse_cidr(await host.create_network("shop")))


async def test_new_subnet_is_elsewhere_while_a_host_does_not_protect_the_preferred_range(mesh):
    """0.11.0 lists only blocks of 10.0.0.0/8."""
    host, old = await mesh.launch(2)
    old.router._peers.inquiries.handlers[FREE_BLOCKS] = AsyncMock(
        return_value={"freeBlocks": ["10.48.0.0/12"]}
    )
    assert parse_cidr("10.48.0.0/12").covers(parse_cidr(await host.create_network("shop")))


async def test_hosts_that_are_apart_choose_different_subnets(mesh):
    """With independent choices among the preferred subnets, two dozen on each side would collide."""
    hosts = await mesh.launch(2)
    for host in hosts:
        await host.allocate("_")
    await settle()
    for host in hosts:
        await host.stop()
    subnets = set()
    for host in hosts:
        await host.start()
        subnets |= {await host.create_network(f"{host.name}-{number}") for number in range(24)}
        await host.stop()
    assert len(subnets) == 48
    assert all(_PREFERRED.covers(parse_cidr(subnet)) for subnet in subnets)


async def test_chosen_subnet_avoids_the_routes_of_every_host(mesh):
    host, other = await mesh.launch(2)
    (response,) = await host.call("GET", f"/inquiry/{FREE_BLOCKS}")
    first, second, third, *_ = map(parse_cidr, response["content"]["freeBlocks"])
    host.kernel.routes += [first, _PREFERRED]
    other.kernel.routes.append(second)
    subnet = parse_cidr(await host.create_network("shop"))
    assert subnet.address in third.network
    await settle()
    assert (await other.list_networks())["shop"]["subnet"] == str(subnet)
    assert parse_cidr(await other.allocate("_", str(subnet))).subnet == subnet


async def test_chosen_subnet_avoids_the_addresses_of_an_absent_host(mesh):
    host, absent = await mesh.launch(2)
    await absent.stop()
    await eventually(lambda: not host.knows(absent))
    for number in range(6):
        subnet = await host.create_network(f"shop{number}")
        assert await host.call("GET", "/ipinfo/unreachable", subnet=subnet) == []


async def test_larger_subnet_that_was_defined_apart_is_refused_with_the_reason(mesh):
    host, other = await mesh.launch(2)
    await other.stop()
    await host.create_network("wiki", "10.48.0.0/28")
    await host.stop()
    await asyncio.sleep(5)
    await other.start()
    await other.create_network("blog", "10.48.0.0/27")
    await host.start()
    (overlap,) = await eventually(lambda: other.report().get("OverlappingNetworks"))
    assert overlap["Network"] == "blog"
    with pytest.raises(ApiError, match="because it overlaps another network"):
        await other.allocate("_", "10.48.0.0/27")
    assert await other.allocate("_", "10.48.0.0/28")


async def test_host_that_reports_no_free_blocks_keeps_a_new_subnet_inside_the_range(mesh):
    host, old = await mesh.launch(2)
    del old.router._peers.inquiries.handlers[FREE_BLOCKS]
    assert "No private subnet outside the range is free" in await host.call("PUT", "/network/shop")


async def test_network_survives_a_power_failure_and_keeps_its_names_apart(mesh):
    async def resolve():
        for container, address in (("c1", "10.32.0.5"), ("c2", "10.40.1.5")):
            await host.call("PUT", f"/name/{container}/{address}", fqdn="web.weave.local")
        return len(lookup(host.router._dns.registry, "web.weave.local.", (parse_cidr("10.32.0.0/12"),)))

    (host,) = await mesh.launch(1)
    await host.create_network("shop", "10.40.1.0/24")
    assert await resolve() == 1
    await host.lose_power()
    await host.start()
    assert (await host.list_networks())["shop"]["subnet"] == "10.40.1.0/24"
    assert await resolve() == 1
    await host.call("DELETE", "/network/shop")
    assert await resolve() == 2


async def test_hosts_learn_who_has_a_network(mesh):
    host, other = await mesh.launch(2)
    await host.create_network("shop", "10.32.1.0/24")
    await other.call("PUT", "/realm/name:shop")
    await settle()
    assert host.isolated_members == {_SHOP.vni: {other.name}}
    with pytest.raises(ApiError, match="network shop has containers on host2"):
        await host.call("DELETE", "/network/shop")
    rows = await host.call("GET", "/network/shop/hosts")
    assert [(row["nickname"], row["state"]) for row in rows] == [
        ("host1", "no-plugin"),
        ("host2", "no-plugin"),
    ]
    assert sum(row["freeAddresses"] for row in rows) == 254
    await other.stop()
    await eventually(lambda: not host.isolated_members)


async def test_weavedns_listens_on_the_bridge_of_a_defined_network(mesh):
    (host,) = await mesh.launch(1)
    await host.call("PUT", "/realm/name:shop")
    assert not host.kernel.is_listening_on(_SHOP.bridge)
    await host.create_network("shop", "10.32.1.0/24")
    assert host.kernel.is_listening_on(_SHOP.bridge)
    await host.stop()
    assert not host.kernel.is_listening_on(_SHOP.bridge)
    await host.start()
    assert host.kernel.is_listening_on(_SHOP.bridge)


async def test_plugin_is_told_of_a_new_network_and_of_the_stop(mesh):
    (host,) = await mesh.launch(1)
    revision = (await host.call("POST", "/network-watch"))["revision"]
    watch = asyncio.create_task(host.call("POST", "/network-watch", revision=revision))
    await host.create_network("shop", "10.32.1.0/24")
    response = await watch
    assert [row["name"] for row in response["networks"]] == ["shop"]
    watch = asyncio.create_task(host.call("POST", "/network-watch", revision=response["revision"]))
    (problem,) = await eventually(lambda: host.report().get("NetworkProblems"))
    assert (problem["Network"], problem["State"]) == ("shop", "pending")
    await host.stop()
    with pytest.raises(ApiError, match="the router is stopping"):
        await watch


async def test_removal_is_undone_for_a_host_that_was_away(mesh):
    host, away = await mesh.launch(2)
    await host.create_network("shop", "10.32.1.0/24")
    await away.run_container("web", address="10.32.1.9", network="shop")
    await away.stop()
    await eventually(lambda: not host.knows(away))
    await host.call("DELETE", "/network/shop")
    await away.start()
    await asyncio.sleep(25)
    assert not (await host.list_networks())["shop"].get("removed")


async def test_addresses_that_an_absent_host_may_use_differently_are_withheld(mesh):
    host, away = await mesh.launch(2)
    await host.create_network("shop", "192.168.50.0/26")
    await settle()
    await away.stop()
    await eventually(lambda: not host.knows(away))
    await host.call("DELETE", "/network/shop")
    former = parse_cidr((await host.list_networks())["shop"]["allocatedFrom"])
    await host.create_network("filler", str(former))
    await host.create_network("shop", "192.168.0.0/16")
    with pytest.raises(ApiError, match=r"may be in use on host2, which still has the subnet 192.168.50.0/26"):
        await host.call("PUT", "/ip/_/192.168.50.5/16")


async def withhold_addresses(host, away):
    """Stop the second host, and create a network of which it may use some addresses differently."""
    halves = {"shop": "192.168.50.0/29", "blog": "192.168.50.8/29"}
    for name, subnet in halves.items():
        await host.create_network(name, subnet)
    await settle()
    await away.stop()
    await eventually(lambda: not host.knows(away))
    for name in halves:
        await host.call("DELETE", f"/network/{name}")
    await host.create_network("wiki", "192.168.50.0/28")  # at most one half keeps its counterparts


def request_addresses(host):
    return [asyncio.create_task(host.call("POST", "/ip/_/192.168.50.0/28")) for _ in range(8)]


async def test_the_status_names_the_host_for_which_the_remaining_addresses_are_withheld(mesh):
    host, away = await mesh.launch(2)
    await withhold_addresses(host, away)
    assert "withheld" not in await host.call("GET", "/ipinfo/status")

    requests = request_addresses(host)
    await settle()
    reasons = (await host.call("GET", "/ipinfo/status"))["withheld"]
    assert "may be in use on host2, which still has the subnet" in reasons["192.168.50.0/28"]
    await away.start()
    assert len(set(await asyncio.gather(*requests))) == len(requests)
    assert "withheld" not in await host.call("GET", "/ipinfo/status")


@pytest.mark.parametrize("delay_s", [1, 3])
async def test_a_waiting_request_is_served_as_soon_as_addresses_are_no_longer_withheld(mesh, delay_s):
    """Otherwise the plugin's deadline could pass in between, and it would say that the subnet is full."""
    host, away = await mesh.launch(2)
    await withhold_addresses(host, away)
    requests = request_addresses(host)
    await asyncio.sleep(delay_s)
    await away.start()
    await eventually(lambda: not host.router.addresses.explain_withheld())
    _, waiting = await asyncio.wait(requests, timeout=0.6)
    assert not waiting


async def test_a_host_that_is_blocked_meanwhile_hands_out_no_withheld_address(mesh, monkeypatch):
    host, away = await mesh.launch(2)
    await withhold_addresses(host, away)
    requests = request_addresses(host)
    await away.start()
    _, waiting = await asyncio.wait(requests, timeout=2)
    assert waiting
    monkeypatch.setattr(host.router.addresses._allocator, "blocked_reason", lambda: "taken over")
    for request in waiting:
        with pytest.raises(ApiError, match="taken over"):
            await request


async def test_former_addresses_are_allocated_once_the_other_host_follows_the_change(mesh):
    host, _ = await mesh.launch(2)
    await host.create_network("shop", "192.168.50.0/26")
    await settle()
    await host.call("DELETE", "/network/shop")
    former = parse_cidr((await host.list_networks())["shop"]["allocatedFrom"])
    await host.create_network("filler", str(former))
    await host.create_network("shop", "192.168.0.0/16")
    await settle()
    await host.call("PUT", "/ip/_/192.168.50.5/16")
    assert (await host.call("GET", "/report"))["IPAM"]["ActiveIPs"] == 2


async def test_duplicate_address_is_reported_until_a_host_denies_it_or_is_silent(mesh):
    host, owner = await mesh.launch(2)
    address = await owner.run_container("web")
    await host.run_container("copy", address=address)
    await settle()
    duplicate = {address: {"host1": False, "host2": True}}
    assert list_duplicates(host) == list_duplicates(owner) == duplicate
    await asyncio.sleep(1)
    assert list_duplicates(host) == duplicate

    owner.kernel.remove_link("vethwlweb")
    await eventually(lambda: not list_duplicates(host))
    owner.kernel.add_container(f"{address}/12")
    await eventually(lambda: list_duplicates(host) and list_duplicates(owner))
    host.kernel.remove_link("vethwlcopy")
    await eventually(lambda: not list_duplicates(host) and not list_duplicates(owner))
    host.kernel.add_container(f"{address}/12")
    await eventually(lambda: list_duplicates(host))
    host.hear_nothing_from(owner)
    await eventually(lambda: not list_duplicates(host), 5)


async def test_release_of_another_host_comes_from_its_report(mesh, monkeypatch):
    (host,) = await mesh.launch(1)
    (old,) = mesh.add_hosts(1)
    monkeypatch.setattr("weave_cli.router.networks.monitor.__version__", "0.10.3")
    await old.start(host.address)
    await eventually(lambda: host.report().get("OtherVersions", {}).get(old.peer) == "0.10.3")


async def test_network_with_ipv6_needs_a_minimum_mtu(mesh):
    (host,) = await mesh.launch(1, "--mtu=1200")
    with pytest.raises(ApiError, match="the MTU on this host"):
        await host.create_network("shop", option=f"{IPV6_OPTION}=")


async def remove_network_during_a_long_absence(host, absent):
    await host.create_network("old", "10.90.0.0/24")
    await eventually(absent.router.networks.networks)
    await absent.stop()
    await eventually(lambda: not host.knows(absent))
    await host.call("DELETE", "/network/old")
    await host.create_network("new", "10.90.0.0/23")
    asyncio.get_running_loop().epoch += 8 * 86400


def list_defined(host):
    return [entry.name for entry in host.router.networks.networks() if not entry.definition.is_removed]


@pytest.mark.parametrize("restarts", [False, True])
async def test_host_that_was_off_for_over_a_week_does_not_restore_a_removed_network(mesh, restarts):
    host, absent = await mesh.launch(2)
    await remove_network_during_a_long_absence(host, absent)
    if restarts:
        await host.restart()
    await absent.start()
    await asyncio.sleep(40)
    assert list_defined(host) == list_defined(absent) == ["new"]
    assert (await host.allocate("_", "10.90.0.0/23")).startswith("10.90.")
    await asyncio.sleep(200)
    assert list(await host.list_networks()) == list(await absent.list_networks()) == ["new"]


async def test_host_that_joins_during_a_long_absence_learns_of_the_removal(mesh):
    host, absent = await mesh.launch(2)
    await remove_network_during_a_long_absence(host, absent)
    (newcomer,) = mesh.add_hosts(1)
    await newcomer.start(host.address)
    await asyncio.sleep(70)
    await host.stop()
    await absent.start()
    await absent.call("POST", "/connect", peer=newcomer.address)
    await asyncio.sleep(40)
    assert list_defined(newcomer) == list_defined(absent) == ["new"]
