"""The command tree: completeness, help texts, startup time, and generated references and completions."""

from __future__ import annotations

import inspect
import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import click
import pytest

from tests.surface.reference import render_commands
from weave_cli.cli.completion import SHELLS, render
from weave_cli.cli.framework.examples import EXAMPLES
from weave_cli.cli.registry import ALL_COMMANDS, COMMANDS, HIDDEN
from weave_cli.cli.root import run, weave

_ROOT = Path(__file__).parents[2]

_EXPECTED = """
    launch invite connect relaunch stop reset revoke forget rmpeer rejoin prime
    place network discovery expose hide forward
    dns-default dns-args dns-lookup dns-add dns-remove
    status ps doctor connectivity report version
    launch-router launch-plugin launch-proxy stop-router stop-plugin stop-proxy
    env config run attach detach start restart
    install-service setup completion help
""".split()

#: Each takes longer to import than `weave --help` may take in total.
_HEAVY = (
    "docker",
    "nacl",
    "requests",
    "rich",
    "ruamel",
    "pyroute2",
    "aiohttp",
    "dns",
    "asyncio",
    "urllib3",
    "http.server",
)


def _commands() -> list[click.Command]:
    context = click.Context(weave)
    commands = [weave.get_command(context, name) for name in COMMANDS]
    return [command for command in commands if command is not None]


def _list_all() -> str:
    context = click.Context(weave, terminal_width=80)
    context.meta[ALL_COMMANDS] = True
    return weave.get_help(context)


def test_all_commands_exist_in_order() -> None:
    assert list(COMMANDS) == _EXPECTED


def test_command_names_match_the_registry() -> None:
    assert [command.name for command in _commands()] == list(COMMANDS)


@pytest.mark.parametrize("name", HIDDEN)
def test_hidden_commands_exist_and_are_hidden(name: str) -> None:
    command = weave.get_command(click.Context(weave), name)
    assert command is not None and command.hidden and command.help
    assert command.name == name
    assert name not in weave.list_commands(click.Context(weave))
    assert f" {name} " not in _list_all()


@pytest.mark.parametrize("command", _commands(), ids=lambda command: str(command.name))
def test_summaries_match_the_help_texts(command: click.Command) -> None:
    assert command.name is not None
    first_clause, _, _ = (command.help or "").splitlines()[0].rstrip(".").partition(";")
    assert first_clause == COMMANDS[command.name].summary


@pytest.mark.parametrize("name", [*COMMANDS, *HIDDEN])
def test_functions_accept_the_parameters_of_their_commands(name: str) -> None:
    parent = weave.get_command(click.Context(weave), name)
    for command in (parent, *getattr(parent, "commands", {}).values()):
        parameters = {parameter.name for parameter in command.params if parameter.expose_value}
        accepted = inspect.signature(command.callback).parameters.keys() - {"context"}
        if "options" in accepted:  # `pass_launch_options` collects all others
            assert accepted - {"options"} <= parameters
        else:
            assert accepted == parameters


def test_summaries_fit_into_80_columns() -> None:
    text = _list_all().splitlines()
    for name, entry in COMMANDS.items():
        assert f"  {name:15}  {entry.summary}" in text


@pytest.mark.parametrize("command", _commands(), ids=lambda command: str(command.name))
def test_every_option_has_help(command: click.Command) -> None:
    options = [parameter for parameter in command.params if isinstance(parameter, click.Option)]
    assert "--help" in [name for option in options for name in option.opts]
    assert [option.opts for option in options if not option.help] == []


def test_every_command_has_an_example() -> None:
    assert EXAMPLES.keys() == COMMANDS.keys(), "see weave_cli/cli/framework/examples.py"


@pytest.mark.parametrize(
    ("name", "line"), [(name, line) for name, examples in EXAMPLES.items() for line, _ in examples]
)
def test_examples_can_be_parsed(name: str, line: str) -> None:
    typed = [shlex.split(part) for part in re.findall(r"(?:^|[(&] ?)weave ([^&|)]+)", line)]
    assert name in [arguments[0] for arguments in typed]
    for first, *rest in typed:
        command = weave.get_command(click.Context(weave), first)
        assert command is not None
        command.make_context(first, rest)


@pytest.mark.parametrize("command", _commands(), ids=lambda command: str(command.name))
def test_help_ends_with_the_examples(command: click.Command) -> None:
    assert command.name is not None
    text = command.get_help(click.Context(command, info_name=command.name))
    assert text.rstrip().endswith(f"\n  {EXAMPLES[command.name][-1][0]}")


def test_reference_is_current() -> None:
    written = (_ROOT / "docs" / "reference/commands.md").read_text()
    assert written == render_commands(), "run: make reference"


@pytest.mark.parametrize("shell", SHELLS)
def test_completions_are_current(shell: str, capsys: pytest.CaptureFixture[str]) -> None:
    written = (_ROOT / "completions" / f"weave.{shell}").read_text()
    assert written == render(shell, weave), "run: make completions"
    assert run(["completion", shell]) == 0
    assert capsys.readouterr().out == written


@pytest.mark.parametrize(
    "arguments",
    [
        ["--help"],
        ["dns-args"],
        ["connect", "--help"],
        ["prime"],
        ["ps"],
        ["status"],
        ["bogus"],
        ["version"],
        ["dns-lookup", "web"],
        ["-o", "json", "status"],
    ],
)
def test_fast_commands_import_no_slow_modules(arguments: list[str]) -> None:
    is_offline = "--help" in arguments or arguments == ["bogus"]
    slow = set(_HEAVY) - (set() if is_offline else {"docker", "requests", "urllib3", "http.server"})
    if arguments[0] == "dns-lookup":
        slow.remove("dns")
    code = (
        "import sys\n"
        "from weave_cli.cli.root import run\n"
        f"run({arguments!r})\n"
        f"print([name for name in {slow!r} if name in sys.modules])\n"
    )
    # Nothing listens on port 9, so the commands take the code path for a router that is down.
    environment = {**os.environ, "WEAVE_HTTP_ADDR": "127.0.0.1:9", "DOCKER_BRIDGE": "lo"}
    process = subprocess.run(
        [sys.executable, "-c", code], capture_output=True, text=True, env=environment, check=True
    )
    assert process.stdout.endswith("[]\n")


def test_help_imports_neither_slow_libraries_nor_linux_code() -> None:
    code = (
        "import sys\n"
        "from weave_cli.cli.root import run\n"
        f"for name in {[*COMMANDS, *HIDDEN]!r}: run(['help', name])\n"
        f"print([name for name in {(*_HEAVY, 'http.client', 'weave_cli.host')!r} if name in sys.modules])\n"
    )
    assert subprocess.check_output([sys.executable, "-c", code], text=True).endswith("[]\n")


@pytest.mark.parametrize("line", ["setup", "launch", "invite ls", "forward db:80 0"])
def test_client_side_of_commands_loads_on_macos(line: str) -> None:
    process = subprocess.run(
        [sys.executable, "-m", "tests.lab.programs.macos_client", *line.split()],
        cwd=_ROOT,
        env={**os.environ, "DOCKER_HOST": "tcp://127.0.0.1:9", "WEAVE_DEBUG": "1"},
        capture_output=True,
        text=True,
    )
    assert process.stderr.startswith("cannot reach Docker"), process.stderr
