from __future__ import annotations

import shlex
import subprocess

import click
import pytest

from weave_cli.base.fixes import Safe, advise, allow_traffic, paste
from weave_cli.cli.doctor.actions import format_findings
from weave_cli.cli.doctor.command import doctor
from weave_cli.diagnosis.findings import failure, note, ok


def test_findings_show_verdict_and_fix() -> None:
    findings = {
        "ports": [ok("a", "free"), failure("b", "taken", why="needed", fix=paste(Safe.DOCTOR))],
        "image": [note("c", "none"), note("d", "none")],
    }
    assert list(format_findings(findings)) == [
        "ports",
        "  ok      free",
        "  FAILURE taken",
        "          why: needed",
        "          fix: weave doctor",
        "",
        "image",
        "  note    none",
        "  note    none",
        "",
        "1 failure, 2 notes, 1 ok",
    ]


@pytest.mark.parametrize(
    ("arguments", "seconds"),
    [
        ("", None),
        ("--wait", 60),
        ("--wait 60", 60),
        ("--wait=60s", 60),
        ("--wait 1.5m", 90),
        ("--wait 2h", 7200),
    ],
)
def test_wait_accepts_durations(arguments: str, seconds: float | None) -> None:
    assert doctor.make_context("doctor", arguments.split()).params["wait"] == seconds


@pytest.mark.parametrize("remark", ["", 9 * "it's a (long) remark; "])
def test_lines_break_at_words_and_commands_can_be_pasted(
    monkeypatch: pytest.MonkeyPatch, remark: str
) -> None:
    text = " ".join(["host-with-a-long-name"] * 9)
    command = "nft insert rule inet filter input udp dport '{ 6783, 6784, 6785 }' comment 'a # b' accept"
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "80")
    shown = "\n".join(
        format_findings(
            {"ports": [failure("a", text, why=text, fix=allow_traffic(command) + advise(remark))]}
        )
    )
    lines = click.unstyle(shown).splitlines()
    assert max(map(len, lines)) <= 80
    text_part, _, pasted = "\n".join(lines[:-2]).partition("fix: ")
    assert text_part.count("host-with-a-long-name") == 18
    arguments = subprocess.check_output(["sh", "-c", f"printf '%s\\n' {pasted}"], text=True)
    assert arguments.splitlines() == shlex.split(command)


def test_folding_counts_passing_checks_and_lists_the_others() -> None:
    findings = {
        "kernel": [ok("a", "veth"), ok("b", "tap")],
        "ports": [ok("c", "free"), failure("d", "taken", why="needed", fix=paste(Safe.DOCTOR))],
        "image": [note("e", "none")],
    }
    assert list(format_findings(findings, fold=True)) == [
        "kernel  2 ok",
        "ports   1 ok",
        "  FAILURE taken",
        "          why: needed",
        "          fix: weave doctor",
        "image",
        "  note    none",
        "",
        "1 failure, 1 note, 3 ok",
    ]
