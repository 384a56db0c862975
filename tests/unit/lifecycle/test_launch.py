from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from tests.fakes.docker_engine import FakeContainer, FakeEngine
from tests.fakes.launch_host import make_fake_host
from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import CannedRouterApi, serving
from tests.unit.lifecycle.plans import launch
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, UsageError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.deploy.config.host_config import HostConfig, write_config
from weave_cli.deploy.config.launch_options import Component, LaunchOptions, make_launch_options
from weave_cli.deploy.config.lost_options import add_daemons
from weave_cli.deploy.image import builder
from weave_cli.deploy.own_containers import AlreadyRunningError, NameInUseError, RestartingError
from weave_cli.host.system.listeners import INVISIBLE_OWNER
from weave_cli.lifecycle.checks import ports
from weave_cli.lifecycle.checks.ports import check_port
from weave_cli.lifecycle.operations import supervisors


@pytest.fixture
def engine() -> FakeEngine:
    """An engine whose plugin creates its network when it starts."""
    engine = FakeEngine()
    engine.on_start = lambda container: _make_network(engine, container)
    return engine


@pytest.fixture
def api() -> Iterator[CannedRouterApi]:
    with serving({"GET /status": (200, "up"), "GET /ipinfo/defaultsubnet": (200, "10.32.0.0/12")}) as served:
        yield served


@pytest.fixture
def settings(api: CannedRouterApi) -> Settings:
    return read_settings({"WEAVE_HTTP_ADDR": api.address, "DOCKER_BRIDGE": "lo", "WEAVE_NO_PROXY": "1"})


def _make_network(engine: FakeEngine, container: FakeContainer) -> None:
    if container.name.startswith("weaveplugin"):
        engine.add_network_row("network-weave", "weavemesh", name="weave")


def _launch(
    engine: FakeEngine,
    settings: Settings,
    options: LaunchOptions | None = None,
    only: Component | None = None,
    **operations: Any,
) -> FakeReporter:
    """operations: replace those of the fake host."""
    reporter, host = FakeReporter(), replace(make_fake_host(engine), **operations)
    launch(engine.client, host, settings, options or LaunchOptions(), reporter, only)
    return reporter


def test_launch_starts_router_then_plugin(engine: FakeEngine, settings: Settings) -> None:
    reporter = _launch(engine, settings)
    assert engine.calls == [
        "create weave",
        "create weaveplugin",
        "start weave",
        "install spec",
        "remove sockets",
        "start weaveplugin",
    ]
    assert reporter.notices == []


def test_engine_settings_are_read_once(engine: FakeEngine, settings: Settings, mocker) -> None:
    read = mocker.spy(engine, "read")
    _launch(engine, settings)
    assert read.call_args_list.count(mocker.call("/info")) == 1


def test_plugin_starts_while_the_proxy_loads(engine: FakeEngine, settings: Settings) -> None:
    def is_proxy_listening() -> bool:
        engine.calls.append("wait for proxy")
        return True

    _launch(engine, replace(settings, wants_proxy=True), is_proxy_listening=is_proxy_listening)
    assert engine.calls[-2:] == ["start weaveplugin", "wait for proxy"]


def test_launch_without_plugin(engine: FakeEngine, settings: Settings) -> None:
    _launch(engine, replace(settings, wants_plugin=False))
    assert list(engine.containers) == ["weave"]


def test_second_launch_fails_and_leaves_the_first_alone(engine: FakeEngine, settings: Settings) -> None:
    _launch(engine, settings)
    before = dict(engine.containers)
    reporter = FakeReporter()
    with pytest.raises(AlreadyRunningError, match="weave is already running") as caught:
        launch(
            engine.client, make_fake_host(engine), settings, make_launch_options(log_level="debug"), reporter
        )
    assert reporter.notices == []  # no warning about the plugin's options
    assert caught.value.exit_status == 1
    assert engine.containers == before


def test_own_stopped_container_is_replaced(engine: FakeEngine, settings: Settings) -> None:
    old = engine.add_ours("weave", status="exited")
    _launch(engine, settings)
    assert engine.containers["weave"] is not old and engine.containers["weave"].is_running


def test_restarting_router_is_refused_with_status_3(engine: FakeEngine, settings: Settings) -> None:
    engine.add_ours("weave", status="restarting")
    with pytest.raises(RestartingError) as caught:
        _launch(engine, settings)
    assert caught.value.exit_status == 3


@pytest.mark.parametrize("name", ["weave", "weaveplugin"])
@pytest.mark.parametrize("status", ["running", "exited"])
def test_foreign_container_with_our_name_is_refused_with_status_2_before_anything_starts(
    engine: FakeEngine, settings: Settings, name: str, status: str
) -> None:
    engine.add_container(name, status=status)
    with pytest.raises(NameInUseError) as caught:
        _launch(engine, settings)
    assert caught.value.exit_status == 2
    assert engine.calls == []


def test_foreign_network_with_our_name_is_refused_with_status_2_before_anything_starts(
    engine: FakeEngine, settings: Settings
) -> None:
    engine.add_network("weave", "bridge")
    with pytest.raises(
        NameInUseError, match=r"network named weave already exists \(driver bridge\)"
    ) as caught:
        _launch(engine, settings)
    assert caught.value.exit_status == 2
    assert caught.value.hint is not None and "docker network rm weave" in caught.value.hint
    assert engine.calls == []


@pytest.mark.parametrize("name", ["other", ""])
def test_foreign_network_is_accepted_without_default_network(
    engine: FakeEngine, settings: Settings, name: str
) -> None:
    engine.add_network("weave", "bridge")
    engine.add_network("other", "weavemesh")
    _launch(engine, settings, make_launch_options(mesh_network_name=name))
    assert list(engine.containers) == ["weave", "weaveplugin"]


@pytest.mark.parametrize(
    ("is_stored", "version", "exists", "is_refused"),
    [
        (False, "28.5.2", False, True),
        (True, "29.7.2", False, False),
        (True, "29.8.0", False, True),
        (True, "29.8.0", True, False),
    ],
)
def test_the_network_name_container_is_refused_only_if_it_is_new_or_impossible(
    engine: FakeEngine, settings: Settings, is_stored: bool, version: str, exists: bool, is_refused: bool
) -> None:
    engine.info["ServerVersion"] = version
    engine.on_start = lambda _: engine.add_network("container", "weavemesh")
    if is_stored:
        write_config(HostConfig().with_values("plugin", {"--mesh-network-name": "container"}))
    if exists:
        engine.add_network("container", "weavemesh")
    with pytest.raises(UsageError, match="reserves the network name") if is_refused else nullcontext():
        _launch(engine, settings, make_launch_options(mesh_network_name="container"))
    assert bool(engine.containers) != is_refused


def test_running_plugin_is_left_alone_and_other_options_reported(
    engine: FakeEngine, settings: Settings
) -> None:
    engine.add_ours(
        "weaveplugin", command=["python", "-m", "weave_cli.plugin", f"--http-addr={settings.http_address}"]
    )
    assert _launch(engine, settings).notices == []
    assert engine.calls == ["create weave", "start weave"]
    del engine.containers["weave"]
    reporter = _launch(engine, settings, make_launch_options(no_multicast_route=True))
    assert "other options" in reporter.notices[0]
    assert engine.calls == ["create weave", "start weave"] * 2


def test_crashed_router_is_reported_with_its_log_and_removed(
    engine: FakeEngine, settings: Settings, api: CannedRouterApi
) -> None:
    api.answers.clear()

    def die(container: FakeContainer) -> None:
        container.restart_count, container.log = 1, "one\nERRO: no such device"

    engine.on_start = die
    with pytest.raises(DockerError, match="no such device"):
        _launch(engine, settings)
    assert engine.containers == {}


def test_interrupted_launch_is_undone(engine: FakeEngine, settings: Settings) -> None:
    def interrupt(_: FakeContainer) -> None:
        raise KeyboardInterrupt

    engine.on_start = interrupt
    with pytest.raises(KeyboardInterrupt):
        _launch(engine, settings)
    assert engine.containers == {}


def test_router_timeout_is_an_error(
    engine: FakeEngine, settings: Settings, api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    api.answers["GET /status"] = (503, "not yet")
    monkeypatch.setattr(supervisors.Containers, "limit_s", 0)
    engine.on_start = lambda container: setattr(container, "log", "INFO: waiting")
    with pytest.raises(DockerError, match="not ready after 0 s; last log lines:\n  INFO: waiting"):
        _launch(engine, settings)
    assert engine.containers == {}


def test_plugin_starts_without_router(engine: FakeEngine, settings: Settings, api: CannedRouterApi) -> None:
    api.answers.clear()
    engine.on_start = None
    container_id = launch(
        engine.client, make_fake_host(engine), settings, make_launch_options(), FakeReporter(), "plugin"
    )["plugin"]
    assert container_id == engine.containers["weaveplugin"].id


@pytest.mark.parametrize("has_allocator", [True, False])
def test_plugin_starts_without_address_allocation(
    engine: FakeEngine,
    settings: Settings,
    api: CannedRouterApi,
    monkeypatch: pytest.MonkeyPatch,
    has_allocator: bool,
) -> None:
    monkeypatch.setattr(supervisors.Containers, "limit_s", 0)
    engine.on_start = None
    if not has_allocator:
        api.answers["GET /ipinfo/defaultsubnet"] = (404, "404 page not found")
    with pytest.raises(DockerError, match="weaveplugin was not ready") if has_allocator else nullcontext():
        _launch(engine, settings)


def test_launch_plugin_returns_the_id_of_a_running_plugin(engine: FakeEngine, settings: Settings) -> None:
    plugin = engine.add_ours(
        "weaveplugin", command=["python", "-m", "weave_cli.plugin", f"--http-addr={settings.http_address}"]
    )
    for name, codes in ((None, []), ("mesh", [NoticeCode.OTHER_OPTIONS])):
        reporter, options = FakeReporter(), make_launch_options(mesh_network_name=name)
        started = launch(engine.client, make_fake_host(engine), settings, options, reporter, "plugin")
        assert (started["plugin"], reporter.codes) == (plugin.id, codes)


def test_password_is_only_in_a_file_of_the_container(engine: FakeEngine, settings: Settings) -> None:
    _launch(engine, replace(settings, password="s3cret"))
    router = engine.containers["weave"]
    assert router.files == {"/weave/password": (0o600, b"s3cret\n")}
    assert "--password-file=/weave/password" in router.command
    assert engine.containers["weaveplugin"].files == {}
    visible = repr((router.command, router.labels, router.host_config, router.environment))
    assert "s3cret" not in visible


@pytest.mark.parametrize("given", ["", "true"])
def test_daemons_opt_out_of_watchtower_unless_the_user_sets_the_label(
    engine: FakeEngine, settings: Settings, given: str
) -> None:
    label = "com.centurylinklabs.watchtower.enable"
    arguments = "--memory=1g" + (f" --label={label}={given}" if given else "")
    settings = settings.with_launch_variables({**settings.launch_variables, "WEAVE_DOCKER_ARGS": arguments})
    _launch(engine, settings)
    assert engine.containers["weave"].labels[label] == (given or "false")
    assert engine.containers["weaveplugin"].labels[label] == "false"
    # If the stored options are lost, our own label must not become one of the user's.
    recovered = add_daemons(engine.client, settings, HostConfig()).values("router")["WEAVE_DOCKER_ARGS"]
    assert (label in recovered) == bool(given)


def test_launch_without_password_writes_no_password_file(engine: FakeEngine, settings: Settings) -> None:
    _launch(engine, replace(settings, password="s3cret"))
    engine.containers["weave"].status = "exited"
    _launch(engine, settings, LaunchOptions(unset=frozenset({"--password"})))
    router = engine.containers["weave"]
    assert router.files == {}
    assert not [argument for argument in router.command if "password" in argument]


def test_readable_password_file_is_refused(engine: FakeEngine, settings: Settings, tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.write_text("s3cret")
    file.chmod(0o644)
    engine.add_ours("weave", status="exited")
    with pytest.raises(UsageError, match="accessible to other users"):
        _launch(engine, settings, make_launch_options(password_file=(str(file),)))
    assert engine.calls == []


@pytest.mark.parametrize(
    ("port", "services"),
    [(443, "443/tcp (HTTPS) or 443/udp (HTTP/3)"), (122, "123/udp (NTP)"), (79, ""), (121, ""), (7000, "")],
)
def test_a_port_of_a_common_service_is_a_warning(
    engine: FakeEngine, settings: Settings, port: int, services: str
) -> None:
    reporter = _launch(engine, settings, make_launch_options(port=port), "router")
    assert len(reporter.notices) == bool(services)
    assert all(f"cannot reach {services} on other machines" in notice for notice in reporter.notices)
    assert f"--port={port}" in engine.containers["weave"].command


def test_trusted_subnets_without_password_are_a_warning(engine: FakeEngine, settings: Settings) -> None:
    options = make_launch_options(trusted_subnets="10.0.0.0/8")
    reporter = _launch(engine, settings, options, "router")
    assert reporter.notices == ["WARNING: --trusted-subnets has no effect without a password."]
    assert "--trusted-subnets=10.0.0.0/8" in engine.containers["weave"].command


def test_bridge_needs_an_address_for_weavedns(engine: FakeEngine, settings: Settings) -> None:
    without_bridge = settings.with_launch_variables(
        {**settings.launch_variables, "DOCKER_BRIDGE": "no-such-device"}
    )
    with pytest.raises(UsageError, match="no-such-device"):
        _launch(engine, without_bridge, make_launch_options(), "router")
    _launch(engine, without_bridge, make_launch_options(no_dns=True), "router")
    assert "weave" in engine.containers


def test_missing_image_is_built_first(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(builder, "find_image", lambda _: "stale")
    monkeypatch.setattr(builder, "restore_image", lambda _: False)
    monkeypatch.setattr(builder, "build_image", lambda *_: engine.calls.append("build"))
    _launch(engine, settings, ensure_image=builder.ensure_image)
    assert engine.calls[0] == "build"


def test_port_in_use_is_reported_with_its_owner(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        ports, "find_listener", lambda protocol, port, _: "nc (pid 7)" if port == 6783 else None
    )
    with pytest.raises(Exception, match=r"6783/tcp for the mesh: in use by nc \(pid 7\)"):
        _launch(engine, settings, check_port=check_port)
    assert engine.containers == {}


def test_existing_vxlan_device_may_use_the_port(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(
        ports, "find_listener", lambda protocol, port, _: INVISIBLE_OWNER if protocol == "udp" else None
    )
    _launch(engine, settings, check_port=check_port)
    assert "weave" in engine.containers


def test_image_is_checked_once(engine: FakeEngine, settings: Settings) -> None:
    _launch(engine, settings, ensure_image=lambda *_: engine.calls.append("check image"))
    assert engine.calls.count("check image") == 1


def _fail_lookups(monkeypatch: pytest.MonkeyPatch, errno: int) -> None:
    real = socket.getaddrinfo

    def look_up(host: str, port: int | None, *hints: int, **named: int) -> object:
        if host != "127.0.0.1":
            raise socket.gaierror(errno, "failed")
        return real(host, port, *hints, **named)

    monkeypatch.setattr(socket, "getaddrinfo", look_up)


@pytest.mark.parametrize(
    ("peer", "message"),
    [("10.205.0.300", "invalid peer address"), ("typo:7000", "lookup typo: no such host")],
)
def test_mistyped_peer_starts_nothing(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch, peer: str, message: str
) -> None:
    _fail_lookups(monkeypatch, socket.EAI_NONAME)
    with pytest.raises(UsageError, match=message):
        _launch(engine, settings, make_launch_options(peers=(peer,)), "router")
    assert engine.calls == []


@pytest.mark.parametrize(
    ("errno", "arguments"), [(socket.EAI_AGAIN, ""), (socket.EAI_NONAME, "--add-host=host2:10.0.0.2")]
)
def test_name_that_the_router_may_resolve_is_left_to_it(
    engine: FakeEngine, settings: Settings, monkeypatch: pytest.MonkeyPatch, errno: int, arguments: str
) -> None:
    _fail_lookups(monkeypatch, errno)
    settings = settings.with_launch_variables({**settings.launch_variables, "WEAVE_DOCKER_ARGS": arguments})
    _launch(engine, settings, make_launch_options(peers=("host2",)), "router")
    assert "start weave" in engine.calls
