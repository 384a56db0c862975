"""Which routes an update of the MTU reads and sets."""

from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from weave_cli.router.datapath.mtu import service
from weave_cli.router.datapath.mtu.service import MtuService


class Host:
    """A host whose neighbours are numbered; `routes` has the kernel's MTU for each."""

    def __init__(self, count, monkeypatch):
        self.now = 0
        self.routes = dict.fromkeys(range(count), 1500)
        self.read = Mock(side_effect=lambda address, port, **_: self.routes[port])
        monkeypatch.setattr(service, "read_route_mtu", self.read)
        context = Mock(clock=lambda: self.now, options=Mock(mtu=None), store=Mock(find_text=lambda _: None))
        datapath = Mock(upkeep=Mock(subtract_headers=lambda mtu: mtu))
        datapath.connections.list_neighbours = lambda: [
            SimpleNamespace(conn_id=number, name=number, address="192.0.2.1", udp_port=number)
            for number in self.routes
        ]
        self.service = MtuService(context, datapath, Mock(), expects_ipv6=False)
        self.measure = self.service._measure_paths


def test_a_burst_of_connections_reads_each_new_route_once(monkeypatch):
    host = Host(60, monkeypatch)
    for number in range(60, 80):
        host.now += 0.5
        host.routes[number] = 1400 + number
        del host.routes[number - 60]
        assert host.measure() == host.routes
    assert host.read.call_count == 79


@pytest.mark.parametrize(("count", "delay_s"), [(1, 0), (5, 0.1), (500, 15)])
def test_a_changed_route_is_seen_before_the_next_regular_update(count, delay_s, monkeypatch):
    host = Host(count, monkeypatch)
    host.measure()
    host.routes[0] = 1400
    host.now = delay_s
    assert host.measure() == host.routes


@pytest.mark.acts("limit packets on a narrow path")
async def test_a_narrow_path_has_a_route_in_the_tunnel_until_it_widens(monkeypatch, mocker):
    set_routes = mocker.patch.object(service, "set_tunnel_routes")
    mtu_service, tunnel = Host(1, monkeypatch).service, Mock(index=7)
    mtu_service._label = str
    mtu_service._agreement = Mock(list_narrow_paths=Mock(side_effect=[{1: 1170}, {1: 1170}, {}]))
    for _ in range(3):
        await mtu_service._route_narrow_paths(tunnel)
    assert set_routes.call_args_list == [call(7, {service.tunnel_address(1): 1220}), call(7, {})]
