"""A lab host as the target of remote commands."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from tests.lab.harness.hosts import LabHost


@contextmanager
def listening(host: LabHost, *options: str) -> Iterator[None]:
    """Make the host's engine listen on TCP as well."""
    host.stop_engine()
    host.start_engine("-H", "unix:///var/run/docker.sock", *options)
    try:
        yield
    finally:
        host.restart_engine()


def has_no_helper(host: LabHost) -> bool:
    return host.run("docker ps -aq --filter label=works.weave.component=helper") == ""
