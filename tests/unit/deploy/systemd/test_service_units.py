from __future__ import annotations

import sys
from dataclasses import replace

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.launch_host import make_fake_host
from tests.fakes.reporter import FakeReporter
from weave_cli.base.settings import read_settings
from weave_cli.deploy.config.launch_options import Daemon
from weave_cli.deploy.systemd.service_units import (
    DROP_IN,
    PLUGIN_UNIT,
    ROUTER_UNIT,
    SOCKET_UNIT,
    make_units,
    read_command,
)
from weave_cli.lifecycle.operations.supervisors import Services

_SETTINGS = read_settings({"WEAVE_HTTP_ADDR": "127.0.0.1:7784", "DOCKER_BRIDGE": "lo"})
ROUTER = Daemon(
    component="router",
    arguments=("--port=6783", '--nickname=50% of "the" $HOME\\ x', "--ipalloc-range=", "--no-dns"),
    settings=_SETTINGS,
    peers=("host2", "host3:7000"),
    password=b"s3cret",
)
PLUGIN = Daemon(component="plugin", arguments=("--log-level=debug",), settings=_SETTINGS)


def test_service_command_keeps_options_and_peers() -> None:
    assert read_command(make_units([ROUTER], "/d.sock")[ROUTER_UNIT]) == (
        *(sys.executable, "-m", "weave_cli.router", "--port=6783", '--nickname=50% of "the" $HOME\\ x'),
        *("--ipalloc-range=", "--no-dns", "--http-addr=127.0.0.1:7784"),
        *("--password-file=/var/lib/weave-service/password", "--state-dir=/var/lib/weave-service"),
        *("--resolv-conf=/etc/resolv.conf", "--control-socket=/run/weave/router/router-127.0.0.1:7784.sock"),
        *("host2", "host3:7000"),
    )


@pytest.mark.parametrize(
    ("arguments", "follows"),
    [
        ("--dns-listen-address=127.0.0.1:53 --dns-follows-bridge", True),
        ("--dns-listen-address=127.0.0.1:53", True),
        ("--dns-listen-address=10.0.0.1:5353", False),
        ("--no-dns", False),
    ],
)
def test_weavedns_of_a_service_follows_the_bridge_unless_it_listens_elsewhere(
    arguments: str, follows: bool
) -> None:
    router = replace(ROUTER, arguments=tuple(arguments.split()))
    engine = FakeEngine()
    unit = Services(engine.client, make_fake_host(engine), read_settings({}), FakeReporter()).make_units(
        [router]
    )[ROUTER_UNIT]
    assert unit.count("--dns-follows-bridge") == follows


def test_docker_also_starts_after_units_that_are_kept() -> None:
    units = make_units([ROUTER, PLUGIN], "/d.sock")
    assert make_units([PLUGIN], "/d.sock", units)[DROP_IN] == units[DROP_IN]


def test_restart_setting_reaches_the_unit() -> None:
    units = make_units([replace(ROUTER, restarts=False), PLUGIN], "/d.sock")
    assert "Restart=no" in units[ROUTER_UNIT] and "Restart=always" not in units[ROUTER_UNIT]
    assert "Restart=always" in units[PLUGIN_UNIT]


def test_stop_signal_reaches_only_the_daemon_and_not_its_children() -> None:
    units = make_units([ROUTER, PLUGIN], "/d.sock")
    assert all("KillMode=mixed" in units[name].splitlines() for name in (ROUTER_UNIT, PLUGIN_UNIT))


def test_environment_escapes_specifiers_but_not_variables() -> None:
    units = make_units([PLUGIN], "/run/50%/$USER.sock")
    assert 'Environment="DOCKER_HOST=unix:///run/50%%/$USER.sock"' in units[PLUGIN_UNIT].splitlines()


def test_only_an_encrypting_router_may_write_to_sys() -> None:
    assert "/sys/devices" in make_units([ROUTER], "/d.sock")[ROUTER_UNIT]
    assert "/sys/devices" not in make_units([replace(ROUTER, password=None)], "/d.sock")[ROUTER_UNIT]


def test_unwanted_plugin_has_no_units() -> None:
    assert set(make_units([ROUTER], "/d.sock")) == {ROUTER_UNIT, DROP_IN}


def test_units_start_before_docker_and_do_not_block_it() -> None:
    units = make_units([ROUTER, PLUGIN], "/d.sock")
    assert all("Before=docker.service" in units[name] for name in (ROUTER_UNIT, PLUGIN_UNIT, SOCKET_UNIT))
    assert not any(directive in units[DROP_IN] for directive in ("Requires=", "BindsTo=", "Wants="))
    assert "TimeoutStartSec=0" in units[DROP_IN]
