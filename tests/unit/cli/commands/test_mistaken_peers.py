"""What the commands for peers print when they are given a join token, or a host that was reinstalled."""

from __future__ import annotations

import json

import pytest

from tests.fakes.mesh_reports import mesh_report, refused_host
from tests.fakes.router_http import CannedRouterApi
from weave_cli.base.escaping import redact_passwords
from weave_cli.cli import root
from weave_cli.net.join_token import Token, format_token

_TOKEN = format_token(Token(inviter="ab" * 32, secret=b"s" * 16, expires=1, addresses=("a:1",)))


@pytest.mark.parametrize("output", ["text", "json"])
@pytest.mark.parametrize("command", ["forget", "rmpeer", "rmpeer --dry-run", "revoke", "relaunch", "status"])
def test_token_is_not_printed(
    command: str, output: str, api: CannedRouterApi, capsys: pytest.CaptureFixture[str]
) -> None:
    api.answers["GET /report"] = (200, json.dumps(mesh_report(2)))
    api.answers["POST /forget"] = (200, "")
    for peer in (_TOKEN, "weave1_xxxxx"):
        api.answers[f"DELETE /peer/{peer}"] = (200, f"0 IPs taken over from {peer}")
    api.answers["POST /revoke"] = (400, f"no member is named {_TOKEN}")
    root.run(["-o", output, *command.split(), _TOKEN])
    printed = "".join(capsys.readouterr())
    assert _TOKEN not in printed and "weave1_xxxxx" in printed


@pytest.mark.parametrize("name", ["weave1_db_1", "weave1_" + "a" * 57])
def test_name_with_the_prefix_of_a_token_is_printed(name: str) -> None:
    assert redact_passwords(name) == name


@pytest.mark.parametrize("options", [[], ["--dry-run"]])
@pytest.mark.parametrize(
    ("inviter", "advice"), [("host1", "'weave revoke host9' here"), ("", "stop weave there")]
)
def test_rmpeer_says_how_to_replace_a_reinstalled_host(
    options: list[str], inviter: str, advice: str, api: CannedRouterApi, capsys: pytest.CaptureFixture[str]
) -> None:
    report = mesh_report(2, gone=["host9"])
    absent = {"Name": "7a:42:00:00:ff:ff", "NickName": "host9"}
    refusal = refused_host("10.0.0.9")
    router = {
        **report["Router"],
        "UnreachablePeers": [{**absent, **refusal}],
        "Members": [{**absent, "InvitedBy": inviter, "IsInMesh": False}],
    }
    api.answers["GET /report"] = (200, json.dumps({**report, "Router": router}))
    api.answers["DELETE /peer/host9"] = (400, "a router runs at its address")
    assert root.run(["rmpeer", *options, "host9"]) == 1
    assert advice in " ".join(capsys.readouterr().err.split())
