"""One declaration serves the daemon's parser and `weave launch`."""

from __future__ import annotations

import subprocess
import sys

import pytest

from weave_cli.base.settings import read_settings
from weave_cli.cli.launch.commands import launch
from weave_cli.daemon.options import Option
from weave_cli.deploy.config.flags import DECLARED_OPTIONS
from weave_cli.deploy.config.launch_options import Component, make_daemon, make_launch_options
from weave_cli.plugin import options as plugin
from weave_cli.proxy import options as proxy
from weave_cli.router import options as router

_SETTINGS = read_settings({})
_EXAMPLES = {
    "MAC": "7a:00:00:00:00:01",
    "CIDR": "10.32.0.0/16",
    "CIDR,...": "10.0.0.0/8,192.168.0.0/16",
    "IP": "10.0.0.1",
    "IP:PORT": "10.0.0.1:5353",
    "HOW": "observer",
    "N": "2",
    "SECONDS": "2",
    "--ephemeral": "5m",
    "--ipv6-subnet": "fd00:1::/64",
    "--log-level": "debug",
    "--mtu": "1300",
    "--status-addr": "10.0.0.1:6782",
}


def _parse(component: Component, arguments: list[str]) -> object:
    if component == "router":
        return router.parse_options(arguments)
    if component == "plugin":
        return plugin.read_options(arguments, _SETTINGS)
    return proxy.read_options(["-H=unix:///proxy.sock", *arguments], _SETTINGS)


@pytest.mark.parametrize(
    ("component", "option"),
    [
        pytest.param(component, option, id=f"{component}{option.flag}")
        for component, options in DECLARED_OPTIONS.items()
        for option in options
    ],
)
def test_option_of_launch_reaches_the_daemon(component: Component, option: Option) -> None:
    value = _EXAMPLES.get(option.flag) or _EXAMPLES.get(option.metavar or "", "example")
    argument = option.flag if option.is_switch else f"{option.flag}={value}"
    values = launch.make_context("launch", [argument]).params
    del values["join"], values["join_file"], values["dry_run"]  # the command handles these itself
    options = make_launch_options(**values)
    arguments = make_daemon(component, options, _SETTINGS).arguments
    assert len(arguments) == 1
    assert _parse(component, list(arguments)) != _parse(component, [])


@pytest.mark.parametrize(
    ("component", "arguments"),
    [
        (
            "router",
            "--port=6783 --nickname=a --name=7a:00:00:00:00:01 --host=10.0.0.1 --log-level=debug --mtu=1300"
            " --no-fastdp --no-discovery --conn-limit=0 --min-protocol-version=1 --password-file=/p"
            " --trusted-subnets=10.0.0.0/8 --ipalloc-range=10.2.0.0/16 --ipalloc-default-subnet=10.2.1.0/24"
            " --ipalloc-init=consensus=3 --ipv6 --ipv6-subnet=fd00:1::/64 --dns-domain=a. --dns-ttl=5"
            " --dns-listen-address=172.17.0.1:53 --dns-follows-bridge --dns-allow-recursion=10.0.0.0/8"
            " --docker-bridge=docker0 --http-addr=127.0.0.1:6784 --http-changes=root --control-socket=/a"
            " --control-socket=/b --status-addr=0.0.0.0:6782 --metrics-addr=0.0.0.0:9100 --state-dir=/s"
            " --resolv-conf=/r --follow-host-names host2 host3:7000",
        ),
        ("router", "--resume --dns-address-may-come --init-peer-count=3"),
        ("router", "--no-dns --ipalloc-range= --status-addr= --http-addr 127.0.0.1:6784"),
        ("plugin", "--log-level=debug --mesh-network-name= --no-multicast-route --http-addr=127.0.0.1:1"),
        ("plugin", "--managed --journal=/j --socket=/a --meshsocket=/b"),
        (
            "proxy",
            "-H=tcp://0.0.0.0:12375 --log-level=debug --hostname-from-label=a --hostname-match=b"
            " --hostname-replacement=c --without-dns --no-default-ipalloc --no-rewrite-hosts"
            " --no-multicast-route --rewrite-inspect --tlscert=/c --tlskey=/k --tlscacert=/a --http-addr=a:1",
        ),
    ],
)
def test_arguments_of_released_containers_and_units_are_accepted(
    component: Component, arguments: str
) -> None:
    assert _parse(component, arguments.split()) != _parse(component, [])


@pytest.mark.parametrize("component", DECLARED_OPTIONS)
def test_daemons_do_not_import_click(component: Component) -> None:
    code = f"import sys, weave_cli.{component}.program; sys.exit('click' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", code], check=False).returncode == 0
