"""Probe in a temporary network namespace whether the kernel has the features that weave needs."""

from __future__ import annotations

import os
from collections.abc import Callable
from functools import partial
from typing import Final

from weave_cli.base.constants import MESH_PORT, TUN_CONTROL
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.host.devices.bridge import ensure_bridge
from weave_cli.host.devices.tap import open_tap
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.host.devices.vxlan import ensure_vxlan
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.iptables import find_backend
from weave_cli.host.firewall.own_rules import apply_rules
from weave_cli.host.netlink.netns import call_in_new_namespace

_MAC: Final = "02:00:00:00:00:01"
_MTU: Final = 1400


def probe_kernel() -> dict[str, HostError | None]:
    """Map bridge, veth, vxlan, tap and rules to the reason why each cannot be created, or None if it can."""
    probes: dict[str, Callable[[], object]] = {
        "bridge": lambda: ensure_bridge(_MAC, _MTU),
        "veth": lambda: create_endpoint_veth("probe-host", "probe-guest"),
        "vxlan": lambda: ensure_vxlan(_MAC, _MTU, MESH_PORT + 1),
        "tap": lambda: os.close(open_tap(name="probe-tap", control=str(on_host(TUN_CONTROL)))),
    }
    errors: dict[str, HostError | None] = {}
    try:
        probes["rules"] = partial(apply_rules, find_backend(), FirewallFacts())
    except HostError as error:
        errors["rules"] = error
    results = call_in_new_namespace(lambda: {name: _run_probe(probe) for name, probe in probes.items()})
    return results | errors


def _run_probe(probe: Callable[[], object]) -> HostError | None:
    try:
        probe()
    except HostError as error:
        return error
    return None
