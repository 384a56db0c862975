"""Runs containers on shared networks, and reads their problems."""

from __future__ import annotations

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.operations import address, report


def run_on(host: LabHost, name: str, network: str, options: str = "") -> str:
    host.run(f"docker run -d --init --name {name} --net={network} {options} busybox sleep 1d")
    return address(host, name)


def problems(host: LabHost) -> list[tuple[str, str, str]]:
    return [
        (row["Network"], row["NickName"], row["State"]) for row in report(host).get("NetworkProblems", ())
    ]
