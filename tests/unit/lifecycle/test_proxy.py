from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import replace
from pathlib import Path

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.launch_host import make_fake_host
from tests.fakes.reporter import FakeReporter
from tests.unit.lifecycle.plans import apply, launch, plan_stop_proxy
from weave_cli.base.errors import DockerError, HostError, UsageError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli import root
from weave_cli.cli.launch import stop_actions as stop
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy import proxy_beacon
from weave_cli.deploy.config.launch_options import LaunchOptions, make_daemon, make_launch_options, make_proxy
from weave_cli.deploy.config.values import collect_values, expand_values
from weave_cli.deploy.own_containers import AlreadyRunningError, NameInUseError
from weave_cli.deploy.specs import make_proxy_spec
from weave_cli.engine.connection.client import Docker
from weave_cli.lifecycle import local_host
from weave_cli.lifecycle.checks import ports, proxy
from weave_cli.lifecycle.checks.ports import check_port
from weave_cli.net.proxy_listeners import advertise, parse_listen_address


def _launch(engine: FakeEngine, options: LaunchOptions | None = None, **variables: str) -> FakeReporter:
    reporter = FakeReporter()
    launch(
        engine.client,
        make_fake_host(engine),
        read_settings(variables),
        options or make_launch_options(),
        reporter,
        "proxy",
    )
    return reporter


def _command(engine: FakeEngine) -> tuple[str, ...]:
    return tuple(engine.containers["weaveproxy"].command)


@pytest.mark.parametrize(
    ("variables", "address"),
    [
        ({}, "unix:///var/run/weave/weave.sock"),
        ({"DOCKER_HOST": "unix:///srv/docker.sock"}, "unix:///var/run/weave/weave.sock"),
        ({"DOCKER_CLIENT_HOST": "unix:///srv/docker.sock"}, "unix:///var/run/weave/weave.sock"),
    ],
)
def test_proxy_listens_on_a_socket_if_docker_is_used_through_one(
    engine: FakeEngine, variables: dict[str, str], address: str
) -> None:
    _launch(engine, make_launch_options(), **variables)

    assert engine.calls == ["create weaveproxy", "start weaveproxy"]
    assert f"-H={address}" in _command(engine)


@pytest.mark.parametrize("address", ["unix://weave.sock", "http://a:1", "tcp://0.0.0.0", "tcp://h:0", "x"])
def test_invalid_addresses_are_refused_before_anything_is_created(engine: FakeEngine, address: str) -> None:
    with pytest.raises(UsageError, match=f"cannot listen on {address}"):
        _launch(engine, make_launch_options(listen=(address,)))

    assert engine.calls == []


def test_port_of_another_program_is_refused_with_its_name(
    engine: FakeEngine, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(ports, "find_listener", lambda *_: "nginx (pid 7)")

    host = replace(make_fake_host(engine), check_port=check_port)
    options = make_launch_options(listen=("tcp://:80",), no_detect_tls=True)
    with pytest.raises(HostError, match=r"0\.0\.0\.0:80/tcp for the proxy: in use by nginx \(pid 7\)"):
        launch(engine.client, host, read_settings({}), options, FakeReporter(), "proxy")

    assert engine.calls == []


def test_second_launch_and_foreign_containers_are_refused(engine: FakeEngine) -> None:
    _launch(engine)
    with pytest.raises(AlreadyRunningError, match="already running"):
        _launch(engine)
    apply(plan_stop_proxy, engine, read_settings({}))
    engine.add_container("weaveproxy")
    with pytest.raises(NameInUseError):
        _launch(engine)


def test_crashed_proxy_is_removed(engine: FakeEngine) -> None:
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
    host = make_fake_host(engine)
    monkeypatch.setattr(local_host, "LOCAL_HOST", host)
    monkeypatch.setattr(
        proxy_beacon, "find_proxy", lambda: (settings.client_host,) if host.is_proxy_listening() else None
    )
    _launch(engine)
    assert root.run(["stop-proxy"]) == 0
    out, err = capsys.readouterr()
    assert "weave env --restore" in out and err == ""
    assert root.run(["stop-proxy"]) == 0
    assert capsys.readouterr() == ("", "Proxy is not running.\n")
    assert "remove volume weavewait" not in engine.calls


def test_selinux_lets_containers_execute_the_entrypoint_wrapper() -> None:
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

    values = proxy.resolve_proxy(engine.client, collect_values(options, settings), settings, FakeReporter())
    spec = make_proxy_spec(
        make_proxy(*expand_values(values, settings)),
        settings,
        "/d.sock",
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
def test_listen_addresses_are_parsed_and_advertised(text: str, shown: str, advertised: str) -> None:
    assert str(parse_listen_address(text)) == shown
    assert advertise(shown, "h") == advertised


def test_commands_bypass_the_proxy_in_docker_host() -> None:
    by_socket = read_settings({"DOCKER_HOST": "unix:///var/run/weave/weave.sock"})
    by_port = read_settings({"DOCKER_HOST": "tcp://one:12375", "ORIG_DOCKER_HOST": "tcp://one:2376"})
    other = read_settings({"DOCKER_HOST": "tcp://127.0.0.1:2375", "ORIG_DOCKER_HOST": ""})

    assert by_socket.docker_socket == "/var/run/docker.sock"
    assert by_port.docker_url == "tcp://one:2376"
    assert other.endpoint.host == "tcp://127.0.0.1:2375"
    assert other.proxy_name == "127.0.0.1"
    assert read_settings({"DOCKER_HOST": "tcp://10.1.2.3:2375"}).proxy_name == "10.1.2.3"
    assert read_settings({"PROXY_HOST": "h"}).proxy_name == "h"
