"""Programs start without libraries that cost megabytes, or longer to import than all of ours."""

from __future__ import annotations

import subprocess
import sys

import pytest

#: The router's API answers before its data path is there. The sleeve process runs on every host beside it.
_LATER = {
    # `weave status connections` runs it when a host is not connected
    "weave_cli.cli.doctor.firewall_facts": ("docker", "requests"),
    "weave_cli.router.program": ("docker", "prometheus_client", "pyroute2"),
    "weave_cli.router.datapath.forwarder.program": (
        *("_hashlib", "aiohttp", "argparse", "asyncio", "docker", "email", "json", "nacl", "pyroute2"),
        *("sqlite3", "ssl"),
    ),
}


@pytest.mark.parametrize("program", _LATER)
def test_program_starts_without_heavy_libraries(program: str) -> None:
    code = f"import sys, {program}\nprint([name for name in {_LATER[program]!r} if name in sys.modules])"
    done = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert done.stdout == "[]\n"
