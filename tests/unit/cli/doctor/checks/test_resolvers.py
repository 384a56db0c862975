"""A container without weaveDNS causes a warning only if it evidently needs a weave name."""

from __future__ import annotations

from pathlib import Path

import pytest

from weave_cli.cli.doctor.checks.dns_clients import read_client
from weave_cli.cli.doctor.checks.resolvers import check_clients

_WEAVE, _LAN, _FORWARDER = "172.17.0.1", "192.0.2.53", "192.0.2.54"
_URL = "URL=postgres://me@DB.weave.local:5432/x"


@pytest.mark.parametrize(
    ("variable", "host_config", "default", "verdict"),
    [
        ("DB=db", {}, _LAN, "note"),
        ("URL=mydb.weave.local db.weave.local.example", {}, _LAN, "note"),
        (_URL, {"ExtraHosts": ["db.weave.local:10.32.0.1"]}, _LAN, "note"),
        (_URL, {}, _LAN, "warning"),
        (_URL, {"Dns": [_LAN]}, _WEAVE, "warning"),
        (_URL, {"Dns": [_WEAVE]}, _LAN, ""),
        (_URL, {}, _WEAVE, ""),
        (_URL, {}, _FORWARDER, ""),
    ],
)
def test_verdict_depends_on_evidence(
    variable: str, host_config: dict[str, list[str]], default: str, verdict: str, tmp_path: Path
) -> None:
    details = {"Name": "/app", "Config": {"Env": [variable]}, "HostConfig": host_config}
    client = read_client(details, {}, {"db.weave.local"}, str(tmp_path))
    findings = list(check_clients([client], _WEAVE, [default], lambda server, _: server == _FORWARDER))
    assert [finding.verdict.label for finding in findings] == verdict.split()
    for finding in findings:
        assert f"dns: {_WEAVE}" in str(finding.fix) and ("dns-default" in str(finding.fix)) == (
            default != _WEAVE
        )


@pytest.mark.parametrize(("servers", "count"), [([], 1), ([_WEAVE], 1), (["10.48.0.0"], 0)])
def test_internal_network_has_its_own_address_for_weavedns(
    servers: list[str], count: int, tmp_path: Path
) -> None:
    details = {
        "Name": "/app",
        "Config": {"Env": [_URL]},
        "HostConfig": {"Dns": servers},
        "NetworkSettings": {"Networks": {"db": {"IPAddress": "10.48.0.7", "IPPrefixLen": 24}}},
    }
    networks = {"db": {"Internal": True, "Options": {"works.weave.network": "key"}}}
    client = read_client(details, networks, {"db.weave.local"}, str(tmp_path))
    findings = check_clients([client], _WEAVE, [_WEAVE], lambda *_: False)
    assert [(finding.verdict.label, str(finding.fix).split()[-1]) for finding in findings] == count * [
        ("note", "--dns=10.48.0.0.")
    ]
