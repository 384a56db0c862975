"""Endpoints on a network that isolates its containers, created as Docker does."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.unit.plugin.drivers import POOL, Host, running_drivers
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.engine.container_values import MAC_OPTION
from weave_cli.net.container_isolation import KEY_PREFIX, POOL_ID_SUFFIX
from weave_cli.net.network_config import NetworkConfig
from weave_cli.net.roles import HUB_OPTION, Role, read_role
from weave_cli.plugin.endpoint_roles import choose_mac

EDGE = NetworkConfig("weave", isolated_network=f"{KEY_PREFIX}edge")


async def create(host: Host, options: dict[str, str], cidr: str = "10.32.0.1/12") -> None:
    await host.call(
        "NetworkDriver.CreateEndpoint",
        NetworkID="n1",
        EndpointID="e1",
        Interface={"Address": cidr},
        Options=options,
    )


@pytest.mark.parametrize(
    ("options", "role"),
    [
        ({}, Role.SPOKE),
        ({HUB_OPTION: "false"}, Role.SPOKE),
        ({HUB_OPTION: "true"}, Role.HUB),
        ({MAC_OPTION: "EC:00:00:00:00:01"}, Role.SPOKE),
        ({MAC_OPTION: "02:68:75:62:00:01"}, Role.HUB),
    ],
)
async def test_the_role_is_stored_in_the_mac_address(
    tmp_path: Path, options: dict[str, str], role: Role
) -> None:
    async with running_drivers(tmp_path) as host:
        host.journal.save_network("n1", EDGE)
        await create(host, options)
        assert read_role(host.links.created["e1"]) is role
        assert host.journal.read_endpoint("e1").mac == host.links.created["e1"]


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"works.weave.Hub": "true"}, "unknown endpoint option"),
        ({"weave.works.hub": "true"}, "unknown endpoint option"),
        ({HUB_OPTION: "yes"}, "invalid value"),
        ({HUB_OPTION: ""}, "invalid value"),
        ({MAC_OPTION: "02:00:00:00:00:01"}, "only a hub"),
        ({MAC_OPTION: "02:68:75:62:00:01", HUB_OPTION: "false"}, "only a hub"),
        ({MAC_OPTION: "ec:00:00:00:00:01", HUB_OPTION: "1"}, "a hub cannot"),
    ],
)
async def test_bad_options_are_refused_only_there(
    tmp_path: Path, options: dict[str, str], message: str
) -> None:
    async with running_drivers(tmp_path) as host:
        host.journal.save_network("n1", EDGE)
        with pytest.raises(UsageError, match=message):
            await create(host, options)
        assert not host.links.created
        host.journal.save_network("n1", NetworkConfig("weave", isolated_network="shop"))
        await create(host, options)
        assert host.links.created


async def test_a_lost_journal_lets_no_container_start_unfiltered(tmp_path: Path) -> None:
    async with running_drivers(tmp_path) as host:
        cidr = await host.request(PoolID=POOL + POOL_ID_SUFFIX)
        with pytest.raises(WeaveError, match="no record of its network"):
            await create(host, {}, cidr)
        host.journal.save_network("n1", EDGE)
        with pytest.raises(WeaveError, match="no record of its role"):
            await host.call("NetworkDriver.Join", NetworkID="n1", EndpointID="e1", SandboxKey="s1")
        assert not host.links.created


@pytest.mark.parametrize(("old", "new"), [(Role.HUB, Role.SPOKE), (Role.SPOKE, Role.HUB)])
def test_the_last_mac_address_is_reused_only_in_the_same_role(old: Role, new: Role) -> None:
    mac = choose_mac(7, "", old)
    assert choose_mac(7, mac, old) == mac
    assert read_role(choose_mac(7, mac, new)) is new
