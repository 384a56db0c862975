from __future__ import annotations

import json

from tests.fakes.router_http import CannedRouterApi
from weave_cli.cli.doctor.connectivity.runner import _read_counters
from weave_cli.router_api.sync import RouterClient


def test_invalid_counters_of_one_host_are_ignored(api: CannedRouterApi) -> None:
    reported = {
        "valid": {"seen": {"10.32.0.1": {"arp": 2, "udp": "many"}}},
        "idle": {"seen": {}},
        "invalid": {"seen": {"10.32.0.1": 5}},
        "silent": None,
    }
    rows = [{"name": "", "nickname": host, "content": content} for host, content in reported.items()]
    api.answers["GET /inquiry/seen"] = (200, json.dumps(rows))
    assert _read_counters(RouterClient(api.address), "10.32.0.1") == {"valid": {"arp": 2}, "idle": {}}
