"""Addresses on networks that use weave's IPAM driver with another network driver."""

import asyncio
from contextlib import closing

import pytest

from tests.fakes.docker_engine import FakeDocker, FakeEngine
from weave_cli.addresses.states import Trigger
from weave_cli.addresses.table import AddressTable, ContainerAddress
from weave_cli.base.errors import DockerError
from weave_cli.engine.restarts.failed_starts import failed_without_plugin
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.network_config import default_config
from weave_cli.plugin.ipam.foreign_endpoints import ForeignEndpoints
from weave_cli.plugin.journal import Journal

_CIDR = parse_cidr("10.40.0.5/24")


def is_in_use(tmp_path, docker, network, trigger=Trigger.REQUEST_GRANTED):
    table = AddressTable()
    table.set_container("c", [ContainerAddress("c", network, _CIDR.address, 24, is_configured=True)], "db")
    table.apply(trigger, _CIDR)
    with closing(Journal(str(tmp_path / "plugin.db"))) as journal:
        journal.save_network("ours", default_config("weavemesh", "ours"))
        return asyncio.run(ForeignEndpoints(docker, journal, table, ["weavemesh"]).is_in_use(_CIDR.address))


@pytest.mark.parametrize(("address_driver", "expected"), [("weavemesh", True), ("default", False)])
def test_only_networks_with_our_addresses_count(tmp_path, address_driver, expected):
    engine = FakeEngine(stale_endpoints={"lan": {"c": {"IPv4Address": str(_CIDR)}}})
    engine.add_network_row("lan", "bridge", address_driver=address_driver)
    assert is_in_use(tmp_path, FakeDocker(engine), "lan") == expected


def test_a_released_address_costs_no_call(tmp_path):
    engine = FakeEngine()
    assert not is_in_use(tmp_path, FakeDocker(engine), "lan", Trigger.CONTAINER_STOPPED)
    assert not engine.queries


def test_without_docker_only_a_likely_duplicate_is_deferred(tmp_path):
    docker = FakeDocker(FakeEngine())
    docker.is_away = True
    assert not is_in_use(tmp_path, docker, "ours")
    with pytest.raises(DockerError) as refusal:
        is_in_use(tmp_path, docker, "lan")
    state = {"Status": "exited", "Error": f"IpamDriver.RequestAddress: {refusal.value}"}
    assert failed_without_plugin({"State": state, "HostConfig": {"RestartPolicy": {"Name": "always"}}})
