from __future__ import annotations

import sys

import pytest

from weave_cli.operations.service_units import (
    DROP_IN,
    PLUGIN_UNIT,
    ROUTER_UNIT,
    SOCKET_UNIT,
    ServicePlan,
    plugin_container_arguments,
    plugin_service_command,
    read_command,
    restarts,
    router_container_arguments,
    router_service_command,
    write_units,
)

_ROUTER = (
    *("python", "-m", "weave_cli.router", "--port=6783", '--nickname=50% of "the" $HOME\\ x'),
    *("--http-addr=127.0.0.1:7784", "--ipalloc-range=", "--no-dns", "--password-file=/weave/password"),
    *("--resolv-conf=/weave/host/etc/resolv.conf", "host2", "host3:7000"),
)
_PLUGIN = ("python", "-m", "weave_cli.plugin", "--log-level=debug", "--mesh-network-name=")


def plan(
    *, has_plugin: bool = True, has_restart: bool = True, docker_host: str = "unix:///var/run/docker.sock"
) -> ServicePlan:
    router = router_service_command(_ROUTER)
    plugin = plugin_service_command(_PLUGIN, http_address="127.0.0.1:7784")
    return ServicePlan(
        router=router,
        plugin=plugin if has_plugin else None,
        docker_host=docker_host,
        router_restarts=has_restart,
    )


def test_service_command_keeps_options_and_peers() -> None:
    assert plan().router == (
        *(sys.executable, "-m", "weave_cli.router", "--port=6783", '--nickname=50% of "the" $HOME\\ x'),
        *("--ipalloc-range=", "--no-dns", "--password-file=/var/lib/weave-service/password"),
        *(
            "--state-dir=/var/lib/weave-service",
            "--resolv-conf=/etc/resolv.conf",
            "--http-addr=127.0.0.1:7784",
            "--control-socket=/run/weave/router/router-127.0.0.1:7784.sock",
        ),
        *("host2", "host3:7000"),
    )


def test_service_command_is_stable() -> None:
    assert router_service_command(plan().router) == plan().router


def test_container_command_resumes() -> None:
    assert router_container_arguments(plan().router) == (
        *("--port=6783", '--nickname=50% of "the" $HOME\\ x', "--ipalloc-range=", "--no-dns"),
        *("--password-file=/weave/password", "--resolv-conf=/weave/host/etc/resolv.conf"),
        *("--follow-host-names", "--http-addr=127.0.0.1:7784"),
        "--control-socket=/weavedb/router-127.0.0.1:7784.sock",
        "--control-socket=/run/weave/router/router-127.0.0.1:7784.sock",
        "--resume",
    )
    assert plugin_container_arguments(plan().plugin or ()) == _PLUGIN[3:]


@pytest.mark.parametrize("option", ["--dns-follows-bridge", "--dns-address-may-come"])
def test_weavedns_follows_the_bridge_as_a_service_and_on_the_way_back(option: str) -> None:
    command = ("python", "-m", "weave_cli.router", "--http-addr=127.0.0.1:6784", option)
    service = router_service_command(command)
    assert service.count("--dns-follows-bridge") == 1 and "--dns-address-may-come" not in service
    assert router_container_arguments(service).count("--dns-follows-bridge") == 1


def test_commands_survive_a_round_trip_through_units() -> None:
    units = write_units(plan())
    assert read_command(units[ROUTER_UNIT]) == plan().router
    assert read_command(units[PLUGIN_UNIT]) == plan().plugin
    assert read_command("") == ()


def test_restart_setting_is_read_from_the_unit() -> None:
    units = write_units(plan(has_restart=False))
    assert not restarts(units[ROUTER_UNIT]) and "Restart=always" not in units[ROUTER_UNIT]
    assert restarts(units[PLUGIN_UNIT]) and "Restart=always" in units[PLUGIN_UNIT]


def test_environment_escapes_specifiers_but_not_variables() -> None:
    units = write_units(plan(docker_host="unix:///run/50%/$USER.sock"))
    assert 'Environment="DOCKER_HOST=unix:///run/50%%/$USER.sock"' in units[PLUGIN_UNIT].splitlines()


def test_unwanted_plugin_has_no_units() -> None:
    assert set(write_units(plan(has_plugin=False))) == {ROUTER_UNIT, DROP_IN}


def test_units_start_before_docker_and_do_not_block_it() -> None:
    units = write_units(plan())
    assert all("Before=docker.service" in units[name] for name in (ROUTER_UNIT, PLUGIN_UNIT, SOCKET_UNIT))
    assert not any(word in units[DROP_IN] for word in ("Requires=", "BindsTo=", "Wants="))
    assert "TimeoutStartSec=0" in units[DROP_IN]
