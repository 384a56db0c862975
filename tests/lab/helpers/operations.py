"""Common operations on lab hosts: launch weave, start containers and query their state."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable
from concurrent.futures import ThreadPoolExecutor
from typing import TypeVar, cast

from tests.lab.harness.hosts import LabHost
from tests.lab.harness.shell import CommandError
from tests.lab.helpers.checks import until
from tests.lab.helpers.queries import ask_router, find_pid
from weave_cli.router_api.report.dns import DnsEntry
from weave_cli.router_api.report.mesh import LocalConnection
from weave_cli.router_api.report.reports import Report

T = TypeVar("T")


def at_once(*jobs: Callable[[], T]) -> list[T]:
    """Run the jobs concurrently and return their results in order. Raises the first failure."""
    with ThreadPoolExecutor(len(jobs)) as workers:
        return [future.result() for future in [workers.submit(job) for job in jobs]]


def report(host: LabHost) -> Report:
    """Return `weave report`, from the router's socket where possible."""
    try:
        return cast(Report, ask_router(host, "/report"))
    except CommandError:
        return cast(Report, json.loads(host.run("weave report")))


def connections(host: LabHost) -> list[LocalConnection]:
    """The data behind `weave status connections`."""
    return report(host)["Router"]["Connections"]


def established(host: LabHost) -> int:
    """The number of established connections."""
    return sum(connection["State"] == "established" for connection in connections(host))


def wait_for_connections(host: LabHost, count: int, *, timeout: float = 20) -> None:
    """Wait until the host has `count` established connections."""
    until(lambda: established(host) == count, timeout, f"{host.name} has {count} established connections")


def names(host: LabHost) -> list[DnsEntry]:
    """The weaveDNS records, without tombstones."""
    host_report = report(host)
    assert "DNS" in host_report
    return [entry for entry in host_report["DNS"]["Entries"] or () if not entry["Tombstone"]]


def launch_joined(hosts: Iterable[LabHost], options: str = "") -> None:
    """Launch weave on all hosts with the first as the only peer, and wait for a full mesh."""
    first, *others = hosts
    first.run(f"weave launch {options}", timeout=120)
    if others:
        at_once(
            *(lambda host=host: host.run(f"weave launch {options} $HOST1", timeout=120) for host in others)
        )
    for host in (first, *others):
        wait_for_connections(host, len(others))


def launch_invited(hosts: Iterable[LabHost], options: str = "") -> None:
    """Launch the first host with `--encrypt` and the others with `--join`, and wait for a full mesh."""
    first, *others = hosts
    first.run(f"weave launch --encrypt {options}", timeout=120)
    for host in others:
        host.run(f"weave launch --join {first.run('weave invite -q')} {options}", timeout=120)
    for host in (first, *others):
        wait_for_connections(host, len(others))


def write_password(host: LabHost, password: str) -> str:
    """Write a password file on the host and return the option that uses it."""
    # A file that an earlier test left would keep its mode.
    host.run(f"rm -f /run/weave-password; umask 077; echo '{password}' > /run/weave-password")
    return "--password-file /run/weave-password"


def networks(host: LabHost) -> set[str]:
    """The names of Docker's networks of driver `weave`."""
    return set(host.run("docker network ls --filter driver=weave --format '{{.Name}}'").split())


def start(host: LabHost, name: str, options: str = "--net=weave") -> str:
    """Start a long-running container and return its weave address, or "" if it has none."""
    host.run(f"docker run -tdi --name {name} {options} busybox")
    return address(host, name)


def address(host: LabHost, container: str) -> str:
    """The weave address on the container's interface, or "" if it has none."""
    output = host.run(f"nsenter --target {find_pid(host, container)} --net ip -o -4 address")
    return next(
        (
            fields[3].split("/")[0]
            for fields in map(str.split, output.splitlines())
            if fields[1].startswith("ethwe")
        ),
        "",
    )


def list_problems(host: LabHost, *codes: str) -> list[str]:
    """Return doctor's failures, and its warnings whose code starts with one of `codes`."""
    output = host.sh("weave doctor -o json", timeout=120).stdout
    return [
        f"{finding['code']}: {finding['seen']}"
        for finding in json.loads(output)["data"]["findings"]
        if finding["verdict"] == "failure"
        or (finding["verdict"] == "warning" and finding["code"].startswith(codes))
    ]


def ps_addresses(host: LabHost, container: str) -> list[str]:
    """The addresses in the container's line of `weave ps`."""
    return host.run(f"weave ps {container}").split()[2:]
