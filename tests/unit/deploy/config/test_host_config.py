"""The stored configuration's format, values and migration."""

import json
from dataclasses import fields

import pytest

from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.settings import read_settings
from weave_cli.deploy.config.extra_options import format_extra_options, parse_extra_options
from weave_cli.deploy.config.host_config import HostConfig, read_config, write_config
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.deploy.config.lost_options import parse_command
from weave_cli.deploy.config.values import (
    collect_values,
    expand_values,
    format_values,
    list_changed,
    parse_name,
)

FORMAT_1 = {
    "format": 1,
    "daemons": {"router": {"--port": 7000, "--no-dns": True}, "proxy": {"-H": ["tcp://127.0.0.1:1"]}},
    "peers": ["host2"],
    "password": "616263",
    "member": True,
    "disabled": ["plugin"],
    "stopped": ["proxy"],
}
CONFIG = HostConfig(
    daemons=FORMAT_1["daemons"],
    peers=("host2",),
    password=b"abc",
    is_member=True,
    disabled=frozenset({"plugin"}),
    stopped=frozenset({"proxy"}),
)


@pytest.fixture
def path(config_directory):
    write_config(CONFIG)
    return config_directory / "config.json"


@pytest.mark.guarantees("Only root and Docker users can read [the files that hold it]")
def test_only_the_owner_can_read_the_file(path):
    assert (path.parent.stat().st_mode & 0o777, path.stat().st_mode & 0o777) == (0o700, 0o600)


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_format_1_is_written_and_read(path, encoding):
    assert json.loads(path.read_text()) == FORMAT_1
    path.write_text(json.dumps(FORMAT_1, indent=2), encoding, newline="\r\n")
    assert read_config() == CONFIG


@pytest.mark.parametrize(
    "change",
    [
        {"format": "1"},
        {"daemons": []},
        {"daemons": {"other": {"--port": 1}}},
        {"daemons": {"router": {"--port": "x"}}},
        {"daemons": {"proxy": {"-H": [1]}}},
        {"peers": "host2"},
        {"password": ""},
        {"password": "xyz"},
    ],
)
def test_damaged_file_is_refused(path, change):
    path.write_text(json.dumps(FORMAT_1 | change))
    with pytest.raises(StoreError, match="is damaged"):
        read_config()


def test_newer_format_is_refused_and_kept(path):
    path.write_text(json.dumps(FORMAT_1 | {"format": 3}))
    with pytest.raises(StoreError, match="newer version"):
        write_config(HostConfig())
    assert path.exists()


def test_every_lasting_option_of_the_command_is_stored():
    apart = {"daemon_values", "peers", "plugin", "proxy", "password", "password_file", "encrypt", "token"}
    for name in {field.name for field in fields(LaunchOptions)} - apart - {"wait", "unset", "has_empty_host"}:
        values = collect_values(LaunchOptions(**{name: ["x"]}), read_settings({}))
        assert getattr(expand_values(values, read_settings({}))[0], name) == ["x"]


def test_stored_variables_replace_those_of_the_environment():
    launched = read_settings({"WEAVE_PORT": "7000", "WEAVE_NO_FASTDP": "1", "DOCKER_BRIDGE": "br0"})
    values = collect_values(LaunchOptions(), launched)
    assert expand_values(values, read_settings({"WEAVE_MTU": "1300"}))[1] == launched


def test_defaults_and_spellings_are_not_changes():
    assert list_changed({}, {"--port": 6783, "--dns-domain": "Weave.local."}) == []
    assert list_changed({"--ipv6-subnet": "fd00::/64"}, {"--ipv6": True, "--ipv6-subnet": "fd00::/64"}) == []
    assert list_changed({}, {"--ipalloc-range": "", "--conn-limit": 0}) == ["--conn-limit", "--ipalloc-range"]


def test_names_to_unset():
    assert {parse_name(text) for text in ("mtu", "--mtu", "WEAVE_MTU")} == {"--mtu"}
    with pytest.raises(UsageError, match="not a stored option"):
        parse_name("mut")


@pytest.mark.parametrize(
    "text", ["-e A=s3cret", "-eA=s3cret", "--env='A=x s3cret'", "--log-opt token=s3cret"]
)
def test_values_in_docker_options_are_hidden(text):
    (shown,) = format_values({"WEAVE_DOCKER_ARGS": f"--memory=1g {text}"})
    assert "--memory=1g" in shown and "s3cret" not in shown


def test_docker_options_are_recovered_from_a_container():
    text = (
        "--cpus 0.5 -m 1g --restart on-failure:10 --ulimit nofile=1:2 --device /dev/x -v '/a b:/c' --dns ::1"
    )
    parsed = parse_extra_options("", text)
    assert parse_extra_options("", format_extra_options(parsed.host_config)) == parsed


@pytest.mark.parametrize("follows", ["--dns-follows-bridge", "--dns-address-may-come"])
def test_migration_keeps_given_options_but_not_computed_ones(follows):
    command = (
        f"python -m weave_cli.router --port=6783 --ipalloc-range= --conn-limit=0 --no-discovery {follows}"
        " --dns-listen-address=172.17.0.1:53 --http-addr=127.0.0.1:7784 --state-dir=/x --resume host2"
    )
    values = {"--ipalloc-range": "", "--conn-limit": 0, "--no-discovery": True}
    assert parse_command("router", command.split()) == (
        {**values, "WEAVE_HTTP_ADDR": "127.0.0.1:7784"},
        ("host2",),
    )
