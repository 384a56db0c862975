"""`weave expose`: the host's interfaces, firewall rules, names and DNS listeners."""

import asyncio
from dataclasses import replace

import pytest

from tests.unit.router.assembled.hosts import ApiError, ask_dns, eventually, find_devices, read_answer, settle
from weave_cli.base.constants import IP_RANGE_OPTION, IPV6_OPTION, MTU_OPTION
from weave_cli.base.errors import HostError
from weave_cli.diagnosis.exposures import describe_exposure, list_no_longer_admitted
from weave_cli.net.addresses import parse_any_cidr, parse_cidr
from weave_cli.router.expose import dns_listeners

_SHOP = find_devices("shop")


async def expose_shop(mesh, **form):
    """Launch a host that is exposed on the network `shop`, at 10.32.1.1."""
    (host,) = await mesh.launch(1)
    await host.create_network("shop", "10.32.1.0/24")
    await host.call("PUT", "/exposure/shop", **form)
    return host


def list_rules(host):
    rules = host.kernel.config.firewall.isolated_exposures
    return [(rule.device, str(rule.cidr), *map(str, rule.allow_from)) for rule in rules]


def list_addresses(host):
    return [str(cidr) for link in host.kernel.list_exposure_links() for cidr in link.cidrs]


async def list_owners(host):
    return {row["containerid"] for row in (await host.call("GET", "/ip"))["owned"]}


async def resolve_at(host, address, name):
    return read_answer(await ask_dns("127.0.0.1", host.kernel.dns_ports[address], name)).data


async def assert_no_listener(host, address):
    with pytest.raises(ConnectionRefusedError):
        await asyncio.open_connection("127.0.0.1", host.kernel.dns_ports[address])


async def assert_not_exposed(host):
    assert await host.call("GET", "/exposure") == list_addresses(host) == list_rules(host) == []
    assert await list_owners(host) == {"first"}
    assert not host.kernel.networks and not host.list_names()


async def test_exposure_is_created_changed_and_removed(mesh):
    host = await expose_shop(mesh, allow_from="192.168.1.0/24", dns=True, fqdn="nas.weave.local")
    status = {
        "Network": "shop",
        "Device": _SHOP.exposure,
        "Addresses": ["10.32.1.1/24"],
        "AllowFrom": ["192.168.1.0/24"],
        "Domain": "weave.local",
        "DNSServer": "10.32.1.1",
        "Error": "",
    }
    assert await host.call("GET", "/exposure") == host.report()["Exposures"] == [status]
    assert list_addresses(host) == ["10.32.1.1/24"]
    assert list_rules(host) == [(_SHOP.exposure, "10.32.1.1/24", "192.168.1.0/24")]
    assert await resolve_at(host, "10.32.1.1", "nas.weave.local") == ["10.32.1.1"]

    changed = await host.call("PUT", "/exposure/shop", fqdn="files.weave.local")
    assert changed == [status | {"AllowFrom": [], "Domain": "", "DNSServer": ""}]
    assert list_rules(host) == [(_SHOP.exposure, "10.32.1.1/24")]
    assert host.list_names() == {"nas", "files"}
    await assert_no_listener(host, "10.32.1.1")

    await host.call("DELETE", "/exposure/shop")
    await assert_not_exposed(host)
    await host.lose_power()
    await host.start()
    await assert_not_exposed(host)


async def test_interface_follows_the_options_of_the_network(mesh):
    (host,) = await mesh.launch(1)
    options = [f"{IPV6_OPTION}=fd00:1::/64", f"{IP_RANGE_OPTION}=fd00:1:0:0:1::/80", f"{MTU_OPTION}=1300"]
    await host.create_network("shop", "10.32.1.0/24", option=options, internal="true")
    await host.call("PUT", "/exposure/shop", allow_from="fd00:2::/64")
    (link,) = host.kernel.list_exposure_links()
    assert (link.is_internal, link.max_mtu) == (True, 1300)
    assert link.cidr6.prefix_len == 64 and link.cidr6.address in parse_any_cidr("fd00:1:0:0:1::/80").network

    host.kernel.ipv6_error = "ip6tables is missing"
    await host.restart()
    assert list_addresses(host) == ["10.32.1.1/24"]
    with pytest.raises(ApiError, match="cannot admit fd00:2::/64: network shop has no IPv6 on this host"):
        await host.call("PUT", "/exposure/shop", allow_from="fd00:2::/64")


async def test_refused_exposure_changes_nothing(mesh):
    (host,) = await mesh.launch(1)
    with pytest.raises(ApiError, match="there is no network 'shop'"):
        await host.call("PUT", "/exposure/shop")
    await host.create_network("shop", "10.32.1.0/24")

    for routes in (host.kernel.connected_routes, host.kernel.routes):
        routes.append(parse_cidr("10.32.1.0/24"))
        with pytest.raises(ApiError, match="overlaps with this host's route"):
            await host.call("PUT", "/exposure/shop")
        await assert_not_exposed(host)
        routes.clear()
    assert not host.kernel.wires, "no bridge was created"

    host.kernel.exposure_error = "this kernel has no tc filters"
    with pytest.raises(ApiError, match="no tc filters"):
        await host.call("PUT", "/exposure/shop", fqdn="nas.weave.local")
    await assert_not_exposed(host)


async def test_later_route_is_reported_and_the_interface_stays(mesh, caplog):
    host = await expose_shop(mesh)
    host.kernel.routes.append(parse_cidr("10.32.1.0/25"))
    (status,) = await host.call("PUT", "/exposure/shop", allow_from="192.168.1.0/24")
    assert status["Error"] == (
        "subnet 10.32.1.0/24 overlaps with this host's route 10.32.1.0/25."
        " Create the network with another subnet, or remove the route, if no other traffic needs it."
    )
    assert list_addresses(host) == ["10.32.1.1/24"]
    await asyncio.sleep(25)
    assert sum("cannot expose this host" in message for message in caplog.messages) == 1
    host.kernel.routes.clear()
    await eventually(lambda: not host.report()["Exposures"][0]["Error"])


async def test_exposure_returns_after_a_restart_and_after_a_power_failure(mesh):
    host = await expose_shop(mesh, dns=True, fqdn="nas.weave.local")
    await host.call("PUT", "/exposure/shop", dns=True, allow_from="192.168.1.0/24")
    rules = list_rules(host)
    await host.stop()
    await assert_no_listener(host, "10.32.1.1")
    leftover = find_devices("gone")
    host.kernel.links[leftover.exposure] = replace(host.kernel.links[_SHOP.exposure], network=leftover)

    earlier = len(host.kernel.configs)
    host.may_finish_start.clear()
    await host.start()
    assert list_addresses(host) == ["10.32.1.1/24"]
    listing = asyncio.create_task(host.call("GET", "/exposure"))
    await settle()
    await host.finish_start()
    assert host.kernel.configs[earlier].firewall.isolated_exposures, "connections stay admitted"
    assert (await listing)[0]["Addresses"] == ["10.32.1.1/24"]

    await host.lose_power()
    await host.start()
    assert (list_addresses(host), list_rules(host)) == (["10.32.1.1/24"], rules)
    assert await resolve_at(host, "10.32.1.1", "nas.weave.local") == ["10.32.1.1"]
    host.kernel.remove_link(_SHOP.exposure)
    await eventually(lambda: list_addresses(host))


@pytest.mark.parametrize(("method", "addresses"), [("PUT", ["10.32.1.1/24"]), ("DELETE", [])])
async def test_change_waits_for_the_start(mesh, method, addresses):
    host = await expose_shop(mesh)
    host.may_finish_start.clear()
    await host.restart()
    change = asyncio.create_task(host.call(method, "/exposure/shop"))
    await settle()
    assert list_addresses(host) == ["10.32.1.1/24"] and "weave:expose:shop" in await list_owners(host)
    await host.finish_start()
    await change
    assert list_addresses(host) == addresses


async def test_lost_address_is_claimed_again_or_replaced(mesh):
    host = await expose_shop(mesh, fqdn="nas.weave.local")
    await host.call("DELETE", "/ip/weave:expose:shop")
    await asyncio.sleep(3)
    assert list_addresses(host) == ["10.32.1.1/24"] and "weave:expose:shop" in await list_owners(host)

    await host.call("DELETE", "/ip/weave:expose:shop")
    await host.call("PUT", "/ip/other/10.32.1.1/24")
    await asyncio.sleep(3)
    assert list_addresses(host) == ["10.32.1.2/24"]
    assert (await host.resolve("nas.weave.local")).data == ["10.32.1.2"]

    await host.allocate("filler", "10.32.1.0/24")
    await host.call("DELETE", "/ip/other")
    await host.call("DELETE", "/ip/weave:expose:shop")
    await asyncio.sleep(3)
    assert list_addresses(host) == ["10.32.1.2/24"], "the new address is the stored one"


async def test_change_and_repair_keep_the_other_exposures(mesh):
    host = await expose_shop(mesh)
    await host.create_network("bank", "10.32.2.0/24")
    await host.call("PUT", "/exposure/bank")
    await host.call("DELETE", "/ip/weave:expose:bank")
    await asyncio.sleep(3)
    assert sorted(list_addresses(host)) == ["10.32.1.1/24", "10.32.2.1/24"]
    host.set_writable(False)
    with pytest.raises(ApiError, match="cannot write"):
        await host.call("PUT", "/exposure/bank", allow_from="192.168.1.0/24")
    assert [row["AllowFrom"] for row in host.report()["Exposures"]] == [[], []]
    with pytest.raises(ApiError, match=r"the change is in effect.*cannot write"):
        await host.call("DELETE", "/exposure/bank")
    assert list_addresses(host) == ["10.32.1.1/24"]
    host.set_writable(True)
    await asyncio.sleep(2)
    assert [row["Network"] for row in host.report()["Exposures"]] == ["shop"]


async def test_exposure_waits_while_no_address_is_free(mesh):
    (host,) = await mesh.launch(1)
    await host.create_network("shop", "10.32.1.0/30")
    await host.call("PUT", "/exposure/shop")
    await host.allocate("web", "10.32.1.0/30")
    await host.call("DELETE", "/ip/weave:expose:shop")
    await host.call("PUT", "/ip/db/10.32.1.1/30")
    await eventually(lambda: host.report()["Exposures"][0]["Error"] == "waiting for an address", 3)
    assert list_addresses(host) == [], "another container has the address"
    await asyncio.sleep(20)
    await host.call("DELETE", "/ip/db")
    await eventually(lambda: list_addresses(host) == ["10.32.1.1/30"])


async def test_an_address_that_is_lost_during_a_repair_leaves_the_interface_first(mesh, monkeypatch):
    async def lose_address_once():
        monkeypatch.setattr(expose, "_update_listeners", update_listeners)
        await host.call("DELETE", "/ip/weave:expose:shop")
        await host.call("PUT", "/ip/db/10.32.1.1/30")
        is_lost.set()

    (host,) = await mesh.launch(1)
    await host.create_network("shop", "10.32.1.0/30")
    await host.call("PUT", "/exposure/shop")
    await host.allocate("web", "10.32.1.0/30")
    await asyncio.sleep(1)
    expose, is_lost = host.router.expose, asyncio.Event()
    update_listeners = expose._update_listeners
    monkeypatch.setattr(expose, "_update_listeners", lose_address_once)
    await eventually(is_lost.is_set)
    await eventually(lambda: list_addresses(host) == [], 5)


@pytest.mark.acts("end an exposure")
async def test_exposure_ends_if_its_network_is_removed_during_a_power_failure(mesh):
    other, host = await mesh.launch(2)
    await host.create_network("shop", "10.32.1.0/24")
    await host.call("PUT", "/exposure/shop")
    await host.lose_power()
    await eventually(lambda: not other.knows(host))
    await other.call("DELETE", "/network/shop")
    host.kernel.exposure_error = "the interface cannot be created"  # or the host would restore the network
    await host.start()
    await eventually(lambda: "Exposures" not in host.report(), 60)
    await assert_not_exposed(host)


async def test_other_hosts_learn_of_an_exposure(mesh):
    host, other = await mesh.launch(2)
    await host.create_network("shop", "10.32.1.0/24")
    (status,) = await host.call("PUT", "/exposure/shop")
    await settle()
    rows = await other.call("GET", "/network/shop/hosts")
    assert [row["exposure"] for row in rows] == [None, {"addresses": status["Addresses"], "allowFrom": []}]
    (response,) = await other.call("GET", "/inquiry/exposed", about=["shop", "bank"])
    assert response["content"]["exposed"] == ["shop"]


async def test_automatic_network_is_exposed_with_dns_also_after_a_power_failure(mesh):
    (host,) = await mesh.launch(1, "--ipv6")
    address = await host.run_container("web")
    await host.call("POST", "/expose/10.32.0.9/12")
    (status,) = await host.call("PUT", "/exposure", dns=True)
    assert (status["Network"], status["Device"], status["AllowFrom"]) == ("", "weave", [])
    assert status["DNSServer"] == "10.32.0.9"
    assert await resolve_at(host, "10.32.0.9", "web.weave.local") == [address]
    exposures = host.kernel.config.firewall.exposures
    assert [str(exposure.cidr) for exposure in exposures] == status["Addresses"] and len(exposures) == 2

    await host.lose_power()
    await host.start("--ipv6")
    assert host.kernel.config.firewall.exposures == exposures
    assert await host.call("GET", "/exposure") == [status]
    await host.call("DELETE", "/expose/10.32.0.9/12")
    await assert_no_listener(host, "10.32.0.9")


async def test_status_tells_apart_the_lists_of_addresses_on_the_automatic_network(mesh):
    (host,) = await mesh.launch(1)

    async def expose(cidr, *sources):
        await host.call("POST", f"/expose/{cidr}", allow_from=sources)
        (status,) = await host.call("GET", "/exposure")
        return status

    lan, both = "192.168.1.0/24", "10.2.1.9/24 10.2.2.9/24 on weave"
    await expose("10.2.1.9/24", lan)
    one_open = await expose("10.2.2.9/24")
    assert describe_exposure(one_open) == f"{both}, 10.2.1.9/24 open to {lan}"
    both_open = await expose("10.2.2.9/24", lan)
    assert describe_exposure(both_open) == f"{both}, open to {lan}"
    assert list_no_longer_admitted(one_open, both_open) == []
    assert list_no_longer_admitted(both_open, one_open) == [lan]
    wider = await expose("10.2.2.9/24", "192.168.0.0/16")
    assert list_no_longer_admitted(both_open, wider) == []
    assert list_no_longer_admitted(wider, both_open) == ["192.168.0.0/16"]


async def test_an_address_is_open_to_the_sources_of_its_subnet_and_family(mesh):
    (host,) = await mesh.launch(1, "--ipv6")
    await host.call("POST", "/expose/10.32.0.9/12", allow_from="192.168.1.0/24")
    await host.call("POST", "/expose/10.32.0.10/12")
    (before,) = await host.call("GET", "/exposure")
    assert len(before["Addresses"]) == 4
    assert describe_exposure(before).endswith("on weave, open to 192.168.1.0/24")
    await host.call("POST", "/expose/10.2.2.9/24")
    (after,) = await host.call("GET", "/exposure")
    assert describe_exposure(after).endswith(
        "on weave, 10.32.0.9/12 open to 192.168.1.0/24, 10.32.0.10/12 open to 192.168.1.0/24"
    )
    assert list_no_longer_admitted(before, after) == []


async def test_listener_starts_when_its_port_becomes_free(mesh, monkeypatch):
    def refuse(address, port):
        raise HostError("the port is in use")

    (host,) = await mesh.launch(1)
    await host.call("POST", "/expose/10.32.0.9/12")
    with monkeypatch.context() as patches:
        patches.setattr(dns_listeners, "take_exposed_sockets", refuse)
        (status,) = await host.call("PUT", "/exposure", dns=True)
        await settle()
    assert (status["DNSServer"], status["Error"]) == ("", "the port is in use")
    await eventually(lambda: host.report()["Exposures"][0]["DNSServer"])
