from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Any

import pytest

from tests.fakes.router_http import FakeRouterApi
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli import root
from weave_cli.cli.commands.ps import AttachedInterface
from weave_cli.cli.launch import commands as launch
from weave_cli.cli.launch import launch as operation
from weave_cli.deploy import router_call
from weave_cli.deploy import status as operation_status
from weave_cli.deploy.launch_options import Component, LaunchOptions, make_daemon, make_launch_options
from weave_cli.net.addresses import parse_cidr

Output = pytest.CaptureFixture[str]


@pytest.mark.parametrize(
    "words", [["help"], ["--help"], ["launch", "--help"], ["dns-args", "--help"], ["help", "ps"]]
)
def test_help_goes_to_stdout_with_status_0(words: Sequence[str], capsys: Output) -> None:
    assert root.run(words) == 0
    output = capsys.readouterr()
    assert output.out.startswith("Usage: weave")
    assert output.err == ""


def test_completion_after_an_unknown_command_is_silent(
    monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    monkeypatch.setenv("_WEAVE_COMPLETE", "bash_complete")
    monkeypatch.setenv("COMP_WORDS", "weave lunch ")
    monkeypatch.setenv("COMP_CWORD", "2")
    with pytest.raises(SystemExit) as caught:
        root.run([])
    assert caught.value.code == 0
    assert capsys.readouterr().err == ""


class Launched:
    """What the operation was given instead of launching."""

    options: LaunchOptions
    settings: Settings

    def arguments(self, component: Component) -> tuple[str, ...]:
        return make_daemon(component, self.options, self.settings).arguments


@pytest.fixture
def launched(monkeypatch: pytest.MonkeyPatch) -> Launched:
    given = Launched()

    @contextmanager
    def exclusive_session() -> Iterator[tuple[Any, Any, Any]]:
        yield None, read_settings({}), None

    def act(_docker: Any, settings: Settings, options: LaunchOptions, *_: Any) -> Any:
        given.options, given.settings = options, options.apply_to(settings)
        return {"router": "1", "plugin": "2"}

    monkeypatch.setattr(launch, "exclusive_session", exclusive_session)
    monkeypatch.setattr(operation, "launch", act)
    return given


def test_options_are_accepted_in_both_spellings_and_after_peers(launched: Launched) -> None:
    words = "launch --nickname=a host2 --port 7000 --no-dns host3:99 --ipalloc-range= --log-level debug"
    assert root.run(words.split()) == 0
    assert launched.options == make_launch_options(
        peers=("host2", "host3:99"),
        nickname="a",
        port=7000,
        no_dns=True,
        ipalloc_range="",
        log_level="debug",
    )


def test_launch_accepts_options_of_router_plugin_and_proxy(launched: Launched) -> None:
    listen = "-H tcp://0.0.0.0:1 -H unix:///p"
    words = f"{listen} --rewrite-inspect --hostname-match=a.* --no-multicast-route --tls --no-restart"
    assert root.run(["launch", *words.split(), "host2"]) == 0
    assert (launched.options.peers, launched.options.no_restart) == (("host2",), True)
    assert (launched.options.listen, launched.options.tls) == (("tcp://0.0.0.0:1", "unix:///p"), True)
    assert launched.arguments("plugin") == ("--no-multicast-route",)
    assert launched.arguments("proxy") == (
        "--no-multicast-route",
        "--hostname-match=a.*",
        "--rewrite-inspect",
    )


@pytest.mark.parametrize(
    ("words", "has_plugin", "has_proxy"),
    [
        ("", True, True),
        ("--plugin --proxy", True, True),
        ("--plugin=false", False, True),
        ("--proxy=false host2", True, False),
    ],
)
def test_launch_accepts_plugin_false_and_proxy_false(
    launched: Launched, words: str, has_plugin: bool, has_proxy: bool
) -> None:
    assert root.run(["launch", *words.split()]) == 0
    assert (launched.settings.wants_plugin, launched.settings.wants_proxy) == (has_plugin, has_proxy)


@pytest.mark.parametrize(
    ("words", "first_ring"),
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
    launched: Launched, words: list[str], first_ring: str | None
) -> None:
    assert root.run(["launch", *words]) == 0
    assert launched.options.get("--ipalloc-init") == first_ring


def test_password_and_trusted_subnets_reach_the_router_options(launched: Launched) -> None:
    words = "--password-file=/root/p --trusted-subnets=10.1.2.3/8,192.168.0.0/16 --min-protocol-version=2"
    assert root.run(["launch", *words.split()]) == 0
    assert launched.options == make_launch_options(
        password_file=("/root/p",),
        trusted_subnets="10.0.0.0/8,192.168.0.0/16",
        min_protocol_version=2,
    )
    assert root.run(["launch", "-password", "wEaVe"]) == 0
    assert launched.options == make_launch_options(password="wEaVe")
    assert "wEaVe" not in repr(launched.options)


def test_router_only_options_are_passed_on(launched: Launched) -> None:
    typed = ["--name=7a:0:0:0:0:1", "--no-discovery", "--conn-limit=0", "--dns-domain=foo."]
    assert root.run(["launch", *typed]) == 0
    assert launched.arguments("router") == ("--name=7a:00:00:00:00:01", *typed[1:])


@pytest.mark.parametrize(
    ("words", "says"),
    [
        ("launch --token abc --advertise-address=1.2.3.4", "WARNING: --token has no effect: Weave Cloud is"),
        ("launch --pktdebug", "WARNING: --pktdebug has no effect"),
        ("launch --awsvpc host2", "WARNING: --awsvpc has no effect"),
    ],
)
def test_old_options_without_effect_are_accepted_with_a_warning(
    launched: Launched, capsys: Output, words: str, says: str
) -> None:
    assert root.run(words.split()) == 0
    assert launched.options in (make_launch_options(), make_launch_options(peers=("host2",)))
    assert capsys.readouterr().err.startswith(says)


def test_addresses_of_the_router_are_checked_and_completed(launched: Launched, capsys: Output) -> None:
    words = "--host=10.0.0.1 --dns-listen-address :5353 --metrics-addr=10.0.0.1:9100 --dns-ttl 10 --mtu=1300"
    assert root.run(["launch", *words.split()]) == 0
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
    typed = ("--log-level=error", "--mesh-network-name=foo", "--no-multicast-route")
    assert root.run(["launch", *typed]) == 0
    assert launched.arguments("plugin") == typed
    assert launched.arguments("router") == ("--log-level=error",)


@pytest.mark.parametrize("words", [["--mesh-network-name", ""], ["--mesh-network-name="]])
def test_empty_network_name_differs_from_a_missing_one(launched: Launched, words: list[str]) -> None:
    assert root.run(["launch", *words]) == 0
    assert launched.arguments("plugin") == ("--mesh-network-name=",)
    assert root.run(["launch"]) == 0
    assert launched.arguments("plugin") == ()


def test_unexpected_error_has_a_traceback_only_with_weave_debug(
    monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    def fail(*_: Any, **__: Any) -> None:
        raise ZeroDivisionError("one\ntwo")

    monkeypatch.setattr(root.weave, "main", fail)
    monkeypatch.delenv("WEAVE_DEBUG", raising=False)
    assert root.run([]) == 1
    assert capsys.readouterr().err.splitlines()[0] == "unexpected ZeroDivisionError: one"
    monkeypatch.setenv("WEAVE_DEBUG", "1")
    assert root.run([]) == 1
    assert capsys.readouterr().err.startswith("Traceback")


def test_interrupt_exits_with_status_130(monkeypatch: pytest.MonkeyPatch, capsys: Output) -> None:
    def interrupt(*_: Any, **__: Any) -> None:
        raise KeyboardInterrupt

    monkeypatch.setattr(root.weave, "main", interrupt)
    assert root.run([]) == 130
    assert capsys.readouterr().err == "interrupted\n"


def test_rmpeer_tries_all_peers_and_reports_each(api: FakeRouterApi, capsys: Output) -> None:
    api.answers |= {
        "DELETE /peer/host2": (200, "524288 IPs taken over from host2\n"),
        "DELETE /peer/host3": (400, "7a::3 (host3) is in the mesh\n"),
        "DELETE /peer/7a::9": (200, "0 IPs taken over from 7a::9\n"),
    }
    assert root.run(["rmpeer", "host2", "host3", "7a::9"]) == 1
    output = capsys.readouterr()
    assert output.out == "524288 IPs taken over from host2\n0 IPs taken over from 7a::9\n"
    assert output.err.startswith("7a::3 (host3) is in the mesh\nno other host named 7a::9 ")
    assert root.run(["rmpeer", "host2"]) == 0


def test_connect_and_forget_are_silent(api: FakeRouterApi, capsys: Output) -> None:
    api.answers |= {
        "POST /connect": (200, ""),
        "POST /forget": (200, ""),
        "GET /report": (200, '{"Router": {"Port": 6783, "Targets": ["host2", "host3"]}}'),
    }
    assert root.run(["connect", "--replace", "host2"]) == 0
    assert root.run(["connect", "--replace"]) == 0
    assert root.run(["forget", "host2", "host3"]) == 0
    assert [body for call, body in api.asked if call.startswith("POST")] == [
        "replace=true&peer=host2",
        "replace=true",
        "peer=host2&peer=host3",
    ]
    assert capsys.readouterr() == ("", "")


def test_report_is_printed_unchanged(api: FakeRouterApi, capsys: Output) -> None:
    api.answers["GET /report"] = (200, "{}")
    api.answers["GET /report?format=%7B%7B.Version%7D%7D"] = (200, "0.1.0")
    assert root.run(["report"]) == 0
    assert root.run(["report", "-f", "{{.Version}}"]) == 0
    assert capsys.readouterr() == ("{}0.1.0", "")
    assert api.accepts == ["application/json", None]


def test_report_tells_how_names_in_a_template_are_spelt(api: FakeRouterApi, capsys: Output) -> None:
    api.answers["GET /report?format=%7B%7B.router.x%7D%7D"] = (500, "error during template execution\n")
    assert root.run(["report", "-f", "{{.router.x}}"]) == 1
    message, hint = capsys.readouterr().err.splitlines()
    assert message == "error during template execution"
    assert "{{.Router.NickName}}" in hint


@pytest.mark.parametrize(
    ("has_plugin", "expected"),
    [
        (False, "\n        Version: 1\n\n"),
        (True, "\n        Version: 1\n\n        Service: plugin\n     DriverName: weave\n\n"),
    ],
)
def test_status_shows_router_then_plugin(
    api: FakeRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output, has_plugin: bool, expected: str
) -> None:
    monkeypatch.setattr("weave_cli.deploy.plugin_sockets.is_plugin_listening", lambda: has_plugin)
    api.answers["GET /status"] = (200, "        Version: 1\n")
    assert root.run(["status"]) == 0
    assert capsys.readouterr() == (expected, "")


def test_status_of_a_router_that_is_not_ready_goes_to_stderr(
    api: FakeRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    monkeypatch.setattr("weave_cli.deploy.plugin_sockets.is_plugin_listening", lambda: False)
    api.answers["GET /status"] = (503, "        Version: 1\n")
    assert root.run(["status"]) == 1
    assert capsys.readouterr() == ("\n\n", "        Version: 1\n")


def test_status_shows_the_plugin_without_a_router(monkeypatch: pytest.MonkeyPatch, capsys: Output) -> None:
    monkeypatch.setenv("WEAVE_HTTP_ADDR", "127.0.0.1:9")
    monkeypatch.setattr("weave_cli.deploy.plugin_sockets.is_plugin_listening", lambda: True)
    monkeypatch.setattr(
        router_call, "explain_unreachable", lambda *_: RouterError("weave container is not present.")
    )
    assert root.run(["status"]) == 1
    assert capsys.readouterr() == (
        "\n\n        Service: plugin\n     DriverName: weave\n\n",
        "weave container is not present.\n",
    )


def test_status_page_shows_no_other_services(api: FakeRouterApi, capsys: Output) -> None:
    api.answers["GET /status/targets"] = (200, "host2\n")
    assert root.run(["status", "targets"]) == 0
    assert capsys.readouterr() == ("host2\n", "")


@pytest.mark.parametrize(("page", "what"), [("dns", "weaveDNS"), ("ipam", "IP address allocation")])
def test_status_page_of_a_disabled_part_says_so(
    api: FakeRouterApi, capsys: Output, page: str, what: str
) -> None:
    api.answers[f"GET /status/{page}"] = (500, "error during template execution\n")
    assert root.run(["status", page]) == 1
    error = capsys.readouterr().err
    assert f"{what} is disabled" in error
    assert "template" not in error


def test_ps_prints_owner_mac_and_addresses(monkeypatch: pytest.MonkeyPatch, capsys: Output) -> None:
    found = [
        AttachedInterface(owner="weave:expose", mac="7a:00:00:00:00:01", addresses=()),
        AttachedInterface(
            owner="abc",
            name="db",
            mac="7a:00:00:00:00:02",
            addresses=(parse_cidr("10.32.0.1/12"), parse_cidr("10.2.0.1/16")),
        ),
    ]
    monkeypatch.setattr("weave_cli.cli.commands.ps.list_attached_interfaces", lambda names, _: found)
    assert root.run(["ps"]) == 0
    assert capsys.readouterr().out == (
        "weave:expose 7a:00:00:00:00:01\nabc 7a:00:00:00:00:02 10.32.0.1/12 10.2.0.1/16\n"
    )
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert root.run(["ps"]) == 0
    assert capsys.readouterr().out.splitlines() == [
        "CONTAINER      NAME          MAC ADDRESS         IP ADDRESSES",
        "weave:expose   (this host)   7a:00:00:00:00:01   -",
        "abc            db            7a:00:00:00:00:02   10.32.0.1/12 10.2.0.1/16",
    ]


def test_env_prints_nothing_without_a_proxy(capsys: Output) -> None:
    assert root.run(["env"]) == 0
    output = capsys.readouterr()
    assert (output.out, "proxy" in output.err) == ("", True)


@pytest.mark.parametrize(
    ("original", "shown"), [("tcp://h:1", "DOCKER_HOST=tcp://h:1\n"), ("", "DOCKER_HOST=\n")]
)
def test_env_restore_prints_the_original_docker_host(
    monkeypatch: pytest.MonkeyPatch, capsys: Output, original: str, shown: str
) -> None:
    monkeypatch.setenv("ORIG_DOCKER_HOST", original)
    assert root.run(["env", "--restore"]) == 0
    assert capsys.readouterr() == (shown, "")


def test_env_restore_fails_without_original_docker_host(
    monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    monkeypatch.delenv("ORIG_DOCKER_HOST", raising=False)
    assert root.run(["env", "--restore"]) == 1
    assert capsys.readouterr().out == ""


def test_dns_args_prints_no_final_newline(
    api: FakeRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    monkeypatch.setenv("DOCKER_BRIDGE", "lo")
    api.answers["GET /domain"] = (200, "weave.local.")
    assert root.run(["dns-args"]) == 0
    assert root.run(["dns-args", "-d", "--name", "web", "-h", "web.weave.local", "image", "--help"]) == 0
    assert capsys.readouterr() == (
        "--dns=127.0.0.1 --dns-search=weave.local.--dns=127.0.0.1 --dns-search=.",
        "",
    )


def test_dns_add_and_remove_work_for_external_addresses_without_docker(
    api: FakeRouterApi, capsys: Output
) -> None:
    api.answers |= {
        "GET /domain": (200, "weave.local."),
        "PUT /name/weave:extern/10.2.1.1": (204, ""),
        "PUT /name/weave:extern/10.2.1.2": (204, ""),
        "DELETE /name/weave:extern/10.2.1.1?fqdn=box.weave.local": (204, ""),
    }
    assert root.run(["dns-add", "10.2.1.1", "10.2.1.2", "-h", "box.weave.local"]) == 0
    assert root.run(["dns-remove", "10.2.1.1", "-h", "box.weave.local"]) == 0
    assert api.asked[1:] == [
        ("PUT /name/weave:extern/10.2.1.1", "fqdn=box.weave.local"),
        ("PUT /name/weave:extern/10.2.1.2", "fqdn=box.weave.local"),
        ("GET /domain", ""),
        ("DELETE /name/weave:extern/10.2.1.1?fqdn=box.weave.local", ""),
    ]
    assert capsys.readouterr() == ("", "")


def test_dns_add_warns_if_weavedns_is_disabled(api: FakeRouterApi, capsys: Output) -> None:
    assert root.run(["dns-add", "10.2.1.1", "-h", "box.weave.local"]) == 0
    output = capsys.readouterr()
    assert output.out == "" and output.err.startswith("WARNING: weaveDNS is disabled")


@pytest.mark.parametrize(
    ("answer", "status", "said"), [((200, ""), 0, ""), ((200, "cancelled"), 1, "the router gave up")]
)
def test_prime_waits_for_the_ring(
    api: FakeRouterApi, capsys: Output, answer: tuple[int, str], status: int, said: str
) -> None:
    api.answers["GET /ring"] = answer
    assert root.run(["prime"]) == status
    output = capsys.readouterr()
    assert output.out == "" and output.err.startswith(said)


@pytest.mark.parametrize(
    ("words", "status", "said"),
    [
        (["config"], 1, "There is no proxy"),
        (["proxy-config"], 1, "Warning: proxy-config is deprecated; please use config"),
        (["proxy-env"], 0, "Warning: proxy-env is deprecated; please use env"),
        (["launch-dns", "10.2.254.1/24"], 0, "The 'launch-dns' command has been removed"),
        (["stop-dns", "--any", "thing"], 0, "The 'stop-dns' command has been removed"),
    ],
)
def test_removed_commands_say_so(words: Sequence[str], status: int, said: str, capsys: Output) -> None:
    assert root.run(words) == status
    output = capsys.readouterr()
    assert output.out == "" and output.err.startswith(said)


def test_docker_bridge_ip_prints_no_final_newline(monkeypatch: pytest.MonkeyPatch, capsys: Output) -> None:
    monkeypatch.setenv("DOCKER_BRIDGE", "lo")
    assert root.run(["docker-bridge-ip"]) == 0
    assert capsys.readouterr() == ("127.0.0.1", "")


@pytest.mark.parametrize(("found", "status", "shown"), [("bridge", 0, "bridge\n"), (None, 1, "")])
def test_bridge_type_exits_with_status_1_without_bridge(
    monkeypatch: pytest.MonkeyPatch, capsys: Output, found: str | None, status: int, shown: str
) -> None:
    monkeypatch.setattr("weave_cli.cli.commands.hidden.find_bridge_type", lambda: found)
    assert root.run(["bridge-type"]) == status
    assert capsys.readouterr() == (shown, "")


def test_first_launch_on_a_terminal_shows_how_to_join(
    launched: Launched, monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    report = {"Router": {"Port": 7000, "Encryption": True}, "IPAM": {"Range": "10.2.0.0/16"}}
    monkeypatch.setattr(operation_status, "read_report", lambda _: report)
    assert root.run(["launch"]) == 0
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert root.run(["launch", "host2"]) == root.run(["launch", "--resume"]) == 0
    assert capsys.readouterr().out == ""
    assert root.run(["launch", "--host=10.0.0.1"]) == 0
    options = "--port=7000 --ipalloc-range=10.2.0.0/16 --password-file=FILE"
    assert capsys.readouterr().out == f"On other hosts: weave launch {options} 10.0.0.1\n"
