"""A command leaves DOCKER_HOST only if that is the proxy of the engine that it goes to instead."""

import os
from dataclasses import replace

import pytest

from tests.unit.cli.doctor.checks.support import CONTAINER
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import read_settings
from weave_cli.deploy import proxy_bypass
from weave_cli.deploy.host_config import HostConfig


@pytest.mark.parametrize(
    ("current", "original", "used"),
    [
        ("tcp://one:5", "tcp://one:2375", "tcp://one:2375"),
        ("tcp://two:5", "tcp://one:2375", "tcp://two:5"),
        ("tcp://one:2376", "tcp://one:2375", "tcp://one:2376"),
        ("tcp://one:5", "tcp://down:2375", "tcp://one:5"),
        ("tcp://127.0.0.1:5", "unix:///d.sock", "unix:///d.sock"),
        ("tcp://127.0.0.1:5", "tcp://127.0.0.1:2375", "tcp://127.0.0.1:5"),
        ("tcp://down:5", "unix:///d.sock", "tcp://down:5"),
    ],
)
def test_only_the_original_engines_proxy_is_bypassed(monkeypatch, current, original, used):
    def find_container(settings, name):
        host = settings.proxy_name
        if host not in ("one", "two"):
            raise DockerError("cannot reach Docker")
        proxy = replace(CONTAINER, id=host, command=("-H=tcp://0.0.0.0:5",))
        return proxy if name in ("weaveproxy", proxy.id) else None

    config = HostConfig().with_values("proxy", {"-H": ["tcp://0.0.0.0:5"]})
    monkeypatch.setattr(proxy_bypass, "read_config", lambda: config)
    monkeypatch.setattr(proxy_bypass.lookup, "find_our_container", find_container)
    monkeypatch.setattr(os, "environ", {**os.environ, "DOCKER_HOST": current, "ORIG_DOCKER_HOST": original})
    proxy_bypass.bypass_proxy(read_settings())
    assert (read_settings().endpoint.host, read_settings().client_host) == (used, current)
