"""Containers for which Docker asks weaveDNS from the host's address."""

from __future__ import annotations

import pytest

from tests.fakes.docker_engine import FakeEngine
from weave_cli.cli.doctor.checks.docker_dns import check_inherited_server
from weave_cli.diagnosis.findings import Verdict

_ADDRESS = "172.17.0.1"


def resolv_conf(servers: str) -> str:
    return f"nameserver 127.0.0.11\n\n# ExtServers: [{servers}]\n# Overrides: []\n"


@pytest.mark.parametrize("servers", ["172.17.0.1", "host(172.17.0.10)", "host(127.0.0.53)"])
def test_other_servers_and_an_explicit_one_are_fine(servers: str) -> None:
    files = {"app": resolv_conf(servers)}
    assert not [*check_inherited_server(FakeEngine().client, files, {"app"}, _ADDRESS, is_default=False)]


@pytest.mark.parametrize(("on_shared", "verdict"), [({"app"}, Verdict.WARNING), (set(), Verdict.NOTE)])
def test_only_the_containers_restart_once_docker_has_the_setting(
    on_shared: set[str], verdict: Verdict
) -> None:
    files = {"app": resolv_conf("host(192.0.2.53) host(172.17.0.1)"), "db": resolv_conf(_ADDRESS)}
    (finding,) = check_inherited_server(FakeEngine().client, files, on_shared, _ADDRESS, is_default=True)
    assert (finding.verdict, str(finding.fix)) == (verdict, "docker restart app")
