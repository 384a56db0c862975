"""Output and exit status of commands, run through the root command."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from tests.fakes.router_http import CannedRouterApi
from weave_cli.base.errors import RouterError
from weave_cli.cli import root
from weave_cli.cli.commands.ps_actions import AttachedInterface
from weave_cli.local import router_call
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.sync import RouterClient

Output = pytest.CaptureFixture[str]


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


def test_rmpeer_tries_all_peers_and_reports_each(api: CannedRouterApi, capsys: Output) -> None:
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


def test_connect_and_forget_are_silent(api: CannedRouterApi, capsys: Output) -> None:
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


def test_report_is_printed_unchanged(api: CannedRouterApi, capsys: Output) -> None:
    api.answers["GET /report"] = (200, "{}")
    api.answers["GET /report?format=%7B%7B.Version%7D%7D"] = (200, "0.1.0")
    assert root.run(["report"]) == 0
    assert root.run(["report", "-f", "{{.Version}}"]) == 0
    assert capsys.readouterr() == ("{}0.1.0", "")
    assert api.accepts == ["application/json", None]


def test_report_hints_at_the_spelling_of_template_fields(api: CannedRouterApi, capsys: Output) -> None:
    api.answers["GET /report?format=%7B%7B.router.x%7D%7D"] = (
        500,
        "error during template execution\n",
        Reason.TEMPLATE_FAILED,
        "",
    )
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
    api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output, has_plugin: bool, expected: str
) -> None:
    monkeypatch.setattr("weave_cli.local.status.is_plugin_listening", lambda: has_plugin)
    api.answers["GET /status"] = (200, "        Version: 1\n")
    assert root.run(["status"]) == 0
    assert capsys.readouterr() == (expected, "")


def test_status_of_a_router_that_is_not_ready_goes_to_stderr(
    api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output
) -> None:
    monkeypatch.setattr("weave_cli.local.status.is_plugin_listening", lambda: False)
    api.answers["GET /status"] = (503, "        Version: 1\n")
    assert root.run(["status"]) == 1
    assert capsys.readouterr() == ("\n\n", "        Version: 1\n")


def test_status_shows_the_plugin_without_a_router(monkeypatch: pytest.MonkeyPatch, capsys: Output) -> None:
    monkeypatch.setenv("WEAVE_HTTP_ADDR", "127.0.0.1:9")
    monkeypatch.setattr("weave_cli.local.status.is_plugin_listening", lambda: True)
    monkeypatch.setattr(
        router_call, "explain_unreachable", lambda *_: RouterError("weave container is not present.")
    )
    assert root.run(["status"]) == 1
    assert capsys.readouterr() == (
        "\n\n        Service: plugin\n     DriverName: weave\n\n",
        "weave container is not present.\n",
    )


def test_status_page_shows_no_other_services(api: CannedRouterApi, capsys: Output) -> None:
    api.answers["GET /status/targets"] = (200, "host2\n")
    assert root.run(["status", "targets"]) == 0
    assert capsys.readouterr() == ("host2\n", "")


@pytest.mark.parametrize(("page", "feature"), [("dns", "weaveDNS"), ("ipam", "IP address allocation")])
def test_status_page_of_a_disabled_feature_says_so(
    api: CannedRouterApi, capsys: Output, page: str, feature: str
) -> None:
    api.answers[f"GET /status/{page}"] = (
        500,
        "error during template execution\n",
        Reason.TEMPLATE_FAILED,
        "",
    )
    assert root.run(["status", page]) == 1
    error = capsys.readouterr().err
    assert f"{feature} is disabled" in error
    assert "template" not in error


def test_ps_prints_owner_mac_and_addresses(monkeypatch: pytest.MonkeyPatch, capsys: Output) -> None:
    interfaces = [
        AttachedInterface(owner="weave:expose", mac="7a:00:00:00:00:01", addresses=()),
        AttachedInterface(
            owner="abc",
            name="db",
            mac="7a:00:00:00:00:02",
            addresses=(parse_cidr("10.32.0.1/12"), parse_cidr("10.2.0.1/16")),
            network="shop",
            service="sql\x1b[2J",
            health="paused",
        ),
    ]
    monkeypatch.setattr(
        "weave_cli.cli.commands.ps_actions.list_attached_interfaces", lambda names, _: interfaces
    )
    assert root.run(["ps"]) == 0
    assert capsys.readouterr().out == (
        "weave:expose 7a:00:00:00:00:01\nabc 7a:00:00:00:00:02 10.32.0.1/12 10.2.0.1/16\n"
    )
    monkeypatch.setattr("sys.stdout.isatty", lambda: True)
    assert root.run(["ps"]) == 0
    assert capsys.readouterr().out.splitlines() == [
        "CONTAINER      NAME          MAC ADDRESS         IP ADDRESSES               "
        "NETWORK   SERVICE      HEALTH",
        "weave:expose   (this host)   7a:00:00:00:00:01   -                          "
        "weave     -            -",
        "abc            db            7a:00:00:00:00:02   10.32.0.1/12 10.2.0.1/16   "
        "shop      sql\\x1b[2J   paused",
    ]


def test_dns_args_prints_no_final_newline(
    api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output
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
    api: CannedRouterApi, capsys: Output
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


@pytest.mark.parametrize("is_terminal", [False, True])
def test_dns_remove_reports_each_error_and_still_succeeds(
    api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output, is_terminal: bool
) -> None:
    monkeypatch.setattr("sys.stdout.isatty", lambda: is_terminal)
    api.answers |= {
        "GET /domain": (200, "weave.local."),
        "DELETE /name/weave:extern/10.2.1.1?fqdn=box.weave.local": (500, "disk is full"),
        "DELETE /name/weave:extern/10.2.1.2?fqdn=box.weave.local": (204, ""),
        "DELETE /name/weave:extern/10.2.1.3?fqdn=box.weave.local": (403, "read-only"),
    }
    assert root.run(["dns-remove", "10.2.1.1", "10.2.1.2", "10.2.1.3", "-h", "box.weave.local"]) == 0
    assert capsys.readouterr().err.splitlines() == [
        "cannot remove box.weave.local for 10.2.1.1: disk is full",
        "cannot remove box.weave.local for 10.2.1.3: read-only",
    ]


@pytest.mark.parametrize("action", ["add", "remove"])
def test_dns_commands_fail_if_the_name_cannot_be_stored(
    api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Output, action: str
) -> None:
    def refuse(*_: Any, **__: Any) -> None:
        raise RequestRefusedError("disk is full", Reason.NAME_NOT_STORED, hint="Free some space.")

    api.answers["GET /domain"] = (200, "weave.local.")
    monkeypatch.setattr(RouterClient, "add_name" if action == "add" else "remove_names", refuse)
    assert root.run([f"dns-{action}", "10.2.1.1", "-h", "box.weave.local"]) == 1
    message = f"cannot {action} box.weave.local for 10.2.1.1: disk is full"
    assert capsys.readouterr().err == f"{message}\nFree some space.\n"


def test_dns_remove_reports_a_disabled_weavedns_once(api: CannedRouterApi, capsys: Output) -> None:
    assert root.run(["dns-remove", "10.2.1.1", "-h", "box.weave.local"]) == 0
    assert capsys.readouterr().err == "WARNING: weaveDNS is disabled, so the name has no effect.\n"


def test_dns_add_warns_if_weavedns_is_disabled(api: CannedRouterApi, capsys: Output) -> None:
    assert root.run(["dns-add", "10.2.1.1", "-h", "box.weave.local"]) == 0
    output = capsys.readouterr()
    assert output.out == "" and output.err.startswith("WARNING: weaveDNS is disabled")


@pytest.mark.parametrize(
    ("response", "status", "message"), [((200, ""), 0, ""), ((200, "cancelled"), 1, "the router cancelled")]
)
def test_prime_waits_for_the_ring(
    api: CannedRouterApi, capsys: Output, response: tuple[int, str], status: int, message: str
) -> None:
    api.answers["GET /ring"] = response
    assert root.run(["prime"]) == status
    output = capsys.readouterr()
    assert output.out == "" and output.err.startswith(message)


@pytest.mark.parametrize(
    ("arguments", "status", "message"),
    [
        (["config"], 1, "There is no proxy"),
        (["proxy-config"], 1, "Warning: proxy-config is deprecated; please use config"),
        (["proxy-env"], 0, "Warning: proxy-env is deprecated; please use env"),
        (["launch-dns", "10.2.254.1/24"], 0, "The 'launch-dns' command has been removed"),
        (["stop-dns", "--any", "thing"], 0, "The 'stop-dns' command has been removed"),
    ],
)
def test_removed_commands_say_so(arguments: Sequence[str], status: int, message: str, capsys: Output) -> None:
    assert root.run(arguments) == status
    output = capsys.readouterr()
    assert output.out == "" and output.err.startswith(message)


def test_docker_bridge_ip_prints_no_final_newline(monkeypatch: pytest.MonkeyPatch, capsys: Output) -> None:
    monkeypatch.setenv("DOCKER_BRIDGE", "lo")
    assert root.run(["docker-bridge-ip"]) == 0
    assert capsys.readouterr() == ("127.0.0.1", "")


@pytest.mark.parametrize(("bridge_type", "status", "stdout"), [("bridge", 0, "bridge\n"), (None, 1, "")])
def test_bridge_type_exits_with_status_1_without_bridge(
    monkeypatch: pytest.MonkeyPatch, capsys: Output, bridge_type: str | None, status: int, stdout: str
) -> None:
    monkeypatch.setattr("weave_cli.cli.commands.hidden.find_bridge_type", lambda: bridge_type)
    assert root.run(["bridge-type"]) == status
    assert capsys.readouterr() == (stdout, "")
