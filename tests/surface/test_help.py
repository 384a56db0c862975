"""`weave --help` shows a newcomer the everyday commands on one screen, and leads to the others."""

from __future__ import annotations

import json
import re

import pytest

from weave_cli.cli.registry import COMMANDS, EVERYDAY
from weave_cli.cli.root import run


@pytest.fixture
def show(capsys, monkeypatch):
    monkeypatch.setenv("COLUMNS", "80")

    def show(*arguments):
        assert run(arguments) == 0
        return capsys.readouterr().out

    return show


def _list_commands(text):
    return re.findall(r"^  ([a-z][\w-]*)  ", text, re.MULTILINE)


def test_help_fits_on_one_screen(show):
    lines = show("--help").splitlines()
    assert len(lines) <= 50
    assert max(map(len, lines)) <= 80
    assert show("help") == show("--help")


def test_help_lists_the_everyday_commands_and_says_where_the_rest_are(show):
    text = show("--help")
    listed = _list_commands(text)
    assert listed[:2] == ["launch", "invite"]
    assert set(listed) == EVERYDAY >= {"launch-router", "launch-plugin", "connect", "dns-args", "env"}
    assert "'weave help --all'" in text


def test_all_commands_are_listed_on_request(show):
    assert _list_commands(show("help", "--all")) == list(COMMANDS)
    assert _list_commands(json.loads(show("help", "--all", "-o", "json"))["data"]["text"]) == list(COMMANDS)
    assert show("help", "--all", "rmpeer") == show("rmpeer", "--help")


@pytest.mark.parametrize("topic", ["join", "JOIN"])
def test_help_for_join_leads_to_launch(show, topic):
    assert "weave launch --join TOKEN" in show("help", topic)


def test_the_command_join_suggests_launch_without_repeating_the_token(capsys):
    assert run(["join", "weave1_secret"]) == 1
    error = capsys.readouterr().err
    assert "Did you mean 'weave launch --join TOKEN'?" in error
    assert "weave1_secret" not in error
