"""Programs start without libraries that cost megabytes, or longer to import than all of ours."""

from __future__ import annotations

import subprocess
import sys

import pytest

#: Loaded on demand, or not at all. Each costs a process megabytes and tens of milliseconds.
_HEAVY = (
    "aiohttp",
    "click",
    "docker",
    "jeepney",
    "prometheus_client",
    "pyroute2",
    "requests",
    "rich",
    "urllib3",
)

_CLIENTS = {"docker", "requests", "urllib3"}

#: The modules that a program loads when it starts -> what they must not import.
_PROGRAMS = {
    "router.program": set(_HEAVY) - {"aiohttp"},
    # The plugin listens before it imports the rest.
    "plugin.program": set(_HEAVY),
    "plugin.wiring": {*_HEAVY, "nacl"} - {"aiohttp", *_CLIENTS},
    "proxy.program proxy.rewriting.rewriter": {
        *_HEAVY, "nacl", "sqlite3", "weave_cli.attach.route_overlap", "weave_cli.host.network"
    } - {"aiohttp", *_CLIENTS},
    "router.datapath.forwarder.program": {
        *_HEAVY, "_hashlib", "argparse", "asyncio", "email", "json", "nacl", "sqlite3", "ssl"
    },
    "cli.launch.recovery_main": set(_HEAVY),
    "lifecycle.change lifecycle.reset": {*_HEAVY, "asyncio"} - {"click", *_CLIENTS},
    "cli.framework.completion_queries": {*_HEAVY, "asyncio"},
    "cli.status.pages": {"rich", "webbrowser", "weave_cli.cli.status.topology"},
    "cli.status.pending": {"rich", "weave_cli.host.devices.bridge", "weave_cli.host.firewall"},
    "attach.container": {*_HEAVY, "asyncio"} - _CLIENTS,
    # `weave status connections` runs it when a host is not connected.
    "cli.doctor.firewall_facts": set(_HEAVY) - {"click", *_CLIENTS},
}  # fmt: skip


@pytest.mark.parametrize("modules", _PROGRAMS)
def test_program_starts_without_heavy_libraries(modules: str) -> None:
    imports = ", ".join(f"weave_cli.{module}" for module in modules.split())
    code = f"import sys, {imports}\nprint(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert not _PROGRAMS[modules].intersection(done.stdout.split())
