from __future__ import annotations

import socket
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from tests.fakes.docker_client import FakeEngine
from tests.fakes.reporter import FakeReporter
from weave_cli.base.errors import DockerError, HostError, UsageError
from weave_cli.base.plan import carry_out
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli import root
from weave_cli.cli.launch import launch, proxy, supervisors
from weave_cli.cli.launch import stop_commands as stop
from weave_cli.cli.launch.stop import plan_stop_proxy
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy import preflight, proxy_beacon
from weave_cli.deploy.launch_options import LaunchOptions, make_daemon, make_launch_options
from weave_cli.deploy.own_containers import AlreadyRunning, NameTaken
from weave_cli.deploy.specs import make_proxy_spec
from weave_cli.engine.client import Docker
from weave_cli.net.proxy_listeners import advertise, parse_place


@pytest.fixture
def engine(monkeypatch: pytest.MonkeyPatch) -> FakeEngine:
    """On its host all ports are free, the image is there, and a proxy listens once it is started."""
    made = FakeEngine()

    def find_proxy() -> tuple[str, ...] | None:
        found = made.containers.get("weaveproxy")
        return ("unix:///var/run/weave/weave.sock",) if found and found.status == "running" else None

    monkeypatch.setattr(preflight, "find_listener", lambda *_: None)
    monkeypatch.setattr(supervisors, "find_image", lambda _: "current")
    monkeypatch.setattr(supervisors, "find_proxy", find_proxy)
    monkeypatch.setattr(proxy_beacon, "find_proxy", find_proxy)
    monkeypatch.setattr(supervisors, "_POLL_S", 0.001)
    return made


def _launch(engine: FakeEngine, options: LaunchOptions | None = None, **variables: str) -> FakeReporter:
    reporter = FakeReporter()
    launch.launch(
        engine.client, read_settings(variables), options or make_launch_options(), reporter, "proxy"
    )
    return reporter


def _words(engine: FakeEngine) -> tuple[str, ...]:
    return tuple(engine.containers["weaveproxy"].command)


@pytest.mark.parametrize(
    ("variables", "place"),
    [
        ({}, "unix:///var/run/weave/weave.sock"),
        ({"DOCKER_HOST": "unix:///srv/docker.sock"}, "unix:///var/run/weave/weave.sock"),
        ({"DOCKER_CLIENT_HOST": "unix:///srv/docker.sock"}, "unix:///var/run/weave/weave.sock"),
    ],
)
def test_it_listens_as_the_user_reaches_docker(
    engine: FakeEngine, variables: dict[str, str], place: str
) -> None:
    _launch(engine, make_launch_options(), **variables)

    assert engine.calls == ["create weaveproxy", "start weaveproxy"]
    assert f"-H={place}" in _words(engine)


@pytest.mark.parametrize("place", ["unix://weave.sock", "http://a:1", "tcp://0.0.0.0", "tcp://h:0", "x"])
def test_wrong_places_are_refused_before_anything_is_made(engine: FakeEngine, place: str) -> None:
    with pytest.raises(UsageError, match=f"cannot listen on {place}"):
        _launch(engine, make_launch_options(listen=(place,)))

    assert engine.calls == []


def test_port_of_another_program_is_refused_with_its_name(
    engine: FakeEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(preflight, "find_listener", lambda *_: "nginx (pid 7)")

    with pytest.raises(HostError, match=r"0\.0\.0\.0:80/tcp for the proxy: in use by nginx \(pid 7\)"):
        _launch(engine, make_launch_options(listen=("tcp://:80",)))

    assert engine.calls == []


def test_second_launch_and_foreign_containers_are_refused(engine: FakeEngine) -> None:
    _launch(engine)
    with pytest.raises(AlreadyRunning, match="already running"):
        _launch(engine)
    carry_out(plan_stop_proxy(engine.client, read_settings({}), FakeReporter()))
    engine.add_container("weaveproxy")
    with pytest.raises(NameTaken):
        _launch(engine)


def test_nothing_is_left_of_one_that_dies(engine: FakeEngine) -> None:
    engine.on_start = lambda container: setattr(container, "status", "exited")

    with pytest.raises(DockerError, match="weaveproxy died"):
        _launch(engine)

    assert "weaveproxy" not in engine.containers


def test_stop_warns_if_docker_host_points_to_the_proxy(
    engine: FakeEngine, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    @contextmanager
    def session(**_: bool) -> Iterator[tuple[Docker, Settings, Progress]]:
        yield engine.client, settings, Progress()

    settings = read_settings({"DOCKER_HOST": "unix:///var/run/weave/weave.sock"})
    monkeypatch.setattr(stop, "exclusive_session", session)
    _launch(engine)
    assert root.run(["stop-proxy"]) == 0
    out, err = capsys.readouterr()
    assert "weave env --restore" in out and err == ""
    assert root.run(["stop-proxy"]) == 0
    assert capsys.readouterr() == ("", "Proxy is not running.\n")
    assert "remove volume weavewait" not in engine.calls


def test_selinux_lets_containers_execute_the_waiting_program() -> None:
    """Docker labels a named volume by itself only if its mount has no mode."""
    settings = read_settings({})
    spec = make_proxy_spec(make_daemon("proxy", make_launch_options(), settings), settings, "/d.sock")
    assert "weavewait:/weave/wait:rw,z" in map(str, spec.mounts)


def test_options_reach_the_program(engine: FakeEngine, tmp_path: Path) -> None:
    for name in ("ca", "cert", "key"):
        (tmp_path / f"{name}.pem").touch()
    options = make_launch_options(
        listen=("tcp://0.0.0.0:12375",), without_dns=True, tlsverify=True, hostname_from_label="a b"
    )
    settings = read_settings(
        {"WEAVE_PASSWORD": "corr3ct", "WEAVE_MTU": "1400", "DOCKER_CERT_PATH": str(tmp_path)}
    )

    spec = make_proxy_spec(
        proxy.plan_proxy(engine.client, options, settings, FakeReporter()), settings, "/d.sock"
    )

    assert set(spec.command[3:]) == {
        "-H=tcp://0.0.0.0:12375",
        "--without-dns",
        "--hostname-from-label=a b",
        "--tlscert=/weave/tls/cert.pem",
        "--tlskey=/weave/tls/key.pem",
        "--tlscacert=/weave/tls/cacert.pem",
    }
    assert f"{tmp_path}/key.pem:/weave/tls/key.pem:ro" in map(str, spec.mounts)
    assert dict(spec.environment)["WEAVE_CIDR"] == "none"
    assert "corr3ct" not in repr(spec)


@pytest.mark.parametrize(
    ("text", "shown", "advertised"),
    [
        ("tcp://:5", "tcp://0.0.0.0:5", "tcp://h:5"),
        ("10.0.0.1:5", "tcp://10.0.0.1:5", "tcp://10.0.0.1:5"),
        ("tcp://[::1]:5/", "tcp://[::1]:5", "tcp://[::1]:5"),
        ("/run/x.sock", "unix:///run/x.sock", "unix:///run/x.sock"),
    ],
)
def test_places(text: str, shown: str, advertised: str) -> None:
    assert str(parse_place(text)) == shown
    assert advertise(shown, "h") == advertised


@contextmanager
def _beacon(monkeypatch: pytest.MonkeyPatch, place: Path, text: bytes) -> Iterator[None]:
    name = str(place / "proxy.sock")
    monkeypatch.setattr(proxy_beacon, "PROXY_BEACON", name)
    with socket.socket(socket.AF_UNIX) as opened:
        opened.bind(name)
        opened.listen()

        def serve() -> None:
            caller, _ = opened.accept()
            with caller:
                caller.sendall(text)

        thread = threading.Thread(target=serve)
        thread.start()
        yield
        thread.join()


def test_proxy_is_found_by_its_own_word(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(proxy_beacon, "is_served_by_root", lambda _: True)
    with _beacon(monkeypatch, tmp_path, b"tcp://0.0.0.0:12375\nunix:///x\n"):
        assert proxy_beacon.find_proxy() == ("tcp://0.0.0.0:12375", "unix:///x")
    assert proxy_beacon.find_proxy() is None


def test_nothing_but_addresses_reaches_the_shell(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(proxy_beacon, "is_served_by_root", lambda _: True)
    bad = b"tcp://h:1;id\nunix:///x;id\nunix:///$(id)\nunix:///a b\n`id`\nunix:///x\x1b[2J\ntcp://[::1]:5\n"
    with _beacon(monkeypatch, tmp_path, bad):
        assert proxy_beacon.find_proxy() == ("tcp://[::1]:5",)


def test_environment_that_points_to_the_proxy_means_docker_itself() -> None:
    by_socket = read_settings({"DOCKER_HOST": "unix:///var/run/weave/weave.sock"})
    by_port = read_settings({"DOCKER_HOST": "tcp://127.0.0.1:12375", "ORIG_DOCKER_HOST": "unix:///d.sock"})
    other = read_settings({"DOCKER_HOST": "tcp://127.0.0.1:2375", "ORIG_DOCKER_HOST": ""})

    assert by_socket.docker_socket == "/var/run/docker.sock"
    assert by_port.docker_socket == "/d.sock"
    assert other.endpoint.host == "tcp://127.0.0.1:2375"
    assert other.proxy_name == "127.0.0.1"
    assert read_settings({"DOCKER_HOST": "tcp://10.1.2.3:2375"}).proxy_name == "10.1.2.3"
    assert read_settings({"PROXY_HOST": "h"}).proxy_name == "h"
