"""Programs start without libraries that cost megabytes, or longer to import than all of ours."""

from __future__ import annotations

import os
import subprocess
import sys

import pytest

from tests.fakes.router_http import serving

#: Loaded on demand, or not at all. Each costs a process megabytes and tens of milliseconds.
_HEAVY = (
    "aiohttp",
    "click",
    "dns",
    "docker",
    "jeepney",
    "prometheus_client",
    "pyroute2",
    "requests",
    "rich",
    "ruamel",
    "urllib3",
)

_CLIENTS = {"docker", "requests", "urllib3"}

#: The modules that a program loads when it starts -> what they must not import.
_PROGRAMS = {
    "router.program": set(_HEAVY) - {"aiohttp"},
    # The plugin listens before it imports the rest.
    "plugin.program": set(_HEAVY),
    "plugin.wiring": {*_HEAVY, "nacl"} - _CLIENTS,
    "proxy.program proxy.rewriting.rewriter": {
        *_HEAVY, "nacl", "sqlite3", "weave_cli.attach.route_overlap", "weave_cli.host.network"
    } - _CLIENTS,
    "router.datapath.forwarder.program": {
        *_HEAVY, "_hashlib", "argparse", "asyncio", "email", "json", "nacl", "sqlite3", "ssl"
    },
    "cli.launch.recovery_main": set(_HEAVY),
    "lifecycle.change lifecycle.reset": {*_HEAVY, "asyncio"} - {"click", *_CLIENTS},
    "cli.framework.completion_queries": {*_HEAVY, "asyncio"},
    "cli.status.pages": {
        "http.server", "rich", "webbrowser", "weave_cli.cli.status.topology",
        "weave_cli.router_api.report.reports", "weave_cli.host.system.listeners",
    },
    "cli.status.pending": {
        "rich", "weave_cli.deploy.image", "weave_cli.host.devices.bridge", "weave_cli.host.firewall",
        "weave_cli.net.join_token", "weave_cli.engine.api_types",
    },
    "cli.commands.ps_actions cli.commands.dns_actions cli.versions": {"weave_cli.engine.api_types"},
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


@pytest.mark.parametrize(
    ("listener", "server"), [("172.17.0.1:53", "172.17.0.1"), ("0.0.0.0:53", "127.0.0.1")]
)
def test_dns_args_on_a_local_host_loads_no_docker_sdk(listener: str, server: str) -> None:
    code = "import sys, weave_cli.cli.root as r; r.run(['dns-args']); print(*sys.modules, file=sys.stderr)"
    answers = {"GET /domain": (200, "weave.local."), "GET /dns-address-port": (200, listener)}
    with serving(answers) as api:
        local = {"DOCKER_HOST": "unix:///nonexistent", "DOCKER_BRIDGE": "lo", "WEAVE_HTTP_ADDR": api.address}
        done = subprocess.run(
            [sys.executable, "-c", code], env=os.environ | local, capture_output=True, text=True, check=True
        )
    assert done.stdout.startswith(f"--dns={server} --dns-search=weave.local.")
    unused = {
        *_HEAVY,
        "weave_cli.deploy",
        "weave_cli.host.netlink.links",
        "weave_cli.router_api.shared_networks",
    }
    assert unused.intersection(done.stderr.split()) == {"click"}
