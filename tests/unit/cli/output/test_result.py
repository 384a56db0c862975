from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Any

import pytest

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import RouterError
from weave_cli.base.interrupts import Interrupted
from weave_cli.cli import root
from weave_cli.cli.commands import ps
from weave_cli.cli.commands.ps import AttachedInterface
from weave_cli.cli.output.result import Output

Output_ = pytest.CaptureFixture[str]


def _document(capsys: Output_) -> dict[str, Any]:
    written = capsys.readouterr()
    assert written.err.strip() == ""
    found: dict[str, Any] = json.loads(written.out)
    assert list(found) == ["apiVersion", "kind", "data", "error", "notices", "noticeCodes"]
    assert found["apiVersion"] == "weave/v1"
    return found


def test_text_goes_out_at_once_and_as_it_is(capsys: Output_) -> None:
    output = Output()
    output.show("line")
    output.tell("note")
    output.answer("Kind", {"never": "seen"}, text="no newline")
    output.fail(RouterError("it failed", hint="Do this."))
    assert capsys.readouterr() == ("line\nno newline", "note\nit failed\nDo this.\n")
    output.finish()
    assert capsys.readouterr() == ("", "")


def test_document_has_all_of_it_and_comes_at_the_end(capsys: Output_) -> None:
    output = Output(is_json=True)
    output.show("line")
    output.tell("note")
    output.tell("waited", NoticeCode.WAITING)
    output.answer("Kind", {"letter": "ü"}, text="unseen")
    output.fail(RouterError("it failed", hint="Do this.", code=Code.ROUTER_STOPPED))
    assert capsys.readouterr() == ("", "")
    output.finish()
    found = _document(capsys)
    assert (found["kind"], found["data"], found["notices"]) == ("Kind", {"letter": "ü"}, ["note", "waited"])
    assert found["noticeCodes"] == ["note", "waiting"]
    assert found["error"] == {"code": "router-stopped", "message": "it failed", "hint": "Do this."}


@pytest.mark.parametrize(
    "words", [["-o", "json", "ps"], ["ps", "-o", "json"], ["--output=json", "ps"], ["ps", "--output", "json"]]
)
def test_option_stands_before_the_command_or_behind(
    words: Sequence[str], monkeypatch: pytest.MonkeyPatch, capsys: Output_
) -> None:
    there = [AttachedInterface(owner="weave:expose", mac="7a:00:00:00:00:01", addresses=())]
    monkeypatch.setattr(ps, "list_attached_interfaces", lambda names, _: there)
    assert root.run(words) == 0
    found = _document(capsys)
    assert found["kind"] == "Interfaces" and found["error"] is None
    assert found["data"] == {
        "interfaces": [{"owner": "weave:expose", "mac": "7a:00:00:00:00:01", "addresses": []}]
    }


def test_last_spelling_counts(capsys: Output_) -> None:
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
def test_sudden_ends_are_a_document_too(
    raised: BaseException, status: int, code: str, monkeypatch: pytest.MonkeyPatch, capsys: Output_
) -> None:
    def fail(*_: Any) -> None:
        raise raised

    monkeypatch.setattr(ps, "list_attached_interfaces", fail)
    assert root.run(["ps", "-o", "json"]) == status
    assert _document(capsys)["error"]["code"] == code


@pytest.mark.parametrize("words", [["dns-args", "-o", "json"], ["dns-args", "-efoo=json"]])
def test_words_for_docker_are_not_ours(
    words: Sequence[str], monkeypatch: pytest.MonkeyPatch, capsys: Output_
) -> None:
    monkeypatch.setattr("weave_cli.attach.dns.make_dns_arguments", lambda given, *_: " ".join(given))
    assert root.run(words) == 0
    assert capsys.readouterr() == (" ".join(words[1:]), "")
