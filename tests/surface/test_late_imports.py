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

#: The modules that a program loads when it starts -> what they must not import.
_PROGRAMS = {
    "router.program": set(_HEAVY) - {"aiohttp"},
    "plugin.program plugin.wiring": {*_HEAVY, "nacl"},
    "proxy.program proxy.rewriting.rewriter": {
        *_HEAVY, "nacl", "sqlite3", "weave_cli.deploy.preflight", "weave_cli.host.network"
    },
    "router.datapath.forwarder.program": {
        *_HEAVY, "_hashlib", "argparse", "asyncio", "email", "json", "nacl", "sqlite3", "ssl"
    },
    "cli.launch.launch cli.launch.reset": {*_HEAVY, "asyncio"} - {"click", "docker", "requests", "urllib3"},
    "attach.container": {*_HEAVY, "asyncio"},
    # `weave status connections` runs it when a host is not connected.
    "cli.doctor.firewall_facts": set(_HEAVY) - {"click"},
}  # fmt: skip


@pytest.mark.parametrize("modules", _PROGRAMS)
def test_program_starts_without_heavy_libraries(modules: str) -> None:
    imports = ", ".join(f"weave_cli.{module}" for module in modules.split())
    code = f"import sys, {imports}\nprint(*sys.modules)"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert not _PROGRAMS[modules].intersection(done.stdout.split())


#: A daemon -> what it imports after its entry point has run, in the default configuration.
_DAEMONS = {"router": "router.program", "plugin": "plugin.wiring", "proxy": "proxy.rewriting.rewriter"}

_START_DAEMON = """
import runpy, sys
sys.argv[1:] = ["--help"]
try:
    runpy.run_module("weave_cli.{daemon}", run_name="__main__")
except SystemExit as ended:
    assert not ended.code
import weave_cli.{module}
print(*sys.modules)
"""

#: What daemons import on demand. These libraries must cope with the way in which the daemons have started.
_USE_LATER = """
import hashlib, hmac, http.client, ssl
import prometheus_client, nacl.bindings, weave_cli.engine.sdk, weave_cli.proxy.http.tls
assert http.client.HTTPSConnection("localhost")._context.verify_mode == ssl.CERT_REQUIRED
assert hashlib.sha256(b"abc").hexdigest().startswith("ba7816bf8f01cfea")  # FIPS 180-2
assert hmac.digest(b"Jefe", b"what do ya want for nothing?", "sha256").hex()[:8] == "5bdcc146"  # RFC 4231
"""


@pytest.mark.parametrize("daemon", _DAEMONS)
def test_daemon_loads_openssl_only_on_demand(daemon: str) -> None:
    code = _START_DAEMON.format(daemon=daemon, module=_DAEMONS[daemon]) + _USE_LATER
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    modules = done.stdout.splitlines()[-1].split()
    assert "asyncio" in modules
    assert not {"_hashlib", "_ssl", "frozenlist._frozenlist"}.intersection(modules)
