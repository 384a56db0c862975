"""The router registers the names that a container's record carries, and other hosts get them as entries."""

import json

from tests.unit.router.assembled.hosts import settle

_ADDRESS = "10.32.0.5"


async def put(host, *names, **fields):
    """Put a record. Without names, it lacks their key, as does one from the daemons of 0.11.0."""
    endpoint = {"NetworkID": "name:weave", "Addresses": [_ADDRESS]}
    record = {"ContainerID": "c1", "Name": "web", "Endpoints": [endpoint]}
    if names:
        record["DomainNames"] = [{"Address": _ADDRESS, "Names": names, **fields}]
    await host.call("PUT", "/container/c1", record=json.dumps(record))
    await settle()


async def test_other_hosts_get_the_valid_names_as_entries_and_not_in_the_record(mesh):
    host, other = await mesh.launch(2)
    await put(host, "web", "WEB", "a,b", "www.example.org.", Hostname="zoo.weave.local.")
    assert host.list_names() == other.list_names() == {"web", "zoo"}
    assert other.router._dns.registry.reverse(0x0A200005) == "zoo.weave.local."
    assert [stored.record.domain_names for stored in other.router._dns.records.table] == [None]
    await put(host, "web", LocalSubnet="10.32.0.0/24")
    assert (host.list_names(), other.list_names()) == ({"web"}, set())
    await host.call("DELETE", "/container/c1")
    assert not host.list_names()


async def test_names_are_shared_once_their_address_is_no_longer_local(mesh):
    host, other = await mesh.launch(2)
    await put(host, "web", "www", LocalSubnet="10.32.0.0/24")
    await put(host, "web", "www")
    assert host.list_names() == other.list_names() == {"web", "www"}


async def test_a_hostname_may_be_the_domain_itself(mesh):
    (host,) = await mesh.launch(1)
    await put(host, "web", Hostname="weave.local.")
    assert await host.resolve("weave.local") == ("NOERROR", [_ADDRESS])


async def test_a_record_that_states_no_names_changes_none(mesh):
    (host,) = await mesh.launch(1)
    await host.call("PUT", f"/name/c1/{_ADDRESS}", fqdn="given.weave.local")
    await put(host, "web")
    await put(host)
    assert host.list_names() == {"web", "given"}
    await put(host, "shop")
    assert host.list_names() == {"shop", "given"}


async def test_the_first_record_after_a_restart_replaces_the_former_names(mesh):
    (host,) = await mesh.launch(1)
    await put(host, "web", "old")
    await host.stop()
    await host.start()
    assert await host.resolve("old.weave.local") == ("NOERROR", [_ADDRESS])
    await put(host, "web")
    assert host.list_names() == {"web"}
    assert await host.resolve("old.weave.local") == ("NXDOMAIN", [])
