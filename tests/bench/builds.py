"""Installs this code and a release on lab hosts in the same way, so that they can be compared."""

from __future__ import annotations

from tests.bench.docker_hosts import REPOSITORY
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.other_builds import DIRECTORY, install_release


def install_build(host: LabHost, release: str | None) -> None:
    """Install a release as `OTHER`, or this code in the same way."""
    if release:
        install_release(host, release)
    else:
        host.run(f"mkdir -p {DIRECTORY} && cp -a {REPOSITORY}/weave_cli {DIRECTORY}")
        host.run(f"python -m compileall -q {DIRECTORY}", timeout=300)


def install_builds(lab: Lab, release: str | None) -> dict[str, LabHost]:
    """Install this code as `OTHER` on one host, and a release in the same way on another."""
    hosts = {"new": lab.host(1)}
    install_build(hosts["new"], None)
    if release:
        hosts["old"] = lab.host(2)
        install_build(hosts["old"], release)
    return hosts
