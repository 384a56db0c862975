from __future__ import annotations

import pytest

from weave_cli.cli.doctor.checks.unlisted import find_unlisted
from weave_cli.engine.container_values import NetworkEndpoint, RunningContainer

_SERVED = {"proxy": ["traefik."], "weave": ["Prometheus"]}
_SITE = {"traefik.http.routers.a.rule": "Host(`a`)"}


def make(name: str, mode: str, labels: dict[str, str]) -> RunningContainer:
    endpoints = () if ":" in mode else (NetworkEndpoint("", "", "", (), network_name=mode),)
    return RunningContainer(
        id=name,
        name=name,
        pid=1,
        network_mode=mode,
        hostname="",
        domainname="",
        hosts_path="",
        endpoints=endpoints,
        labels=labels,
    )


@pytest.mark.parametrize(
    ("mode", "labels", "expected"),
    [
        ("host", _SITE, ["discovery.host-network"]),
        ("container:on-host", _SITE, ["discovery.host-network"]),
        ("bridge", _SITE, ["discovery.edge"]),
        ("weave", _SITE, ["discovery.edge"]),
        ("proxy", {"prometheus.port": "80"}, ["discovery.edge"]),
        ("proxy", _SITE, []),
        ("proxy", {**_SITE, "prometheus.port": "80"}, []),
        ("container:on-proxy", _SITE, []),
        ("container:attached", {"prometheus.port": "80"}, []),
        ("host", {**_SITE, "Traefik.Enable": "False"}, []),
        ("host", {"homepage.name": "a"}, []),
    ],
)
def test_only_labels_that_no_served_network_shares_are_noted(
    mode: str, labels: dict[str, str], expected: list[str]
) -> None:
    owners = [make("on-host", "host", {}), make("on-proxy", "proxy", {}), make("attached", "bridge", {})]
    findings = list(find_unlisted([*owners, make("site", mode, labels)], {"attached"}, _SERVED))
    assert [finding.code for finding in findings] == expected
    assert all(finding.message.endswith(": site") for finding in findings)
