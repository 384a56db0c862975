"""What the subsystems bring to the router, and in which order. Peers and clients can see that order."""

from tests.fakes.placements import make_placement
from tests.unit.router.assembled.hosts import eventually
from tests.unit.router.assembled.test_placements import place


async def test_channels_are_opened_in_a_fixed_order(mesh):
    (host,) = await mesh.launch(1, is_encrypted=True)
    assert list(host.router._context.node._channels._gossipers) == [
        *("digests", "topology", "rejections", "witness", "members", "name-conflicts"),
        *("merging", "IPallocation", "leases", "founding"),
        *("nameserver", "nameserver6", "containers", "discovery"),
        *("ipv6", "mtu", "network-hosts", "networks", "mac-withdrawals", "placements"),
        *("weave-inquiry", "whereabouts"),
    ]


async def test_router_only_relays_the_channels_of_subsystems_that_are_off(mesh):
    (host,) = mesh.add_hosts(1)
    await host.start("--no-dns", "--ipalloc-range=")
    assert list(host.router._context.node._channels._gossipers) == [
        *("digests", "topology", "rejections", "witness", "name-conflicts"),
        *("ipv6", "mtu", "network-hosts", "networks", "mac-withdrawals", "placements"),
        *("weave-inquiry", "whereabouts"),
    ]


async def test_timers_run_in_a_fixed_order(mesh):
    (host,) = await mesh.launch(1, is_encrypted=True)
    assert [type(entry._source).__name__ for entry in host.router._context.pump._timer_sources] == [
        "MeshNode",
        *("Founding", "Merging", "Allocator", "Leases"),
        *("NameRegistry", "RecordReplicator"),
        "PlacementSubsystem",
        *("PeerContacts", "PeerFinder"),
    ]


async def test_keys_of_the_report_keep_their_order(mesh):
    (host,) = await mesh.launch(1, "--only-networks=shop", is_encrypted=True)
    await host.call("POST", "/expose/10.32.9.1/24")
    await place(host, make_placement("db"))
    await eventually(lambda: "Mtu" in host.report()["Router"])
    host.set_writable(False)
    host.router._context.store.save_text("key", "value")
    host.router._context.pump.run()
    report = host.report()
    assert list(report) == [
        *("Ready", "Version", "VersionCheck", "Router"),
        *("IPAM", "DNS", "Exposures", "OnlyNetworks", "Placements", "Storage"),
    ]
    assert list(report["Router"])[-3:] == ["Mtu", "Members", "IsAdmitted"]
