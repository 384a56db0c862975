from __future__ import annotations

import os
from pathlib import Path

import pytest

from weave_cli.base.settings import forwarded_environment
from weave_cli.cli.framework import command as command_module
from weave_cli.cli.framework import remote
from weave_cli.cli.framework.command import WeaveCommand, replace_file
from weave_cli.cli.framework.location import Needs, RemoteCommand, must_run_remotely
from weave_cli.cli.registry import COMMANDS
from weave_cli.cli.root import run, weave
from weave_cli.deploy.helper.helper_container import OnOutput
from weave_cli.deploy.helper.helper_request import HelperRequest

LOCAL_ROOT = {"is_socket": True, "is_linux": True, "is_root": True, "may_use_docker": True}


@pytest.mark.parametrize("needs", Needs)
def test_root_on_the_docker_host_runs_locally(needs: Needs) -> None:
    assert not must_run_remotely(needs, **LOCAL_ROOT)


@pytest.mark.parametrize("change", [{"is_socket": False}, {"is_linux": False}])
def test_commands_for_the_host_run_remotely_if_docker_is_remote(change: dict[str, bool]) -> None:
    assert [must_run_remotely(needs, **{**LOCAL_ROOT, **change}) for needs in Needs] == [
        False,
        True,
        True,
        True,
    ]


def test_users_with_docker_access_need_no_root() -> None:
    user = {**LOCAL_ROOT, "is_root": False}
    assert [must_run_remotely(needs, **user) for needs in Needs] == [False, False, True, True]


def test_users_without_docker_access_run_locally() -> None:
    user = {**LOCAL_ROOT, "is_root": False, "may_use_docker": False}
    assert not any(must_run_remotely(needs, **user) for needs in Needs)


def test_commands_declare_what_they_need() -> None:
    by_needs: dict[Needs, set[str]] = {needs: set() for needs in Needs}
    for name in COMMANDS:
        command = weave.get_command(None, name)  # type: ignore[arg-type]
        assert isinstance(command, WeaveCommand)
        by_needs[command.needs].add(name)
    assert by_needs[Needs.NOTHING] >= {"setup", "env", "config", "version", "help", "run"}
    assert by_needs[Needs.ROUTER] >= {"prime", "dns-args", "dns-lookup", "report"}
    # Changing the router requires root or access to Docker.
    assert by_needs[Needs.SOCKETS] >= {"connect", "forget", "rmpeer"}
    assert by_needs[Needs.HOST] >= {"launch", "attach", "expose", "ps", "stop", "reset", "dns-add"}


@pytest.fixture
def sent(monkeypatch: pytest.MonkeyPatch) -> list[tuple[list[str], bytes]]:
    """Arguments and stdin of commands that ran remotely; their exit status is 7."""
    commands: list[tuple[list[str], bytes]] = []

    def forward(_: object, __: object, command: RemoteCommand, **___: object) -> int:
        commands.append((list(command.arguments), command.stdin))
        return 7

    monkeypatch.setenv("DOCKER_HOST", "tcp://10.0.0.1:2375")
    monkeypatch.setattr(remote, "forward", forward)
    return commands


def test_arguments_and_exit_status_are_forwarded(
    sent: list[tuple[list[str], bytes]], capfd: pytest.CaptureFixture[str]
) -> None:
    assert run(["-o", "json", "attach", "10.2.1.1/24", "box"]) == 7
    assert sent == [(["-o", "json", "attach", "10.2.1.1/24", "box"], b"")]
    assert capfd.readouterr().out == ""


def test_help_and_invalid_arguments_are_handled_locally(sent: list[tuple[list[str], bytes]]) -> None:
    assert run(["launch", "--nonsense"]) == 1
    assert run(["launch", "--help"]) == 0
    assert sent == []


def test_old_option_names_are_reported_once(
    sent: list[tuple[list[str], bytes]], capfd: pytest.CaptureFixture[str]
) -> None:
    run(["launch", "10.0.0.1/24", "-nickname", "x"])
    assert sent == [(["launch", "--nickname", "x"], b"")]
    assert "deprecated" in capfd.readouterr().err


def test_password_file_is_read_locally(
    sent: list[tuple[list[str], bytes]], tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    path = f"{tmp_path}/password"
    with open(path, "w") as file:
        file.write("corr3ct\r\n")
    assert run(["launch", "--password-file", path, "host2"]) == 1
    assert "accessible to other users" in capfd.readouterr().err
    os.chmod(path, 0o600)
    assert run(["launch", "--password-file", path, "host2"]) == 7
    assert sent == [(["launch", "--password-file=-", "host2"], b"corr3ct\n")]
    sent.clear()
    assert run(["launch", "--password-file", path, f"--password-file={path}", "host2"]) == 7
    assert sent == [(["launch", "--password-file=-", "host2"], b"corr3ct\n")]


def test_replace_file_changes_only_the_file_name() -> None:
    arguments = ["launch", "--password-file=/x", "--nickname", "--", "--password-file", "y"]
    assert replace_file(arguments, "--password-file") == (
        *("launch", "--password-file=-", "--nickname"),
        *("--", "--password-file", "y"),
    )


def test_local_option_prevents_forwarding(
    monkeypatch: pytest.MonkeyPatch, sent: list[tuple[list[str], bytes]]
) -> None:
    monkeypatch.setenv("WEAVE_HTTP_ADDR", "127.0.0.1:1")
    assert run(["--local", "prime"]) == 1
    assert sent == []
    assert command_module.LOCAL


def test_docker_variables_are_not_forwarded() -> None:
    environment = {
        "WEAVE_MTU": "1400", "DOCKER_BRIDGE": "br0", "DOCKER_HOST": "tcp://10.0.0.1:2376", "HOME": "/home/me",
        "DOCKER_TLS_VERIFY": "1", "DOCKER_CERT_PATH": "/srv/certs", "NO_COLOR": "1",
    }  # fmt: skip
    assert forwarded_environment(environment) == {
        "WEAVE_MTU": "1400",
        "DOCKER_BRIDGE": "br0",
        "NO_COLOR": "1",
        "DOCKER_CLIENT_HOST": "tcp://10.0.0.1:2376",  # for messages only, never connected to
    }
    assert forwarded_environment({"DOCKER_HOST": "unix:///srv/d.sock"}) == {
        "DOCKER_HOST": "unix:///srv/d.sock"
    }


def test_svg_is_written_locally(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    def run_on_docker_host(
        _: object, request: HelperRequest, on_output: OnOutput, *__: object, **___: object
    ) -> int:
        assert request.arguments == ("status", "topology", "--svg=-")
        on_output(1, b"<svg")
        on_output(1, b"/>")
        return 0

    monkeypatch.setenv("DOCKER_HOST", "tcp://10.0.0.1:2375")
    monkeypatch.setattr(remote, "run_on_docker_host", run_on_docker_host)
    assert run(["status", "topology", "--svg", str(tmp_path / "mesh.svg")]) == 0
    assert (tmp_path / "mesh.svg").read_bytes() == b"<svg/>"
