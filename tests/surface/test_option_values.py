"""Every option of every command has a limit, and loses no value in silence when it is repeated."""

from __future__ import annotations

from collections.abc import Iterator

import click
import pytest

from tests.documents import read_document
from tests.fakes.router_http import CannedRouterApi
from weave_cli.cli.framework.arguments import list_false_flags
from weave_cli.cli.registry import COMMANDS, HIDDEN
from weave_cli.cli.root import run, weave

Captured = pytest.CaptureFixture[str]


def _list_commands() -> Iterator[tuple[str, click.Command]]:
    for name in (*COMMANDS, *HIDDEN):
        command = weave.get_command(click.Context(weave), name)
        assert command is not None
        yield name, command
        yield from ((f"{name} {child}", item) for child, item in getattr(command, "commands", {}).items())


def _passes_arguments_on(command: click.Command) -> bool:
    """Whether Docker or a subcommand gets the arguments, or they are ignored, as by a removed command."""
    needs_subcommand = isinstance(command, click.Group) and not command.invoke_without_command
    return needs_subcommand or command.context_settings.get(
        "ignore_unknown_options", command.ignore_unknown_options
    )


_COMMANDS = {name: command for name, command in _list_commands() if not _passes_arguments_on(command)}


def _list_options(command: click.Command) -> list[click.Option]:
    """The command's options that take a value."""
    return [option for option in command.params if isinstance(option, click.Option) and not option.is_flag]


@pytest.fixture
def parsed(monkeypatch: pytest.MonkeyPatch) -> dict[str, object]:
    """No command acts. Each stores its parameters here."""
    parameters: dict[str, object] = {}
    monkeypatch.setattr("weave_cli.cli.framework.command.runs_remotely", lambda *_: False)
    monkeypatch.setattr("weave_cli.cli.framework.engine_check.check_engine_for", lambda *_: None)
    for command in _COMMANDS.values():
        monkeypatch.setattr(command, "callback", lambda **given: parameters.update(given))
    return parameters


@pytest.fixture
def any_value(monkeypatch: pytest.MonkeyPatch, parsed: dict[str, object]) -> None:
    """No parameter is required or has a syntax, so only the common rules can refuse a command line."""
    for command in _COMMANDS.values():
        for parameter in command.params:
            monkeypatch.setattr(parameter, "process_value", lambda *_: None)


@pytest.mark.parametrize("name", _COMMANDS)
@pytest.mark.usefixtures("any_value")
def test_every_option_states_its_limit(name: str, capsys: Captured) -> None:
    for option in _list_options(_COMMANDS[name]):
        status = run([*name.split(), f"{option.opts[-1]}={'a' * 100_000}"])
        error = capsys.readouterr().err
        if (name, option.name) == ("dns-remove", "fqdn"):
            assert status == 0
        else:
            assert status == 1 and "has 100000 characters\nUse at most " in error, option
            assert len(error) < 200


@pytest.mark.parametrize("name", _COMMANDS)
@pytest.mark.usefixtures("any_value")
def test_no_repeated_option_is_dropped_in_silence(name: str, capsys: Captured) -> None:
    for option in _list_options(_COMMANDS[name]):
        flag = option.opts[-1]
        assert run([*name.split(), f"{option.opts[0]}=one", f"{flag}=one"]) == 0
        assert capsys.readouterr().err == ""
        status = run([*name.split(), f"{option.opts[0]}=one", f"{flag}=s3cret"])
        error = capsys.readouterr().err
        if option.multiple:
            assert (status, error) == (0, "")
        else:
            refusal, warning = f"{flag} is repeated with different", f"WARNING: only the last {flag} is used."
            assert error.startswith(refusal if status else warning)
            assert "s3cret" not in error


def test_commands_that_pass_arguments_on_have_no_option_that_could_escape_the_rules() -> None:
    for command in (weave, *(command for name, command in _list_commands() if name not in _COMMANDS)):
        assert {option.name for option in _list_options(command)} <= {"output"}, command.name


@pytest.mark.parametrize(
    ("line", "message"),
    [
        ("dns-add 10.2.1.1 -h a.weave.local -h b.weave.local", "run the command once for each"),
        ("dns-remove 10.2.1.1 -ha.weave.local -hb.weave.local", "-h is repeated"),
        ("expose --network a --network b", "--network is repeated"),
        ("invite --dial a --dial=b", "--dial is repeated"),
        ("launch --allow-from 192.0.2.0/24 --allow-from 198.51.100.0/24", "separate them with commas"),
        ("relaunch --only-networks a,b --only-networks b", "--only-networks is repeated"),
        ("launch --dns-allow-recursion 10.0.0.0/8 --dns-allow-recursion=", "is repeated"),
        ("dns-add 10.2.1.1 -h a.weave.local,b.weave.local", "contains a comma"),
        ("expose -h a.weave.local,b.weave.local", "Add one name at a time."),
        pytest.param(f"dns-add 10.2.1.1 -h {'a' * 254}", "at most 253.", id="long name"),
        pytest.param(f"launch --dns-domain {'a.' * 127}", "at most 253.", id="long domain"),
        pytest.param(f"relaunch --nickname {'a' * 256}", "at most 255.", id="long nickname"),
        pytest.param(f"connect {'a' * 5000}", "an argument has 5000 characters", id="long peer"),
    ],
)
def test_misread_input_is_refused_before_the_command_acts(
    line: str, message: str, parsed: dict[str, object], capsys: Captured
) -> None:
    assert run(line.split()) == 1
    assert message in capsys.readouterr().err and not parsed
    assert run([*line.split(), "-o", "json"]) == 1
    assert read_document(capsys.readouterr().out)["error"]["code"] == "usage"


_SUBNETS = ",".join(f"10.{number // 250}.{number % 250}.0/24" for number in range(1000))


@pytest.mark.parametrize(
    ("line", "name", "value"),
    [
        ("launch --port 7000 --port=7001", "port", 7001),
        ("launch -nickname a --nickname b", "nickname", "b"),
        (
            "launch --trusted-subnets 10.0.0.0/8 --trusted-subnets 10.1.0.0/16",
            "trusted_subnets",
            "10.1.0.0/16",
        ),
        ("launch --only-networks a --only-networks a,b", "only_networks", "a,b"),
        ("launch --password --port --password=--port", "password", "--port"),
        ("launch --no-dns --no-dns=false", "no_dns", False),
        ("launch --no-dns=false --no-dns", "no_dns", True),
        ("revoke -f --force=false host2", "force", False),
        ("invite --uses 1 --uses 2", "uses", 2),
        ("status --watch --watch=5s", "watch", 5),
        ("dns-add 10.2.1.1 -h *.apps.weave.local", "fqdn", "*.apps.weave.local"),
        ("dns-remove 10.2.1.1 -h a.weave.local,b.weave.local", "fqdn", "a.weave.local,b.weave.local"),
        pytest.param(f"dns-add 10.2.1.1 -h {'a.' * 127}", "fqdn", "a." * 127, id="longest name"),
        pytest.param(f"launch --nickname {'a' * 255}", "nickname", "a" * 255, id="longest nickname"),
        pytest.param(f"launch --password {'a' * 5000}", "password", "a" * 5000, id="long password"),
        pytest.param(f"launch --allow-from {_SUBNETS}", "allow_from", _SUBNETS, id="long list"),
    ],
)
def test_overrides_and_long_values_still_work(
    line: str, name: str, value: object, parsed: dict[str, object]
) -> None:
    assert run(line.split()) == 0
    assert parsed[name] == value


def test_a_stored_switch_is_unset_only_if_its_last_occurrence_is_false() -> None:
    arguments = ["--no-dns=false", "--no-dns", "--ipv6", "--ipv6=false"]
    assert list(list_false_flags(_COMMANDS["relaunch"], arguments)) == ["--ipv6"]


def test_a_refused_name_does_not_reach_the_router(api: CannedRouterApi) -> None:
    api.answers["GET /domain"] = (200, "weave.local.")
    assert run(["dns-add", "10.2.1.1", "-h", "a.weave.local b.weave.local"]) == 1
    assert not api.asked
