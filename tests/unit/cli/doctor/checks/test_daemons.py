from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from pytest_mock import MockerFixture

from tests.fakes.mesh_reports import mesh_report
from tests.unit.cli.doctor.checks.support import CONTAINER, list_problems, make_context
from weave_cli.base.errors import StoreError
from weave_cli.cli.doctor.checks import daemons
from weave_cli.cli.doctor.checks.stored_config import check_managed
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.diagnosis.allocation import check_allocator
from weave_cli.diagnosis.daemons import check_storage, describe_storage
from weave_cli.diagnosis.findings import Verdict
from weave_cli.engine.managed_spec import VERSION_VARIABLE, ManagedPlugin
from weave_cli.router_api.report.ipam import Paxos
from weave_cli.router_api.report.reports import Storage


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({}, []),
        ({"report": None}, ["daemons.router failure"]),
        ({"router": replace(CONTAINER, status="exited")}, ["daemons.router failure"]),
        ({"router": replace(CONTAINER, version=None)}, ["daemons.router failure"]),
        ({"router": None}, ["daemons.router note"]),
        ({"router": replace(CONTAINER, restart_count=3)}, ["daemons.router-restarts warning"]),
        ({"proxy": replace(CONTAINER, name="weaveproxy", status="exited")}, ["daemons.proxy failure"]),
    ],
)
def test_daemons(mocker: MockerFixture, changes: dict[str, Any], expected: list[str]) -> None:
    mocker.patch.multiple(daemons, is_plugin_listening=lambda: True, find_proxy=lambda: None)
    findings = list(
        daemons.check_daemons(replace(make_context(router=CONTAINER, plugin=CONTAINER), **changes))
    )
    assert list_problems(findings) == expected
    assert (
        "proxy" not in changes
        or str(findings[2].fix) == "docker logs weaveproxy; weave relaunch --recreate proxy"
    )


@pytest.mark.parametrize(
    ("version", "is_enabled", "is_ready", "expected"),
    [
        ("1", True, True, []),
        ("1", True, False, ["daemons.swarm-plugin failure"]),
        ("1", False, False, ["daemons.swarm-plugin failure"]),
        ("", True, True, ["daemons.swarm-plugin warning"]),
    ],
)
def test_managed_plugin(version: str, is_enabled: bool, is_ready: bool, expected: list[str]) -> None:
    environment = {VERSION_VARIABLE: version} if version else {}
    managed = ManagedPlugin(
        id="", name="weave:swarm", is_enabled=is_enabled, entrypoint=(), environment=environment, sources=()
    )
    assert list_problems(check_managed(managed, is_ready=is_ready)) == expected


@pytest.mark.parametrize(
    ("paxos", "owners", "pending", "state"),
    [
        (None, [], [], "not needed yet"),
        ({"Elector": True, "KnownNodes": 1, "Quorum": 2}, [], [], "awaiting consensus (quorum 2, known 1)"),
        (
            {"Elector": False, "KnownNodes": 0, "Quorum": 0},
            [],
            [],
            "the other hosts have not divided the range",
        ),
        (None, [("host1", True)], [], "ready"),
        (
            None,
            [("host1", True), ("host2", False)],
            ["somebody"],
            "containers are waiting for a free address",
        ),
        (None, [("host2", False)], [], "all belong to hosts that are not connected"),
    ],
)
def test_allocator(
    paxos: Paxos | None, owners: list[tuple[str, bool]], pending: list[str], state: str
) -> None:
    report = mesh_report(1)
    report["IPAM"] = {
        "Paxos": paxos,
        "Range": "10.32.0.0/12",
        "RangeNumIPs": 1 << 20,
        "ActiveIPs": 0,
        "DefaultSubnet": "10.32.0.0/12",
        "Entries": [
            {
                "Token": "10.32.0.0",
                "Size": 1 << 20,
                "Peer": f"7a:00:00:00:00:0{index}",
                "Nickname": nickname,
                "IsKnownPeer": is_known,
                "Version": 1,
            }
            for index, (nickname, is_known) in enumerate(owners)
        ],
        "PendingClaims": None,
        "PendingAllocates": pending,
    }
    findings = list(check_allocator(report, ()))
    states = [finding.message.split(": ")[-1] for finding in findings if finding.code == "daemons.addresses"]
    assert states == [state]
    assert list_problems(findings) == [
        *(["daemons.addresses warning"] if state not in ("ready", "not needed yet") else []),
        *(["daemons.unreachable-owner warning"] if ("host2", False) in owners else []),
    ]


FULL: Storage = {"File": "/weavedb/weave.db", "Disk": "/dev/vda1", "FreeBytes": 4096, "Error": ""}


def test_doctor_names_disk_and_file() -> None:
    assert check_storage(None).verdict is Verdict.OK
    nearly_full = check_storage(FULL)
    assert nearly_full.verdict is Verdict.WARNING
    assert nearly_full.message == "disk /dev/vda1 is full, /weavedb/weave.db is on it"
    now = check_storage({**FULL, "FreeBytes": 3 << 20, "Error": "cannot write /weavedb/weave.db: it is full"})
    assert now.verdict is Verdict.FAILURE and "/dev/vda1" in str(now.fix)
    assert now.message == "disk /dev/vda1 has 3 MB left: cannot write /weavedb/weave.db: it is full"
    assert describe_storage(FULL) == nearly_full.message


_FIRST_LAUNCH = (
    "# To start a new mesh, run 'weave launch --encrypt'."
    " To join one, run 'weave launch --join TOKEN' with a token from 'weave invite' on a member."
)


@pytest.mark.parametrize(
    ("changes", "fixes"),
    [
        ({}, [_FIRST_LAUNCH, _FIRST_LAUNCH]),
        (
            {"config": HostConfig(daemons={"plugin": {}})},
            [_FIRST_LAUNCH, "weave relaunch --recreate plugin"],
        ),
        (
            {"config_error": StoreError("damaged", hint="Restore it.\nOr remove it.")},
            [
                "# Restore it. Or remove it.",
                "weave relaunch --recreate router",
                "weave relaunch --recreate plugin",
            ],
        ),
    ],
)
def test_no_fix_starts_an_open_mesh_or_loses_a_secret(
    mocker: MockerFixture, changes: dict[str, Any], fixes: list[str]
) -> None:
    mocker.patch.multiple(daemons, is_plugin_listening=lambda: False, find_proxy=lambda: None)
    assert [
        str(finding.fix) for finding in daemons.check_daemons(make_context(report=None, **changes))
    ] == fixes
