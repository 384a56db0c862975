"""Doctor gives no advice that is wrong because a busy container is missing from it."""

import pytest

from tests.advice import decided
from tests.fakes.docker_engine import FakeEngine
from tests.fakes.locks import locked
from weave_cli.cli.doctor.checks.unlisted import check_unlisted
from weave_cli.engine.gateway_settings import HostSettings
from weave_cli.lifecycle.gateway_advice import find_advice


@pytest.fixture
def engine():
    engine = FakeEngine()
    mode = {"NetworkMode": f"container:{engine.add('web', pid=7).id}"}
    engine.add("sidecar", pid=8, host_config=mode, labels={"traefik.enable": "true"})
    return engine


@pytest.mark.parametrize("busy", ["web", "sidecar"])
def test_the_gateway_bridge_is_not_replaced_without_a_busy_container(engine, busy):
    bridge = {
        "Id": "gateway",
        "IPAM": {"Config": []},
        "EnableIPv6": False,
        "Internal": False,
        "Containers": {engine.get_container("web").id: {}},
    }
    settings = HostSettings({}, uplink_mtu=1400)
    assert decided(find_advice(engine.client, bridge, settings).fix).startswith("docker stop web sidecar &&")
    with locked(engine, busy):
        fix = find_advice(engine.client, bridge, settings).fix
    assert str(fix) == f"# run 'weave doctor' when these containers are no longer busy: {busy}"


def test_a_sidecar_of_a_busy_container_is_not_reported_as_unlisted(engine):
    prefixes = {"name:weave": ["traefik."]}
    assert list(check_unlisted(engine.client, prefixes))
    with locked(engine, "web"):
        assert not list(check_unlisted(engine.client, prefixes))
