from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any
from unittest.mock import Mock

import pytest

from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli import root
from weave_cli.cli.launch import actions as launch
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import HostConfig, write_config
from weave_cli.deploy.config.launch_options import Component, LaunchOptions, make_daemon, make_launch_options
from weave_cli.lifecycle.membership.join import summarize

Output = pytest.CaptureFixture[str]


class Launched:
    """The options and settings with which the command would have launched."""

    options: LaunchOptions
    settings: Settings

    def arguments(self, component: Component) -> tuple[str, ...]:
        return make_daemon(component, self.options, self.settings).arguments


@pytest.fixture
def launched(monkeypatch: pytest.MonkeyPatch) -> Launched:
    recorded = Launched()

    @contextmanager
    def exclusive_session() -> Iterator[tuple[Any, Any, Any]]:
        yield None, read_settings({}), None

    def record(session: Any, options: LaunchOptions, *_: Any) -> Any:
        recorded.options, recorded.settings = options, options.apply_to(session.settings)
        return Mock(apply=lambda: {"router": "1", "plugin": "2"})

    monkeypatch.setattr(launch, "exclusive_session", exclusive_session)
    monkeypatch.setattr(launch, "prepare_launch", record)
    return recorded


def test_options_are_accepted_in_both_spellings_and_after_peers(launched: Launched) -> None:
    arguments = "launch --nickname=a host2 --port 7000 --no-dns host3:99 --ipalloc-range= --log-level debug"
    assert root.run(arguments.split()) == 0
    assert launched.options == make_launch_options(
        peers=("host2", "host3:99"),
        nickname="a",
        port=7000,
        no_dns=True,
        ipalloc_range="",
        log_level="debug",
    )


def test_an_overridden_list_causes_one_warning(launched: Launched, capsys: Output) -> None:
    assert root.run(["launch", "--trusted-subnets=10.0.0.0/8", "--trusted-subnets=192.0.2.0/24"]) == 0
    assert launched.options.get(flags.TRUSTED_SUBNETS) == "192.0.2.0/24"
    assert capsys.readouterr().err.count("WARNING: only the last --trusted-subnets is used.") == 1


@pytest.mark.parametrize("argument", ["--mesh-network-name=other", "--no-restart"])
def test_the_managed_plugin_refuses_options_that_it_cannot_use(
    launched: Launched, capsys: Output, argument: str
) -> None:
    assert root.run(["launch-plugin", "--managed", "--log-level=debug", argument]) == 1
    assert f"{argument.partition('=')[0]} cannot be used with --managed" in capsys.readouterr().err


def test_launch_accepts_options_of_router_plugin_and_proxy(launched: Launched) -> None:
    listen = "-H tcp://0.0.0.0:1 -H unix:///p"
    arguments = f"{listen} --rewrite-inspect --hostname-match=a.* --no-multicast-route --tls --no-restart"
    assert root.run(["launch", *arguments.split(), "host2"]) == 0
    assert (launched.options.peers, launched.options.no_restart) == (("host2",), True)
    assert (launched.options.listen, launched.options.tls) == (("tcp://0.0.0.0:1", "unix:///p"), True)
    assert launched.arguments("plugin") == ("--no-multicast-route",)
    assert launched.arguments("proxy") == (
        "--no-multicast-route",
        "--hostname-match=a.*",
        "--rewrite-inspect",
    )


@pytest.mark.parametrize(
    ("arguments", "has_plugin", "has_proxy"),
    [
        ("", True, True),
        ("--plugin --proxy", True, True),
        ("--plugin=false", False, True),
        ("--proxy=false host2", True, False),
    ],
)
def test_launch_accepts_plugin_false_and_proxy_false(
    launched: Launched, arguments: str, has_plugin: bool, has_proxy: bool
) -> None:
    assert root.run(["launch", *arguments.split()]) == 0
    switched = launched.options.list_switched(launched.settings)
    assert (switched.get("plugin", True), switched.get("proxy", True)) == (has_plugin, has_proxy)


@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ([], None),
        (["--init-peer-count", "3"], "consensus=3"),
        (["-initpeercount", "3"], "consensus=3"),
        (["--ipalloc-init", "consensus"], "consensus"),
        (["--ipalloc-init=seed=7a::2,::1"], "seed=00:00:00:00:00:01,7a:00:00:00:00:02"),
        (["--ipalloc-init=observer"], "observer"),
    ],
)
def test_init_peer_count_equals_ipalloc_init_consensus(
    launched: Launched, arguments: list[str], expected: str | None
) -> None:
    assert root.run(["launch", *arguments]) == 0
    assert launched.options.get(flags.IPALLOC_INIT) == expected


def test_password_and_trusted_subnets_reach_the_router_options(launched: Launched) -> None:
    arguments = "--password-file=/root/p --trusted-subnets=10.1.2.3/8,192.168.0.0/16 --min-protocol-version=2"
    assert root.run(["launch", *arguments.split()]) == 0
    assert launched.options == make_launch_options(
        password_file=("/root/p",),
        trusted_subnets="10.0.0.0/8,192.168.0.0/16",
        min_protocol_version=2,
    )
    assert root.run(["launch", "-password", "wEaVe"]) == 0
    assert launched.options == make_launch_options(password="wEaVe")
    assert "wEaVe" not in repr(launched.options)


def test_router_only_options_are_passed_on(launched: Launched) -> None:
    arguments = ["--name=7a:0:0:0:0:1", "--no-discovery", "--conn-limit=0", "--dns-domain=foo."]
    assert root.run(["launch", *arguments]) == 0
    assert launched.arguments("router") == ("--name=7a:00:00:00:00:01", *arguments[1:])


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("launch --token abc --advertise-address=1.2.3.4", "WARNING: --token has no effect: Weave Cloud was"),
        ("launch --pktdebug", "WARNING: --pktdebug has no effect"),
        ("launch --awsvpc host2", "WARNING: --awsvpc has no effect"),
    ],
)
def test_old_options_without_effect_are_accepted_with_a_warning(
    launched: Launched, capsys: Output, arguments: str, message: str
) -> None:
    assert root.run(arguments.split()) == 0
    assert launched.options in (make_launch_options(), make_launch_options(peers=("host2",)))
    assert capsys.readouterr().err.startswith(message)


def test_addresses_of_the_router_are_checked_and_completed(launched: Launched, capsys: Output) -> None:
    arguments = (
        "--host=10.0.0.1 --dns-listen-address :5353 --metrics-addr=10.0.0.1:9100 --dns-ttl 10 --mtu=1300"
    )
    assert root.run(["launch", *arguments.split()]) == 0
    assert launched.options == make_launch_options(
        host="10.0.0.1",
        mtu=1300,
        dns_listen_address="0.0.0.0:5353",
        dns_ttl=10,
        metrics_addr="10.0.0.1:9100",
    )
    assert launched.settings.mtu_bytes == 1300
    assert root.run(["launch", "--metrics-addr=9100"]) == 1
    assert "--metrics-addr: invalid address: '9100'" in capsys.readouterr().err


def test_old_option_names_work_with_a_warning(launched: Launched, capsys: Output) -> None:
    assert root.run("launch 10.2.1.1/24 -iprange 10.2.0.0/16 --nodiscovery -nickname=a host2".split()) == 0
    assert launched.options == make_launch_options(
        peers=("host2",), ipalloc_range="10.2.0.0/16", no_discovery=True, nickname="a"
    )
    assert [line.partition(":")[0] for line in capsys.readouterr().err.splitlines()] == ["WARNING"] * 4


def test_launch_passes_plugin_options_to_the_plugin(launched: Launched) -> None:
    arguments = ("--log-level=error", "--mesh-network-name=foo", "--no-multicast-route")
    assert root.run(["launch", *arguments]) == 0
    assert launched.arguments("plugin") == arguments
    assert launched.arguments("router") == ("--log-level=error",)


@pytest.mark.parametrize("arguments", [["--mesh-network-name", ""], ["--mesh-network-name="]])
def test_empty_network_name_differs_from_a_missing_one(launched: Launched, arguments: list[str]) -> None:
    assert root.run(["launch", *arguments]) == 0
    assert launched.arguments("plugin") == ("--mesh-network-name=",)
    assert root.run(["launch"]) == 0
    assert launched.arguments("plugin") == ()


def test_env_prints_nothing_without_a_proxy(capsys: Output) -> None:
    assert root.run(["env"]) == 0
    output = capsys.readouterr()
    assert (output.out, "proxy" in output.err) == ("", True)


@pytest.mark.parametrize(
    ("original", "stdout"), [("tcp://h:1", "DOCKER_HOST=tcp://h:1\n"), ("", "DOCKER_HOST=\n")]
)
def test_env_restore_prints_the_original_docker_host(
    monkeypatch: pytest.MonkeyPatch, capsys: Output, original: str, stdout: str
) -> None:
    monkeypatch.setenv("ORIG_DOCKER_HOST", original)
    assert root.run(["env", "--restore"]) == 0
    assert capsys.readouterr() == (stdout, "")


def test_env_restore_fails_without_original_docker_host(
    monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    monkeypatch.delenv("ORIG_DOCKER_HOST", raising=False)
    assert root.run(["env", "--restore"]) == 1
    assert capsys.readouterr().out == ""


@pytest.mark.parametrize(("owner", "end"), [("us", "1 host."), ("other", "1 host, not connected yet.")])
def test_summary_of_a_host_that_others_dial(owner, end):
    router = {"Name": "us", "Encryption": True, "Peers": [{}], "Connections": []}
    assert summarize({"Router": router, "IPAM": {"Entries": [{"Peer": owner}]}}, ["router"]).endswith(end)


def test_first_launch_on_a_terminal_shows_how_to_join(
    launched: Launched, monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    report = {
        "Router": {"Port": 7000, "Encryption": True, "Peers": [{}, {}]},
        "IPAM": {"Range": "10.2.0.0/16", "Entries": None},
    }
    monkeypatch.setattr(launch, "read_report", lambda _: report)
    assert root.run(["launch"]) == 0
    assert capsys.readouterr().out == ""
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert root.run(["launch", "host2"]) == 0
    (summary,) = capsys.readouterr().out.splitlines()
    assert summary.endswith("; encrypted; 2 hosts.")
    write_config(HostConfig(password=b"s3cret", is_member=True))
    assert root.run(["launch", "--encrypt"]) == 0
    assert capsys.readouterr().out == f"To add a host, run: weave invite\n{summary}\n"
    write_config(HostConfig(password=b"s3cret", daemons={"router": {"--host": "10.0.0.1"}}))
    assert root.run(["launch", "--host=10.0.0.1", "--password=s3cret"]) == 0
    options = "--port=7000 --ipalloc-range=10.2.0.0/16 --password-file=FILE"
    assert capsys.readouterr().out == f"On other hosts: weave launch {options} 10.0.0.1\n{summary}\n"
    report["OnlyNetworks"] = ["edge"]
    assert root.run(["launch"]) == 0
    assert " --only-networks edge " in capsys.readouterr().out
