"""A decision does nothing when it is pasted, however it was printed and whatever names it contains."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from tests.advice import decided
from weave_cli.base.errors import HostError
from weave_cli.base.fixes import Fix, Message, Safe, advise, allow_traffic, decide, offer, paste
from weave_cli.cli.output.console import print_error
from weave_cli.cli.output.wrapping import wrap_fix, wrap_message

_COMMAND = "touch first; touch second || touch third && echo >fourth"
NAMES = ("web", "a\ntouch x", "a\rtouch x", "a; touch x", "it's", "$(touch x)", "`touch x`", "a\\", "a  # b")
#: tests/lab/doctor/test_pasting.py covers zsh and fish.
_SHELLS = ("sh", "bash --norc -i")


def make_fix(name: str) -> Fix:
    cost = f"This deletes {name}, and " + 12 * "many more "
    return advise(f"Start {name}.") + decide(cost, _COMMAND, when=f"On {name}") + advise(name)


def list_created(shell: str, text: str, directory: Path) -> list[str]:
    """Type the text into a shell. It has its own session, so that it leaves the test's terminal alone."""
    subprocess.run(
        shell.split(),
        input=f"{text}\n",
        text=True,
        cwd=directory,
        env={"PATH": "/usr/bin:/bin", "HISTFILE": "/dev/null"},
        capture_output=True,
        start_new_session=True,
        check=False,
    )
    return sorted(path.name for path in directory.iterdir())


@pytest.mark.parametrize("shell", _SHELLS)
@pytest.mark.parametrize("columns", [None, 40, 200])
def test_a_printed_decision_does_nothing(
    shell: str, columns: int | None, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """columns: None if the output is not a terminal."""
    monkeypatch.setattr("sys.stdout.isatty", lambda: columns is not None)
    monkeypatch.setenv("COLUMNS", str(columns or 80))
    for name in NAMES:
        assert list_created(shell, wrap_fix("   ", make_fix(name)), tmp_path) == [], name
    assert list_created(shell, decided(make_fix("web")), tmp_path) == ["first", "fourth", "second"]


@pytest.mark.parametrize("shell", _SHELLS)
def test_a_decision_in_a_message_does_nothing(shell: str, tmp_path: Path) -> None:
    for name in NAMES:
        lines = wrap_message(Message("To fix it:", make_fix(name))).splitlines()
        assert lines[0] == "To fix it:" and f"# >>> {_COMMAND}" in lines
        assert list_created(shell, "\n".join(lines[1:]), tmp_path) == [], name


def test_a_hint_keeps_its_fix_until_it_is_printed(
    capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    fix = paste(Safe.SERVICE_LOG, "weave-router") + decide("It is lost", "docker pull ssh://me:secret@far")
    error = HostError("it failed", hint=Message("To fix it:", fix))
    assert error.hint == f"To fix it: {fix}".replace("secret", "xxxxx")
    monkeypatch.setattr("sys.stderr.isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "30")
    print_error(HostError("it failed again", hint=error.hint))
    assert capsys.readouterr().err.splitlines()[1:] == [
        "To fix it:",
        "journalctl --no-pager -u weave-router",
        "# It is lost. To go ahead,",
        "# run:",
        "# docker pull ssh://me:xxxxx@far",
    ]


def test_text_that_only_looks_like_a_fix_stays_text() -> None:
    text = "the peer says: # hello, run: reboot"
    assert wrap_message(text) == text


def test_the_line_for_scripts_does_nothing(tmp_path: Path) -> None:
    for name in NAMES:
        assert list_created("sh", str(make_fix(name)), tmp_path) == [], name


def test_the_cost_comes_before_the_command() -> None:
    fix = paste(Safe.DOCTOR) + decide("This deletes it", "docker rm web", when="If it is unused")
    assert str(fix) == "weave doctor  # This deletes it. If it is unused, run: docker rm web"
    assert str(offer(paste(Safe.RELAUNCH), "It pauses")) == "# It pauses. To go ahead, run: weave relaunch"


def test_the_arguments_of_a_command_are_quoted() -> None:
    assert str(paste(Safe.PING, "-f; reboot")) == "ping -c 3 -- '-f; reboot'"


@pytest.mark.parametrize(
    "command",
    ["iptables -F", "iptables -P INPUT ACCEPT", "ufw disable", "ufw allow 6783; reboot", "nft flush ruleset"],
)
def test_only_added_rules_count_as_firewall_rules(command: str) -> None:
    with pytest.raises(ValueError, match="not a command that adds"):
        allow_traffic(command)
