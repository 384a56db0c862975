"""A command leaves its endpoint only if that is the proxy of the engine that it goes to instead."""

import hashlib
import json
import os

import pytest

from weave_cli.base import settings as settings_module
from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings, forwarded_environment, read_settings
from weave_cli.cli import root
from weave_cli.deploy import proxy_beacon, proxy_bypass
from weave_cli.deploy.config.host_config import HostConfig

_DEFAULT = "unix:///var/run/docker.sock"
_LISTENERS = ("tcp://0.0.0.0:5", "tcp://0.0.0.0:12375")
#: The process of each host's proxy. All containers have the same ID, as on copies of a host.
_PIDS = {"one": 1, "two": 2, "here": 3, "localhost": 3}


@pytest.fixture
def hosts(monkeypatch):
    """Replaces the engines. `here` is this host. Nothing responds on 127.0.0.1 until a test adds it."""
    pids = dict(_PIDS)

    def inspect(settings, _):
        host = "here" if settings.endpoint.is_socket else settings.docker_url[6:].partition(":")[0]
        if host not in pids:
            raise DockerError("cannot reach Docker")
        config = {"Cmd": [f"-H={listener}" for listener in _LISTENERS]}
        state = {"Status": "running", "Pid": pids[host]}
        return {"Id": "c0ffee", "Name": "/weaveproxy", "Image": "a", "Config": config, "State": state}

    config = HostConfig().with_values("proxy", {"-H": ["tcp://0.0.0.0:5"]})
    monkeypatch.setattr(proxy_bypass, "read_config", lambda: config)
    monkeypatch.setattr(proxy_bypass.lookup, "inspect_container", inspect)
    monkeypatch.setattr(proxy_beacon, "find_proxy", lambda: _LISTENERS)
    monkeypatch.setattr(os, "environ", {key: text for key, text in os.environ.items() if "DOCKER" not in key})
    return pids


def bypass(**variables):
    os.environ.update(variables)
    proxy_bypass.bypass_proxy(read_settings())
    return read_settings().docker_url


def use_context(directory, host):
    meta = directory / "contexts/meta" / hashlib.sha256(b"mine").hexdigest() / "meta.json"
    meta.parent.mkdir(parents=True)
    meta.write_text(json.dumps({"Endpoints": {"docker": {"Host": host}}}))
    (directory / "config.json").write_text('{"currentContext": "mine"}')
    return {"DOCKER_CONFIG": str(directory)}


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
        ("tcp://two:12375", "", "tcp://two:12375"),
        ("tcp://down:12375", "", "tcp://down:12375"),
        ("tcp://127.0.0.1:12375", "", _DEFAULT),
        ("tcp://two:12375", "tcp://one:2375", "tcp://two:12375"),
        ("tcp://down:12375", "tcp://down:2375", "tcp://down:2375"),
        ("tcp://here:12375", "", _DEFAULT),
        ("tcp://localhost:5", "", _DEFAULT),
        ("tcp://one:2375", "tcp://one:2375", "tcp://one:2375"),
        ("unix:///var/run/weave/weave.sock", "tcp://two:2375", _DEFAULT),
    ],
)
def test_only_the_original_engines_proxy_is_bypassed(hosts, current, original, used):
    assert bypass(DOCKER_HOST=current, ORIG_DOCKER_HOST=original) == used
    assert read_settings().client_host == current


@pytest.mark.parametrize(("target", "used"), [("here", _DEFAULT), ("two", "tcp://127.0.0.1:12375")])
def test_a_loopback_port_may_be_a_tunnel_to_another_host(hosts, target, used):
    hosts["127.0.0.1"] = hosts[target]
    assert bypass(DOCKER_HOST="tcp://127.0.0.1:12375", ORIG_DOCKER_HOST="") == used


def test_the_default_port_of_a_proxy_that_was_reset_is_bypassed(hosts, monkeypatch):
    monkeypatch.setattr(proxy_bypass, "read_config", lambda: None)
    assert bypass(DOCKER_HOST="tcp://127.0.0.1:12375", ORIG_DOCKER_HOST="") == _DEFAULT


@pytest.mark.parametrize(("host", "used"), [("here", _DEFAULT), ("two", "tcp://two:12375")])
def test_reset_goes_to_the_engine_behind_the_context(hosts, mocker, tmp_path, host, used):
    mocker.patch("weave_cli.cli.framework.command.runs_remotely", return_value=True)
    forward = mocker.patch("weave_cli.cli.framework.remote.forward", return_value=0)
    os.environ.update(use_context(tmp_path, f"tcp://{host}:12375"))
    assert root.run(["reset"]) == 0
    assert forward.call_args.args[0].docker_url == used


@pytest.mark.parametrize(("host", "used"), [("here", _DEFAULT), ("two", "tcp://two:12375")])
@pytest.mark.parametrize(
    ("line", "first_user"),
    [
        ("forward db:80 0", "forward.actions.ensure_helper_image"),
        ("run busybox", "commands.run.runs_remotely"),
    ],
)
def test_commands_that_need_only_docker_bypass_the_proxy_too(hosts, mocker, line, first_user, host, used):
    call = mocker.patch(f"weave_cli.cli.{first_user}", side_effect=DockerError("enough"))
    mocker.patch("weave_cli.cli.forward.actions.interrupts.listen")
    os.environ.update(DOCKER_HOST=f"tcp://{host}:12375", ORIG_DOCKER_HOST="")
    assert root.run(line.split()) == 1
    assert [value.docker_url for value in call.call_args.args if isinstance(value, Settings)] == [used]


@pytest.mark.parametrize("way", ["variable", "context", "arguments", "variable beside a remote context"])
def test_the_proxys_socket_is_recognized_under_any_path(monkeypatch, tmp_path, way):
    (tmp_path / "var").symlink_to(tmp_path / "run")
    monkeypatch.setattr(settings_module, "PROXY_SOCKET", f"{tmp_path}/var/weave.sock")
    url = f"unix://{tmp_path}/run/weave.sock"
    variables = {
        "variable": lambda: {"DOCKER_HOST": url},
        "context": lambda: use_context(tmp_path, url),
        "arguments": lambda: {"DOCKER_CLIENT_ARGS": f"-H {url}"},
    }.get(way, lambda: {"DOCKER_HOST": url, **use_context(tmp_path, "tcp://two:2375")})()
    assert read_settings(variables).docker_url == _DEFAULT
    assert forwarded_environment(variables).get("DOCKER_HOST", _DEFAULT) == _DEFAULT
