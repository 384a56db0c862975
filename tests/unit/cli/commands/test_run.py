from __future__ import annotations

from collections.abc import Sequence
from contextlib import nullcontext

import pytest

from tests.documents import read_document
from tests.fakes.docker_engine import FakeEngine
from tests.fakes.guests import FakeGuests
from tests.fakes.reporter import FakeReporter
from weave_cli.attach import dns
from weave_cli.attach.container import AttachOptions, OnFailure
from weave_cli.attach.hosts_file import ExtraHost
from weave_cli.base.errors import DockerError, UsageError
from weave_cli.base.settings import read_settings
from weave_cli.cli import root
from weave_cli.cli.commands import docker_command
from weave_cli.cli.commands.docker_command import DockerCommandError
from weave_cli.engine.container_values import NotRunningError
from weave_cli.net.addresses import AddressSpec, parse_cidr, split_address_specs

_SETTINGS = read_settings({"WEAVE_HTTP_ADDR": "127.0.0.1:9", "DOCKER_BRIDGE": "lo"})


class Attached:
    """Records the calls to attach and docker."""

    def __init__(self) -> None:
        self.calls: list[tuple[str, tuple[AddressSpec, ...], AttachOptions]] = []
        self.docker: list[str] = []

    def attach(
        self,
        _: object,
        __: object,
        name: str,
        specs: Sequence[AddressSpec],
        options: AttachOptions,
        ___: object,
    ) -> None:
        self.calls.append((name, tuple(specs), options))

    def run_detached(self, arguments: Sequence[str], *, label: str, options: Sequence[str]) -> str:
        self.docker = list(arguments)
        return "4711"


@pytest.fixture
def attached(monkeypatch: pytest.MonkeyPatch) -> Attached:
    fake = Attached()
    monkeypatch.setattr("weave_cli.cli.commands.run_actions.attach", fake.attach)
    monkeypatch.setattr(docker_command, "run_detached", fake.run_detached)
    return fake


@pytest.fixture
def guests(monkeypatch: pytest.MonkeyPatch) -> FakeGuests:
    fake = FakeGuests()
    monkeypatch.setattr("weave_cli.cli.commands.run_actions.read_guest", fake.read)
    monkeypatch.setattr("weave_cli.cli.commands.run_actions.is_in_our_namespace", fake.shares_ours)
    return fake


@pytest.fixture(autouse=True)
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    fake = FakeEngine()
    fake.add_container("box", status="running", pid=7)
    session = nullcontext((fake.client, _SETTINGS, FakeReporter()))
    monkeypatch.setattr("weave_cli.cli.commands.run_actions.docker_session", lambda: session)
    monkeypatch.setattr("weave_cli.cli.framework.session.docker_session", lambda: session)
    return fake


def weave(line: str) -> None:
    """Run a command, raising errors instead of printing them."""
    root.weave.main(["--local", *line.split()], standalone_mode=False)


def test_run_passes_dns_options_and_attaches(attached: Attached) -> None:
    weave("run 10.2.1.1/24 --name web --add-host box:10.9.9.9 --add-host=six:fd00::1 busybox ls")
    address = dns.get_dns_address(_SETTINGS)
    assert attached.docker == [
        "--env=WEAVE_CIDR=none",
        f"--dns={address}",
        "--hostname=web.weave.local",
        "--dns-search=.",
        *"--name web --add-host box:10.9.9.9 --add-host=six:fd00::1 busybox ls".split(),
    ]
    ((name, specs, options),) = attached.calls
    assert (name, specs) == ("4711", split_address_specs(["10.2.1.1/24"])[0])
    assert options == AttachOptions(
        rewrites_hosts=True,
        extra_hosts=(ExtraHost("box", "10.9.9.9"), ExtraHost("six", "fd00::1")),
        on_failure=OnFailure.KILL,
    )


def test_without_dns_passes_no_dns_options(attached: Attached) -> None:
    weave("run --without-dns --name web busybox")
    assert attached.docker == ["--env=WEAVE_CIDR=none", "--name", "web", "busybox"]


def test_invalid_add_host_starts_nothing(attached: Attached) -> None:
    with pytest.raises(UsageError, match="add-host"):
        weave("run --add-host busybox")
    assert (attached.docker, attached.calls) == ([], [])


def test_address_after_docker_options_gets_a_hint(
    attached: Attached, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run_detached(*_: object, **__: object) -> str:
        raise DockerCommandError("run", 125)

    monkeypatch.setattr(docker_command, "run_detached", run_detached)
    with pytest.raises(DockerCommandError) as caught:
        weave("run --name web 10.2.1.1/24 busybox")
    assert caught.value.hint == "Addresses for the container come first: weave run 10.2.1.1/24 ..."
    with pytest.raises(DockerCommandError) as caught:
        weave("run 10.2.1.1/24 --name web busybox")
    assert caught.value.hint is None


def test_start_attaches_the_container(attached: Attached, engine: FakeEngine) -> None:
    engine.add_container("idle")
    specs, _ = split_address_specs([])
    weave("start idle")
    assert engine.calls == ["start idle"]
    assert attached.calls == [("idle", specs, AttachOptions())]
    with pytest.raises(DockerError, match=r"^Error: No such container: nobody$"):
        weave("start nobody")


def test_early_exit_of_a_container_is_reported(
    attached: Attached, engine: FakeEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    def attach(*_: object) -> None:
        raise NotRunningError("idle container is not running.", hint="Start it with 'docker start idle'.")

    monkeypatch.setattr("weave_cli.cli.commands.run_actions.attach", attach)
    engine.add_container("idle")
    with pytest.raises(NotRunningError, match=r"^idle container exited") as caught:
        weave("start idle")
    assert caught.value.hint == "See 'docker logs idle'."
    with pytest.raises(NotRunningError, match=r"^4711 container exited"):
        weave("run busybox true")


def test_early_exit_is_reported_for_a_remote_run(
    engine: FakeEngine, capsys: pytest.CaptureFixture[str]
) -> None:
    engine.add_container("idle")
    assert root.run(["--local", "attach", "--or-die", "idle"]) == 2
    assert capsys.readouterr().err.startswith("idle container exited immediately after starting.")
    assert root.run(["--local", "attach", "idle"]) == 2
    assert capsys.readouterr().err.startswith("idle container is not running.")


def test_restart_keeps_addresses(attached: Attached, engine: FakeEngine, guests: FakeGuests) -> None:
    guests.attached[7] = (parse_cidr("10.2.1.1/24"), parse_cidr("10.32.0.1/12"))
    weave("restart box")
    assert engine.calls == ["restart box"]
    ((name, specs, options),) = attached.calls
    assert name == "box" and options.on_failure is OnFailure.KILL
    assert specs == split_address_specs(["10.2.1.1/24", "10.32.0.1/12"])[0]


def test_restart_without_addresses_attaches_nothing(
    attached: Attached, engine: FakeEngine, guests: FakeGuests
) -> None:
    weave("restart box")
    guests.in_our_namespace.add(7)
    weave("restart box")
    assert (engine.calls, attached.calls) == (["restart box"] * 2, [])
    engine.add_container("idle")
    with pytest.raises(NotRunningError):
        weave("restart idle")


@pytest.mark.parametrize(("line", "container"), [("run -d image -o x", "4711"), ("start box", "box")])
def test_json_result_names_the_container(
    attached: Attached, capsys: pytest.CaptureFixture[str], line: str, container: str
) -> None:
    assert root.run(["--local", "-o", "json", *line.split()]) == 0
    document = read_document(capsys.readouterr().out)
    assert (document["kind"], document["data"]) == ("Container", {"container": container})
