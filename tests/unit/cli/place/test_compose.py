"""The limits and errors of `docker compose config`. tests/lab/compose runs the real program."""

from subprocess import CompletedProcess

import pytest

from weave_cli.base.errors import HostError
from weave_cli.cli.place.compose import HOSTS_KEY, Compose, ProjectError
from weave_cli.host.system.binaries import ProgramTimeoutError


@pytest.fixture
def program(mocker):
    return mocker.patch("weave_cli.cli.place.compose.run_program")


def test_the_time_is_limited(program):
    program.side_effect = ProgramTimeoutError("timed out")
    with pytest.raises(ProjectError, match="more than 15 s"):
        Compose().read()
    assert program.call_args.kwargs["timeout_s"] == 15


def test_the_output_is_limited(program):
    program.return_value = CompletedProcess([], 0, " " * (4 * 2**20 + 1), "")
    with pytest.raises(ProjectError, match="more than 4 MiB"):
        Compose().read()


def test_compose_1_is_refused(program):
    program.return_value = CompletedProcess([], 125, "", "")
    with pytest.raises(HostError, match=r"1\.29"):
        Compose().read()


def test_an_error_names_the_real_file_and_omits_warnings(program):
    def run(command, **_):
        files = [word.removeprefix("--file=") for word in command if word.startswith("--file=")]
        return CompletedProcess([], len(files), "", f"level=warning old\ninvalid {' '.join(files)}")

    program.side_effect = run
    with pytest.raises(ProjectError, match=r"project: invalid deploy/a\.yaml b\.yaml$"):
        Compose("shop", ["x.env"]).read(["deploy/a.yaml", "b.yaml"], {"deploy/a.yaml": "["})
    options = {"--project-directory=deploy", "--project-name=shop", "--env-file=x.env"}
    assert options <= set(program.call_args_list[0].args[0])


def test_the_hosts_of_a_service_are_read_from_the_yaml(program):
    as_json = '{"services": {"db": {}, "web": {}}, "jobs": {"dump": {}}}'
    as_yaml = f"services:\n  db:\n    {HOSTS_KEY}: [a, b]\n  web: {{}}\njobs:\n  dump:\n    {HOSTS_KEY}: 7\n"
    program.side_effect = lambda command, **_: CompletedProcess(
        [], 0, as_json if "--format=json" in command else as_yaml, ""
    )
    config = Compose().read_declared([], {})
    assert config["services"] == {"db": {HOSTS_KEY: ["a", "b"]}, "web": {}}
    assert config["jobs"] == {"dump": {HOSTS_KEY: "7"}}
