from __future__ import annotations

from dataclasses import replace

import pytest

from tests.unit.cli.doctor.checks.support import CONTAINER, list_problems, make_context
from weave_cli.cli.doctor.checks.access import check_access


@pytest.mark.parametrize(
    ("router", "proxy", "expected"),
    [
        ("", "", []),
        ("--http-addr=127.0.0.1:6784", "-H=unix:///var/run/weave/weave.sock", []),
        ("--http-changes=root", "-H=tcp://127.0.0.1:12375 -H=tcp://[::1]:12375", []),
        ("--http-addr=0.0.0.0:6784", "", ["access.http-api warning"]),
        ("--http-addr=10.0.0.1:6784", "", ["access.http-api warning"]),
        ("--http-addr=127.0.0.1:6784 --http-changes=anyone", "", ["access.http-api warning"]),
        ("", "-H=tcp://0.0.0.0:12375", ["access.proxy warning"]),
        ("", "-H=unix:///x -H=tcp://10.0.0.1:1 --tlscert=/c --tlskey=/k", ["access.proxy warning"]),
        ("", "-H=tcp://0.0.0.0:12375 --tlscert=/c --tlskey=/k --tlscacert=/a", []),
    ],
)
@pytest.mark.guarantees("is more widely accessible than necessary")
def test_access(router: str, proxy: str, expected: list[str]) -> None:
    first, second = (replace(CONTAINER, command=tuple(command.split())) for command in (router, proxy))
    assert list_problems(check_access(make_context(router=first, proxy=second, report=None))) == expected


@pytest.mark.parametrize(("is_encrypted", "expected"), [(False, ["access.open-mesh note"]), (True, [])])
def test_only_an_open_mesh_gets_a_note(is_encrypted, expected):
    context = make_context()
    context.report["Router"]["Encryption"] = is_encrypted
    assert list_problems(check_access(context)) == expected
