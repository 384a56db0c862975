"""A warning about a missing hub needs a network without one, and a container that looks like a proxy."""

import pytest

from tests.advice import decided
from weave_cli.cli.doctor.checks.missing_hubs import find_missing_hub
from weave_cli.engine.container_values import NetworkEndpoint

_ENDPOINT = NetworkEndpoint("e", "n", "10.48.0.2", ("proxy",), is_fixed=True, network_name="edge")
_READER = {"Mounts": [{"Source": "/var/lib/weave-discovery/edge"}]}
_PUBLISHER = {"Ports": [{"PublicPort": 443, "PrivatePort": 8443}]}
_SITE = {"Ports": [{"PublicPort": 8081, "PrivatePort": 80}]}
_SPOKE = {"name": "site", "address": "", "hub": False}
_HOST = {"state": "ready", "containers": [_SPOKE], "containerCount": 1, "exposure": None}


@pytest.mark.parametrize(
    ("row", "other_host", "verdict"),
    [
        (_READER, {}, "warning"),
        (_PUBLISHER, {}, "warning"),
        ({"Ports": [{"PrivatePort": 80}]}, {}, "note"),
        (_SITE, {}, "note"),
        (_PUBLISHER, {"state": "offline"}, "note"),
        (_READER, {"state": "offline"}, "warning"),
        (_READER, {"containers": [_SPOKE | {"hub": True}]}, "note"),
        (_PUBLISHER, {"containers": [_SPOKE | {"hub": True}]}, ""),
        (_PUBLISHER, {"exposure": {"addresses": ["10.48.0.9"]}}, ""),
        (_PUBLISHER, {"containerCount": 500}, ""),
        (_PUBLISHER, {"containers": [], "containerCount": 0}, ""),
    ],
)
def test_verdict(row, other_host, verdict):
    spokes = [("traefik", _ENDPOINT, row)]
    findings = list(find_missing_hub("edge", spokes, [_HOST, _HOST | other_host], is_internal=False))
    assert [finding.verdict.label for finding in findings] == verdict.split()
    if verdict == "warning":
        assert not findings[0].fix.commands
        assert decided(findings[0].fix, "If traefik is meant to be a hub").endswith(
            "works.weave.hub=true --alias=proxy --ip=10.48.0.2 edge traefik"
        )


@pytest.mark.parametrize(("port", "verdict"), [(80, "warning"), (22, "note")])
def test_any_published_web_server_counts_on_an_internal_network(port, verdict):
    spokes = [("nginx", _ENDPOINT, {"Ports": [{"PublicPort": 8080, "PrivatePort": port}]})]
    (finding,) = find_missing_hub("edge", spokes, [_HOST, _HOST], is_internal=True)
    assert finding.verdict.label == verdict
