from __future__ import annotations

import sys

import pytest

from weave_cli.base.errors import WeaveError
from weave_cli.cli.output import result
from weave_cli.cli.output.progress import Progress

Output = pytest.CaptureFixture[str]


def test_progress_is_silent_without_a_terminal_but_notices_are_not(capsys: Output) -> None:
    with Progress() as progress:
        progress.progress("working")
        progress.notice("WARNING: odd")
    assert capsys.readouterr() == ("", "WARNING: odd\n")


def test_progress_on_a_terminal_leaves_no_line(monkeypatch: pytest.MonkeyPatch, capsys: Output) -> None:
    monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
    with Progress() as progress:
        progress.progress("one")
        progress.progress("two")
        progress.notice("note")
        progress.progress("three [of three]")
    out, err = capsys.readouterr()
    assert out == ""
    assert "two ..." in err
    assert "three [of three] ..." in err
    before, _, after = err.partition("note\n")
    erase_line, show_cursor = "\x1b[2K", "\x1b[?25h"
    for part in (before, after):
        assert part.endswith(erase_line)
        assert show_cursor in part


@pytest.mark.parametrize(
    "end",
    [
        "hyphenated-words-stay-whole and the router's port isn't a quotation",
        "'weave launch-proxy -H tcp://IP:12375'.",
        "`modprobe wireguard`, then launch again.",
        "firewall-cmd --permanent --zone=public --add-port=6784/udp; firewall-cmd --add-port=6784/udp",
    ],
)
def test_messages_break_at_words_on_a_terminal_only(
    monkeypatch: pytest.MonkeyPatch, capsys: Output, end: str
) -> None:
    start = "This host's message is nearly as long as a line, and says what to do:"
    text = f"{start} {end}"
    monkeypatch.setenv("COLUMNS", "200")
    for mark, expected in (("", text), ("Error: ", f"{start}\n{end}")):
        result.Output().fail(WeaveError(text, hint=text))
        result.Output().notice(text)
        assert capsys.readouterr().err == mark + f"{expected}\n" * 3
        monkeypatch.setattr(sys.stderr, "isatty", lambda: True)
