"""Pools leave descriptors for the daemon's own work. A real limit is set in a separate process."""

from __future__ import annotations

import subprocess
import sys

import pytest

from weave_cli.daemon import descriptors

_FILL = """
import os, resource, sys
from weave_cli.daemon.descriptors import find_capacity

limit, own, pools = map(int, sys.argv[1:])
resource.setrlimit(resource.RLIMIT_NOFILE, (limit, limit))
for _ in range(own):
    os.dup(0)
sizes = [0] * pools
for pool in range(pools):
    while sizes[pool] < find_capacity(256, descriptors_each=2):
        sizes[pool] += 1
        os.dup(0), os.dup(0)
print(limit - len(os.listdir("/proc/self/fd")), *sizes)
"""
_RUN_DAEMON = """
import resource, types
from weave_cli.daemon.program import run_daemon

async def serve(options, stop):
    print(*resource.getrlimit(resource.RLIMIT_NOFILE))

resource.setrlimit(resource.RLIMIT_NOFILE, (100, 900))
run_daemon(lambda: types.SimpleNamespace(log_level="info"), serve)
"""


def run(program: str, *arguments: int) -> list[int]:
    command = [sys.executable, "-c", program, *map(str, arguments)]
    return [*map(int, subprocess.check_output(command, stdin=subprocess.DEVNULL).split())]


def test_a_daemon_raises_its_soft_limit() -> None:
    assert run(_RUN_DAEMON) == [900, 900]


@pytest.mark.parametrize(("limit", "own", "pools"), [(256, 50, 5), (1024, 50, 20), (1024, 800, 10)])
def test_full_pools_leave_a_reserve_and_each_serves_some_clients(limit: int, own: int, pools: int) -> None:
    free, *sizes = run(_FILL, limit, own, pools)
    assert free >= 64
    assert min(sizes) >= 4


def test_a_pool_gets_its_maximum_if_the_limit_allows_it() -> None:
    assert run(_FILL, 4096, 50, 2)[1:] == [256, 256]


@pytest.mark.guarantees("If that is below 65,536, the router keeps 128 aside", "a quarter of the free ones")
@pytest.mark.parametrize(("limit", "capacity"), [(65535, 100), (65536, 1000)])
def test_a_pool_gets_a_quarter_of_what_is_free_beyond_the_reserve(mocker, limit, capacity):
    mocker.patch("resource.getrlimit", return_value=(limit, limit))
    mocker.patch.object(descriptors._free, "estimate", return_value=128 + 400)
    assert descriptors.find_capacity(1000) == capacity
