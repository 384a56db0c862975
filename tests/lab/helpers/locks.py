"""Locks containers as a backup does: `docker cp` holds the lock until its input ends."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until

_FILE = "/tmp/keep-locked"
_CURL_TIMEOUT = 28


@contextmanager
def locked(host: LabHost, *names: str) -> Iterator[None]:
    """Keep these containers locked during the block."""
    host.run(f"mkfifo {_FILE}")
    try:
        for name in names:
            host.run(f"setsid -f sh -c 'cat {_FILE} | docker cp - {name}:/tmp' >/dev/null 2>&1 </dev/null")
        for name in names:
            until(lambda: is_locked(host, name), 30, f"{name} is locked")  # noqa: B023
        yield
    finally:
        host.run(f": <>{_FILE}; rm {_FILE}; docker inspect {' '.join(names)}")


def is_locked(host: LabHost, name: str) -> bool:
    inspect = f"curl -s -m 0.5 --unix-socket /run/docker.sock localhost/containers/{name}/json"
    return host.sh(inspect).status == _CURL_TIMEOUT
