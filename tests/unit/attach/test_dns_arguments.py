from __future__ import annotations

from pathlib import Path

import pytest

from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import serving
from weave_cli.attach.dns import make_dns_arguments
from weave_cli.base.errors import HostError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.host.netlink.interfaces import find_interface_address


def test_interface_address_is_found() -> None:
    assert find_interface_address("lo") == "127.0.0.1"
    assert find_interface_address("no-such-device") is None


def _settings(address: str) -> Settings:
    return read_settings({"WEAVE_HTTP_ADDR": address, "DOCKER_BRIDGE": "lo"})


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("", "--dns=127.0.0.1 --dns-search=weave.local."),
        ("--name web", "--dns=127.0.0.1 --hostname=web.weave.local --dns-search=."),
        ("--name=web -h other.weave.local", "--dns=127.0.0.1 --dns-search=."),
        ("--hostname=other.weave.local", "--dns=127.0.0.1 --dns-search=."),
        ("--name=web --dns-search=example.com", "--dns=127.0.0.1 --hostname=web.weave.local"),
        ("--dns-search example.com", "--dns=127.0.0.1"),
        ("--without-dns --name=web", ""),
        ("-d --rm image", "--dns=127.0.0.1 --dns-search=weave.local."),
    ],
)
def test_dns_arguments_depend_on_docker_run_arguments(arguments: str, expected: str) -> None:
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        assert make_dns_arguments(arguments.split(), _settings(api.address), FakeReporter()) == expected


@pytest.mark.parametrize(
    ("arguments", "resolv_conf", "searched"),
    [
        ("", "search lan corp.example.\n", "weave.local. lan corp.example."),
        ("", "\ufeffsearch lan # old\r\n", "weave.local. lan"),
        ("", "search old\ndomain lan other\n", "weave.local. lan"),
        ("", "search Weave.Local lan LAN.\n", "weave.local. lan"),
        ("", "search * $(id) --privileged a_b 10.1 a..b lan\n", "weave.local. lan"),
        ("", "search .\n", "weave.local."),
        ("--name web", "search .\n", "."),
        ("--name web", "search lan\n", "weave.local. lan"),
        ("-h web", "search lan\n", "weave.local. lan"),
        ("-h web.shop.weave.local", "search lan\n", "shop.weave.local weave.local. lan"),
        ("--dns-search own", "search lan\n", ""),
    ],
)
def test_search_domains_of_the_host_follow_the_weave_domain(
    arguments: str, resolv_conf: str, searched: str, resolver_root: Path
) -> None:
    (resolver_root / "etc").mkdir(parents=True)
    (resolver_root / "etc/resolv.conf").write_text(resolv_conf)
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        words = make_dns_arguments(arguments.split(), _settings(api.address), FakeReporter()).split()
    assert [word for word in words if not word.startswith("--hostname=")] == [
        "--dns=127.0.0.1",
        *(f"--dns-search={domain}" for domain in searched.split()),
    ]


@pytest.mark.parametrize(("daemon_json", "last"), [('{"dns-search": ["docker"]}', "docker"), ("{", "lan")])
def test_search_domains_of_docker_replace_those_of_the_host(
    daemon_json: str, last: str, resolver_root: Path
) -> None:
    (resolver_root / "etc/docker").mkdir(parents=True)
    (resolver_root / "etc/resolv.conf").write_text("search lan\n")
    (resolver_root / "etc/docker/daemon.json").write_text(daemon_json, "utf-16")
    text = make_dns_arguments([], _settings("127.0.0.1:9"), FakeReporter())
    assert text.split()[1:] == ["--dns-search=weave.local.", f"--dns-search={last}"]


@pytest.mark.parametrize(
    ("command", "last"),
    [
        ("/usr/bin/dockerd --config-file /etc/other.json", "other"),
        ("dockerd --config-file=/etc/empty.json --dns-search flag", "flag"),
        ("sleep --config-file /etc/other.json", "docker"),  # the PID was reused
    ],
)
def test_search_domains_follow_the_command_line_of_dockerd(command, last, resolver_root):
    for path, text in {
        "etc/docker/daemon.json": '{"dns-search": ["docker"]}',
        "etc/other.json": '{"dns-search": ["other"]}',
        "run/docker.pid": "17",
        "proc/17/cmdline": command.replace(" ", "\0") + "\0",
    }.items():
        (resolver_root / path).parent.mkdir(parents=True, exist_ok=True)
        (resolver_root / path).write_text(text)
    text = make_dns_arguments([], _settings("127.0.0.1:9"), FakeReporter())
    assert text.split()[1:] == ["--dns-search=weave.local.", f"--dns-search={last}"]


def test_the_plugin_finds_dockerd_for_remote_users(tmp_path, monkeypatch):
    """Its container has the host's /etc and /run in one directory, and /proc elsewhere."""
    monkeypatch.setattr("weave_cli.host.system.host_resolver.HOST_FILES", tmp_path / "host")
    monkeypatch.setattr("weave_cli.host.system.host_resolver.HOST_PROC_MOUNT", f"{tmp_path}/proc")
    for path, text in {
        "host/etc/other.json": '{"dns-search": ["other"]}',
        "host/run/docker.pid": "17",
        "proc/17/cmdline": "dockerd\0--config-file=/etc/other.json\0",
    }.items():
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
    text = make_dns_arguments([], _settings("127.0.0.1:9"), FakeReporter())
    assert text.split()[1:] == ["--dns-search=weave.local.", "--dns-search=other"]


def test_too_long_hostname_is_left_out_with_a_notice() -> None:
    reporter = FakeReporter()
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        settings = _settings(api.address)
        fits, too_long = "x" * 52, "x" * 53
        assert f"--hostname={fits}.weave.local" in make_dns_arguments(["--name", fits], settings, reporter)
        assert reporter.notices == []
        assert make_dns_arguments(["--name", too_long], settings, reporter) == (
            "--dns=127.0.0.1 --dns-search=weave.local."
        )
    assert too_long in reporter.notices[0]


def test_dns_arguments_are_empty_if_weavedns_is_disabled() -> None:
    with serving({}) as api:
        assert make_dns_arguments([], _settings(api.address), FakeReporter()) == ""


def test_dns_arguments_have_the_default_domain_without_router() -> None:
    assert make_dns_arguments([], _settings("127.0.0.1:9"), FakeReporter()).endswith(
        " --dns-search=weave.local."
    )


def test_dns_arguments_need_dockers_bridge() -> None:
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        settings = read_settings({"WEAVE_HTTP_ADDR": api.address, "DOCKER_BRIDGE": "no-such-device"})
        with pytest.raises(HostError, match="no-such-device"):
            make_dns_arguments([], settings, FakeReporter())
