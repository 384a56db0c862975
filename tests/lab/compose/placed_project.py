"""The project of docs/guides/compose.md on lab hosts, and what the tests of `weave place` do with it."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Final

import pytest

from tests.lab.compose import compose_plugin
from tests.lab.compose.shop import DOCS
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers import other_builds
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import report

Pair = tuple[LabHost, LabHost]

#: It survives a power cut.
TOP: Final = "/var/lib/projects"
DIRECTORY: Final = f"{TOP}/placement"
#: Lab hosts have no registry.
DECLARED: Final = (
    (DOCS / "examples/placement/compose.yaml")
    .read_text()
    .replace("    init: true\n", "    init: true\n    pull_policy: never\n")
)
UNDECLARED: Final = re.sub(r"(?m)^ *x-weave-hosts:.*\n", "", DECLARED)
OVERRIDE: Final = "compose.override.yaml"
UP: Final = "docker compose up -d -t0"
GIT: Final = "git -c user.name=test -c user.email=test@example.com"
_STATE: Final = (
    f"find {DIRECTORY} -maxdepth 1 -type f | sort | xargs -r cat; docker ps -aq; docker ps -q;"
    " docker network ls -q; docker volume ls -q"
)


@pytest.fixture
def pair(joined_pair: Pair) -> Iterator[Pair]:
    """The first host has the newest Compose, and the second the oldest."""
    for host in joined_pair:
        install_compose(host)
        host.run(f"mkdir -p {DIRECTORY}")
    yield joined_pair
    for host in joined_pair:
        if host.is_on:
            host.run(f"rm -rf {TOP} {other_builds.DIRECTORY}")


def install_compose(host: LabHost) -> None:
    compose_plugin.install(host, "5" if host.number == 1 else compose_plugin.DEBIAN_13)


def run(host: LabHost, command: str) -> str:
    return host.run(f"cd {DIRECTORY} && {command}", timeout=120)


def fail(host: LabHost, command: str) -> str:
    """Run a command that must fail, and return its error."""
    result = host.sh(f"cd {DIRECTORY} && {command}", timeout=120)
    assert result.status != 0, command
    return " ".join(result.stderr.split())


def refuse(host: LabHost, command: str) -> str:
    """Run a command that must fail and change nothing, and return its error."""
    before = host.run(_STATE)
    error = fail(host, command)
    assert host.run(_STATE) == before, command
    return error


def write(host: LabHost, name: str, text: str) -> None:
    host.run(f"mkdir -p $(dirname {DIRECTORY}/{name}) && cat >{DIRECTORY}/{name}", stdin=text)


def copy(source: LabHost, target: LabHost, files: str, directory: str = DIRECTORY) -> None:
    archive = run(source, f"tar -c {files} | base64")
    target.run(f"mkdir -p {directory} && base64 -d | tar -xC {directory}", stdin=archive)


def store(host: LabHost, value: str, container: str = "placement-db-1") -> None:
    host.run(f"docker exec {container} sh -c 'echo {value} >/data/value'")


def read(host: LabHost, name: str = "db") -> str:
    """Return what `web` finds in its database, as soon as one responds."""

    def fetch() -> str:
        result = host.sh(f"docker exec placement-web-1 timeout 5 wget -qO- http://{name}/value")
        return "empty" if "404 Not Found" in result.stderr else result.stdout.strip()

    return until(fetch, 60, "a database responds")


def list_running(host: LabHost) -> list[str]:
    return sorted(host.run("docker ps --filter name=placement- --format '{{.Names}}'").split())


def wait_for_copies(host: LabHost, service: str, count: int) -> None:
    def is_known() -> bool:
        dns = report(host)["DNS"]
        return all(
            sum(row["Service"] == service for row in dns[key]) == count for key in ("Containers", "Services")
        )

    until(is_known, 30, f"this host knows {count} copies of {service}")


def diagnose(host: LabHost) -> dict[str, str]:
    """Return the verdicts of doctor's findings about Compose projects, by code."""
    findings = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    return {
        finding["code"]: finding["verdict"]
        for finding in findings
        if re.search("copy|project|place|taken|lost-network", finding["code"])
    }
