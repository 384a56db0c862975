"""The IPAM driver, called as Docker calls it."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from tests.fakes.until import until
from tests.unit.plugin.drivers import POOL, running_drivers
from weave_cli.addresses.states import State, Trigger
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router_api.aio import ROUTER_NOT_RUNNING
from weave_cli.router_api.error_reasons import Reason
from weave_cli.router_api.responses import AllocatorState


async def test_address_request_waits_for_the_router_at_boot(tmp_path: Path) -> None:
    async with running_drivers(tmp_path, grace_s=20) as host:
        await host.router.stop()
        requesting = asyncio.create_task(host.request())
        await asyncio.sleep(0.3)
        assert not requesting.done()
        await host.router.start()
        assert await requesting == "10.32.0.1/12"


async def test_missing_router_at_boot_is_reported_before_the_deadline(tmp_path: Path) -> None:
    async with running_drivers(tmp_path, grace_s=20, limit_s=0.5) as host:
        await host.router.stop()
        with pytest.raises(RouterError, match=r"within .* the weave router is not running"):
            await host.request()


async def test_pool_defaults_to_the_routers_subnet(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        reply = await host.call(
            "IpamDriver.RequestPool", AddressSpace="weavelocal", Pool="", SubPool="", Options={}, V6=False
        )
        assert reply == {
            "PoolID": POOL,
            "Pool": "10.32.0.0/12",
            "Data": {"com.docker.network.gateway": "10.32.0.0/12"},
        }


async def test_repeated_default_pool_requests_end_with_advice(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:

        async def request_pools(times: int) -> None:
            for _ in range(times):
                await host.call("IpamDriver.RequestPool", Pool="")

        await request_pools(49)
        await host.call("NetworkDriver.CreateNetwork", NetworkID="n" * 64, Options={}, IPv4Data=[])
        await request_pools(49)
        await host.call("IpamDriver.ReleasePool", PoolID=POOL)
        await request_pools(49)
        with pytest.raises(UsageError, match=r"--subnet 10\.32\.0\.0/12$"):
            await request_pools(1)
        await request_pools(1)


async def test_addresses_from_a_range_have_the_subnets_prefix_length(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        pool = await host.call("IpamDriver.RequestPool", Pool="10.40.0.0/16", SubPool="10.40.3.0/24")
        assert await host.request(PoolID=pool["PoolID"]) == "10.40.3.1/16"
        assert await host.request(PoolID=pool["PoolID"], Address="10.40.9.9") == "10.40.9.9/16"
        assert sorted(host.router.owned) == ["10.40.3.1", "10.40.9.9"]


async def test_pool_id_of_weave_1_4_still_works(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        assert await host.request(PoolID="weavepool") == "10.32.0.1/12"
        await host.release("10.32.0.1", "weavepool")
        assert host.router.owned == {}


async def test_default_gateway_allocates_no_address(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        gateway = {"RequestAddressType": "com.docker.network.gateway"}
        assert await host.request(Options=gateway) == "10.32.0.0/12"
        assert host.router.owned == {}
        await host.release("10.32.0.0")
        assert not any(request.startswith("DELETE") for request in host.router.requests)
        assert await host.request(Options=gateway, Address="10.32.0.1") == "10.32.0.1/12"
        assert list(host.router.owned) == ["10.32.0.1"]


async def test_hosts_share_the_gateway_of_a_network_that_each_of_them_creates(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        host.router.foreign[parse_address("10.40.0.1")] = "host2"
        gateway = {"RequestAddressType": "com.docker.network.gateway"}
        pool = "weave-10.40.0.0/24-10.40.0.0/24"
        assert await host.request(PoolID=pool, Address="10.40.0.1", Options=gateway) == "10.40.0.1/24"
        assert host.saved() == {}
        with pytest.raises(RouterError, match="belongs to host2"):
            await host.request(PoolID=pool, Address="10.40.0.1")


async def test_address_of_another_host_is_refused_with_the_routers_message(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        host.router.foreign[parse_address("10.32.0.9")] = "host2"
        with pytest.raises(RouterError, match="belongs to host2"):
            await host.request(Address="10.32.0.9")
        assert host.saved() == {}


@pytest.mark.parametrize(
    "owner, reason",
    [
        ("weave:expose", "this host has address 10.32.0.9 itself, from 'weave expose'"),
        ("ab" * 32, "address 10.32.0.9 is in use by container abababababab, from 'weave attach'"),
    ],
)
async def test_address_from_a_command_of_weave_is_refused(tmp_path: Path, owner: str, reason: str) -> None:
    async with running_drivers(tmp_path) as host:
        host.router.owned[owner] = [parse_cidr("10.32.0.9/12")]
        with pytest.raises(UsageError, match=f"^{reason}$"):
            await host.request(Address="10.32.0.9")


async def test_starting_container_gets_its_last_address_unless_it_is_taken(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        host.starts.last = parse_cidr("10.32.0.7/12")
        assert await host.request() == "10.32.0.7/12"
        await host.release("10.32.0.7")
        host.router.foreign[parse_address("10.32.0.7")] = "host2"
        assert await host.request() == "10.32.0.1/12"


async def test_start_fails_while_the_router_refuses_a_last_address_that_is_not_taken(tmp_path: Path) -> None:
    """The router may accept the very next request, which would give the container a new address."""

    async with running_drivers(tmp_path) as host:
        host.starts.last = parse_cidr("10.32.0.7/12")
        host.router.answers["PUT /ip/10.32.0.7/10.32.0.7/12"] = (400, "not now", Reason.OTHER, "")
        with pytest.raises(RouterError, match="not now"):
            await host.request()
        host.router.answers.clear()
        assert await host.request() == "10.32.0.7/12"


async def test_no_new_address_is_requested_after_the_claim_of_the_last_one_times_out(tmp_path: Path) -> None:
    async with running_drivers(tmp_path, limit_s=0.5) as host:
        host.starts.last = parse_cidr("10.32.0.7/12")
        host.router.ring.clear()
        with pytest.raises(RouterError) as caught:
            await host.request()
        assert not [line for line in host.router.requests if line.startswith("POST /ip/")]
        assert "allocator status: " in caught.value.message  # the plugin retries such starts
        host.router.ring.set()
        assert await host.request() == "10.32.0.7/12"


async def test_ipv6_address_is_derived_from_the_ipv4_address_of_the_same_endpoint(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        pool6 = "weave-fd00::/64-fd00::/64"
        web, db = ({"com.docker.network.endpoint.name": name} for name in ("web", "db"))
        assert await host.request(Options=web) == "10.32.0.1/12"
        assert await host.request(Options=db, Address="10.32.0.9") == "10.32.0.9/12"
        assert await host.request(PoolID=pool6, Options=web) == "fd00::ea7e:a20:1/64"
        assert await host.request(PoolID=pool6, Options=db) == "fd00::ea7e:a20:9/64"
        assert ":ea7e:a20:" not in await host.request(PoolID=pool6)
        # Its next endpoint is on a network without IPv4, and may outlive the first one.
        await host.connect("net", "endpoint", "sandbox")
        assert ":ea7e:a20:" not in await host.request(PoolID=pool6, Options=web)


async def test_subnet_outside_the_allocation_range_is_explained(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        with pytest.raises(UsageError, match=r"^bad subnet 192\.168\.0\.0/24: set the container's address"):
            await host.request(PoolID="weave-192.168.0.0/24-192.168.0.0/24")


async def test_kept_addresses_are_released_when_no_others_are_free(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("weave_cli.addresses.grants._PEER_RESPONSE_S", 0.05)

    async with running_drivers(tmp_path) as host:
        host.router.owned["10.32.0.7"] = [parse_cidr("10.32.0.7/12")]
        host.runner.table.apply(Trigger.RESERVED, parse_cidr("10.32.0.7/12"), is_synced=True)
        host.router.ring.clear()
        host.router.ipam_status = "waiting for IP(s) to become available"  # must be ignored
        requesting = asyncio.create_task(host.request())
        await until(lambda: host.router.requests.count("GET /ipinfo/status") >= 3)
        assert "10.32.0.7" in host.router.owned, "the router is only slow"
        host.router.allocator_state = AllocatorState.EXHAUSTED
        host.router.ipam_status = "any text"
        await until(lambda: "10.32.0.7" not in host.router.owned)
        host.router.ring.set()
        assert await requesting == "10.32.0.1/12"
        assert State.KEPT not in host.saved().values()


async def test_allocation_timeout_reports_allocator_status(tmp_path: Path) -> None:
    async with running_drivers(tmp_path, limit_s=0.5) as host:
        host.router.ring.clear()
        host.router.allocator_state = AllocatorState.UNAVAILABLE
        host.router.ipam_status = "awaiting consensus (quorum: 2, known: 1)"
        with pytest.raises(RouterError, match=r"awaiting consensus \(quorum: 2, known: 1\)"):
            await host.request()


async def test_full_subnet_is_named_and_leaves_no_allocation_waiting(tmp_path: Path) -> None:
    async with running_drivers(tmp_path, limit_s=0.5) as host:
        host.router.ring.clear()
        host.router.allocator_state = AllocatorState.EXHAUSTED
        for error in await asyncio.gather(host.request(), host.request(), return_exceptions=True):
            assert "allocator status: the subnet is full" in str(error)
        host.router.ring.set()
        await host.request()
        # An allocation that was left waiting would have served this request.
        assert sum(line.startswith("POST /ip/") for line in host.router.requests) == 3


@pytest.mark.parametrize(
    ("subnet", "expected"), [("10.32.0.0/12", "withheld, because of host2"), ("10.48.0.0/24", "is full")]
)
async def test_a_subnet_with_withheld_addresses_is_not_called_full(tmp_path, subnet, expected):
    async with running_drivers(tmp_path, limit_s=0.5) as host:
        host.router.ring.clear()
        host.router.allocator_state = AllocatorState.EXHAUSTED
        host.router.withheld = {subnet: "of host2"}
        with pytest.raises(RouterError, match=expected):
            await host.request()


async def test_missing_router_is_reported_like_the_original_plugin(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        await host.router.stop()
        with pytest.raises(RouterError) as caught:
            await host.request()
        assert caught.value.message == ROUTER_NOT_RUNNING
