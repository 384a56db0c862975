from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import pytest

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import RouterError
from weave_cli.base.interrupts import Interrupted
from weave_cli.cli import root
from weave_cli.cli.commands import ps_actions
from weave_cli.cli.commands.ps_actions import AttachedInterface
from weave_cli.cli.output.result import Output

Captured = pytest.CaptureFixture[str]


def _document(capsys: Captured) -> dict[str, Any]:
    captured = capsys.readouterr()
    assert captured.err.strip() == ""
    document: dict[str, Any] = json.loads(captured.out)
    assert list(document) == ["apiVersion", "kind", "data", "error", "notices", "noticeCodes"]
    assert document["apiVersion"] == "weave/v1"
    return document


def test_text_is_printed_immediately_and_verbatim(capsys: Captured) -> None:
    output = Output()
    output.show("line")
    output.notice("note")
    output.emit("Kind", {"never": "seen"}, text="no newline")
    output.fail(RouterError("it failed", hint="Do this."))
    assert capsys.readouterr() == ("line\nno newline", "note\nit failed\nDo this.\n")
    output.finish()
    assert capsys.readouterr() == ("", "")


def test_json_document_is_printed_at_the_end(capsys: Captured) -> None:
    output = Output(is_json=True)
    output.show("line")
    output.notice("note")
    output.notice("waited", NoticeCode.WAITING)
    output.emit("Kind", {"letter": "ü"}, text="unseen")
    output.fail(RouterError("it failed", hint="Do this.", code=Code.ROUTER_STOPPED))
    assert capsys.readouterr() == ("", "")
    output.finish()
    document = _document(capsys)
    assert (document["kind"], document["data"], document["notices"]) == (
        "Kind",
        {"letter": "ü"},
        ["note", "waited"],
    )
    assert document["noticeCodes"] == ["note", "waiting"]
    assert document["error"] == {"code": "router-stopped", "message": "it failed", "hint": "Do this."}


@pytest.mark.parametrize(
    "arguments",
    [["-o", "json", "ps"], ["ps", "-o", "json"], ["--output=json", "ps"], ["ps", "--output", "json"]],
)
def test_output_option_works_before_and_after_the_command(
    arguments: Sequence[str], monkeypatch: pytest.MonkeyPatch, capsys: Captured
) -> None:
    interfaces = [AttachedInterface(owner="weave:expose", mac="7a:00:00:00:00:01", addresses=())]
    monkeypatch.setattr(ps_actions, "list_attached_interfaces", lambda names, _: interfaces)
    assert root.run(arguments) == 0
    document = _document(capsys)
    assert document["kind"] == "Interfaces" and document["error"] is None
    assert [interface["owner"] for interface in document["data"]["interfaces"]] == ["weave:expose"]


def test_last_output_option_wins(capsys: Captured) -> None:
    assert root.run(["-o", "json", "launch-dns", "-o", "text"]) == 0
    assert capsys.readouterr().err.startswith("The 'launch-dns' command has been removed")


@pytest.mark.parametrize(
    ("raised", "status", "code"),
    [
        (KeyboardInterrupt(), 130, "interrupted"),
        (Interrupted(15, "nothing was changed"), 143, "interrupted"),
        (ZeroDivisionError("x"), 1, "defect"),
    ],
)
def test_interrupts_and_bugs_produce_a_document(
    raised: BaseException, status: int, code: str, monkeypatch: pytest.MonkeyPatch, capsys: Captured
) -> None:
    def fail(*_: Any) -> None:
        raise raised

    monkeypatch.setattr(ps_actions, "list_attached_interfaces", fail)
    assert root.run(["ps", "-o", "json"]) == status
    assert _document(capsys)["error"]["code"] == code


@pytest.mark.parametrize("arguments", [["dns-args", "-o", "json"], ["dns-args", "-efoo=json"]])
def test_arguments_for_docker_are_not_parsed(
    arguments: Sequence[str], monkeypatch: pytest.MonkeyPatch, capsys: Captured
) -> None:
    monkeypatch.setattr("weave_cli.attach.dns.make_dns_arguments", lambda given, *_: " ".join(given))
    assert root.run(arguments) == 0
    assert capsys.readouterr() == (" ".join(arguments[1:]), "")
