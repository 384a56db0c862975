from __future__ import annotations

import pytest

from tests.fakes.docker_engine import FakeEngine
from weave_cli.base.settings import read_settings
from weave_cli.cli.forward import endpoint
from weave_cli.deploy.config.launch_options import (
    LaunchOptions,
    make_daemon,
    make_launch_options,
    make_router,
)
from weave_cli.deploy.helper import recovery_job
from weave_cli.deploy.helper.helper_container import make_container_config
from weave_cli.deploy.specs import ContainerSpec, make_plugin_spec, make_proxy_spec, make_router_spec


def _router(options: LaunchOptions, **environment: str) -> ContainerSpec:
    settings = options.apply_to(read_settings(environment))
    router = make_router(options, settings, hostname="host1", bridge_address="172.17.0.1")
    return make_router_spec(router, settings, ["/etc/machine-id"])


def _plugin(options: LaunchOptions, **environment: str) -> ContainerSpec:
    settings = read_settings(environment)
    return make_plugin_spec(make_daemon("plugin", options, settings), settings, "/srv/d.sock")


def test_router_command_without_options_describes_the_host() -> None:
    assert _router(make_launch_options()).command == (
        "python",
        "-m",
        "weave_cli.router",
        "--port=6783",
        "--nickname=host1",
        "--docker-bridge=docker0",
        "--dns-listen-address=172.17.0.1:53",
        "--dns-follows-bridge",
        "--http-addr=127.0.0.1:6784",
        "--control-socket=/weavedb/router.sock",
        "--control-socket=/run/weave/router/router.sock",
        "--resolv-conf=/weave/host/etc/resolv.conf",
        "--follow-host-names",
    )


def test_router_options_are_passed_on_with_peers_last() -> None:
    options = make_launch_options(
        peers=("host2", "host3:6000"),
        nickname="n",
        ipalloc_range="10.2.0.0/16",
        ipalloc_default_subnet="10.2.3.0/24",
        ipalloc_init="consensus=3",
        trusted_subnets="10.0.0.0/8,192.168.0.0/16",
        port=7000,
        log_level="debug",
        no_discovery=True,
        dns_domain="foo.",
    )
    command = _router(options, WEAVE_MTU="1400").command
    assert command[-2:] == ("host2", "host3:6000")
    assert {
        "--nickname=n",
        "--ipalloc-range=10.2.0.0/16",
        "--ipalloc-default-subnet=10.2.3.0/24",
        "--ipalloc-init=consensus=3",
        "--trusted-subnets=10.0.0.0/8,192.168.0.0/16",
        "--no-discovery",
        "--dns-domain=foo.",
        "--port=7000",
        "--log-level=debug",
        "--mtu=1400",
    } < set(command)
    assert "--no-dns" not in command


def test_weavedns_listens_on_the_given_address() -> None:
    command = _router(make_launch_options(dns_listen_address="10.0.0.1:5353", host="10.0.0.1")).command
    assert {"--host=10.0.0.1", "--dns-listen-address=10.0.0.1:5353"} < set(command)
    assert "--dns-follows-bridge" not in command


def test_resuming_router_gets_no_peers() -> None:
    command = _router(make_launch_options(resume=True)).command
    assert "--resume" in command
    assert command[-1] == "--follow-host-names"


@pytest.mark.parametrize("arguments", ["--dns=10.0.0.1", "--add-host host2:10.0.0.2"])
def test_users_dns_settings_for_the_router_are_kept(arguments: str) -> None:
    assert "--follow-host-names" not in _router(make_launch_options(), WEAVE_DOCKER_ARGS=arguments).command


def test_restart_policy_follows_the_options() -> None:
    def plugin(options: LaunchOptions) -> bool:
        return _plugin(options).restarts

    assert (_router(make_launch_options()).restarts, plugin(make_launch_options())) == (True, True)
    assert not _router(make_launch_options(no_restart=True)).restarts
    assert not plugin(make_launch_options(no_restart=True))


def test_empty_range_is_passed_on_to_disable_the_allocator() -> None:
    assert "--ipalloc-range=" in _router(make_launch_options(ipalloc_range="")).command


def test_router_without_dns_has_no_dns_address() -> None:
    command = _router(make_launch_options(no_dns=True)).command
    assert "--no-dns" in command
    assert not any(argument.startswith("--dns-listen-address") for argument in command)


def test_containers_have_only_listed_capabilities() -> None:
    plugin = _plugin(make_launch_options())
    expected = ("NET_ADMIN", "NET_RAW", "NET_BIND_SERVICE", "SETUID", "SETGID", "KILL")
    assert _router(make_launch_options()).capabilities == expected
    assert plugin.capabilities == ("NET_ADMIN", "NET_RAW", "DAC_OVERRIDE", "SYS_ADMIN", "SYS_PTRACE")
    assert (_router(make_launch_options()).devices, plugin.devices) == (("/dev/net/tun",), ())


def test_router_mounts_only_its_state_and_identity_files() -> None:
    mounts = _router(make_launch_options()).mounts
    assert {mount.source: mount.is_read_only for mount in mounts} == {
        "weavedb": False,
        "/run/weave/router": False,
        "/var/lib/weave-discovery": False,
        "/var/lib/weave-config/discovery": False,
        "/proc/sys/net": False,
        "/etc/machine-id": True,
    }


def test_plugin_options_are_passed_on() -> None:
    arguments = ("--log-level=warning", "--mesh-network-name=", "--no-multicast-route")
    options = make_launch_options(log_level="warning", mesh_network_name="", no_multicast_route=True)
    assert _plugin(options).command[3:] == arguments


def test_plugin_and_proxy_mount_the_directory_of_dockers_socket() -> None:
    settings = read_settings({})
    plugin = _plugin(make_launch_options(), WEAVE_HTTP_ADDR="127.0.0.1:7001")
    proxy = make_proxy_spec(
        make_daemon("proxy", make_launch_options(), settings), settings, "/run/user/d.sock"
    )
    for spec, directory in ((plugin, "/srv"), (proxy, "/run/user")):
        (mount,) = [mount for mount in spec.mounts if mount.target == "/weave/docker"]
        assert (mount.source, mount.is_read_only, mount.is_nonrecursive) == (directory, True, True)
        assert spec.environment["DOCKER_HOST"] == "unix:///weave/docker/d.sock"
    assert plugin.environment["WEAVE_HTTP_ADDR"] == "127.0.0.1:7001"


def test_router_name_and_port_follow_variables() -> None:
    spec = _router(
        make_launch_options(),
        WEAVE_CONTAINER_NAME="w2",
        WEAVE_STATUS_ADDR="0.0.0.0:6782",
        WEAVE_NO_FASTDP="1",
    )
    assert (spec.name, spec.volumes) == ("w2", ("w2db",))
    assert {"--status-addr=0.0.0.0:6782", "--no-fastdp"} < set(spec.command)
    assert not any(
        "status" in argument or "fastdp" in argument for argument in _router(make_launch_options()).command
    )


def test_users_options_are_added_to_ours() -> None:
    extra = _router(make_launch_options(), WEAVE_DOCKER_ARGS="-m 1g --label a=b").extra
    assert (extra.host_config, extra.labels) == ({"Memory": 1 << 30}, {"a": "b"})
    plugin = _plugin(make_launch_options(), WEAVEPLUGIN_DOCKER_ARGS="--cpus=0.5")
    assert plugin.extra.host_config == {"NanoCpus": 500_000_000}


@pytest.mark.guarantees(
    "No container of `weave` runs with `--privileged`.",
    "these containers run unconfined (`label=disable`)",
    "AppArmor confines only the router",
)
def test_only_the_router_and_the_endpoint_of_a_forward_are_confined() -> None:
    engine, settings, options = FakeEngine(), read_settings({}), make_launch_options()
    proxy = make_proxy_spec(make_daemon("proxy", options, settings), settings, "/srv/d.sock")
    recovery_job.start(engine.client, settings, as_service=False)
    recovery = engine.containers[recovery_job.CONTAINER].host_config
    helper = make_container_config(settings, "image")["HostConfig"]
    forward = endpoint._make_config("image", "shop")["HostConfig"]
    assert not any(config.get("Privileged") for config in (recovery, helper, forward))
    assert _router(options).security_options == ("label=disable",) and "SecurityOpt" not in forward
    daemons = _plugin(options).security_options, proxy.security_options
    for others in (*daemons, recovery["SecurityOpt"], helper["SecurityOpt"]):
        assert sorted(others) == ["apparmor=unconfined", "label=disable"]
