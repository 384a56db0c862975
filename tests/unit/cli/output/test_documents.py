"""Validates each command's JSON document against its schema, using responses recorded from a real router."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from importlib import import_module
from typing import Any
from unittest.mock import Mock

import pytest

from tests.documents import read_document
from tests.fakes.router_http import CannedRouterApi
from tests.vectors.load import load
from weave_cli.attach import container
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import read_settings
from weave_cli.cli import root, versions
from weave_cli.cli.commands import expose_actions as expose
from weave_cli.cli.commands import run_actions
from weave_cli.cli.commands.ps_actions import AttachedInterface
from weave_cli.cli.framework import session
from weave_cli.cli.launch import actions as launch
from weave_cli.net.addresses import parse_cidr

Captured = pytest.CaptureFixture[str]

_CIDRS = (parse_cidr("10.32.0.1/12"), parse_cidr("10.2.1.1/24"))
_PEER = {"name": "7a:00:00:00:00:01", "nickname": "host1"}


def _recorded_report() -> dict[str, Any]:
    for sample in load("http-samples")["vectors"]:
        if sample["path"] == "/report" and sample["status"] == 200:
            report: dict[str, Any] = json.loads(sample["body"])
            return {"Ready": True, **report}
    raise AssertionError("no report was recorded")


@pytest.fixture
def report() -> dict[str, Any]:
    return _recorded_report()


@pytest.fixture
def api(api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, report: dict[str, Any]) -> CannedRouterApi:
    api.answers["GET /report"] = (200, json.dumps(report))
    monkeypatch.setattr("weave_cli.local.status.is_plugin_listening", lambda: True)
    return api


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> None:
    """A host on which every change succeeds."""
    import_module("weave_cli.cli.framework.remote")  # if imported later, it would keep the fakes

    @contextmanager
    def any_docker_session() -> Iterator[tuple[Any, Any, Any]]:
        yield None, read_settings({}), None

    @contextmanager
    def root_session() -> Iterator[tuple[Any, Any]]:
        yield read_settings({}), None

    for module, name in (
        (session, "docker_session"),
        (run_actions, "docker_session"),
        (launch, "exclusive_session"),
    ):
        monkeypatch.setattr(module, name, any_docker_session)
    monkeypatch.setattr(session, "any_docker_session", any_docker_session)
    monkeypatch.setattr(expose, "root_session", root_session)
    for module, name in (
        (container, "attach"),
        (container, "detach"),
        (expose, "add_addresses"),
        (expose, "remove_addresses"),
    ):
        monkeypatch.setattr(module, name, lambda *_, **__: _CIDRS)
    for name in ("_update_boot_guard", "_find_automatic"):
        monkeypatch.setattr(expose, name, lambda *_: None)
    monkeypatch.setattr("weave_cli.deploy.image.builder.ensure_image", lambda *_: None)
    monkeypatch.setattr("weave_cli.deploy.image.architecture.find_foreign_architecture", lambda _: None)
    ids = {None: {"router": "1"}, "plugin": {"plugin": "2"}, "proxy": {"proxy": "3"}}
    monkeypatch.setattr(launch, "prepare_launch", lambda *args: Mock(apply=lambda: ids[args[-1]]))


def _run_json(arguments: list[str], capsys: Captured, *, status: int = 0) -> dict[str, Any]:
    assert root.run(["-o", "json", *arguments]) == status
    output = capsys.readouterr()
    assert output.err == ""
    return read_document(output.out)


@pytest.mark.usefixtures("host")
@pytest.mark.parametrize(
    ("arguments", "kind", "data"),
    [
        (
            ["launch"],
            "Launched",
            {"router": {"container": "1"}, "plugin": None, "proxy": None, "swarmPlugin": None},
        ),
        (
            ["launch-plugin"],
            "Launched",
            {"router": None, "plugin": {"container": "2"}, "proxy": None, "swarmPlugin": None},
        ),
        (
            ["launch-proxy"],
            "Launched",
            {"router": None, "plugin": None, "proxy": {"container": "3"}, "swarmPlugin": None},
        ),
        (["setup"], "Done", {"command": "setup"}),
    ],
)
def test_commands_that_change_the_host_emit_their_result(
    arguments: list[str], kind: str, data: dict[str, Any], capsys: Captured
) -> None:
    document = _run_json(arguments, capsys)
    assert (document["kind"], document["data"], document["error"]) == (kind, data, None)


@pytest.mark.usefixtures("host")
@pytest.mark.parametrize("arguments", [["attach", "box"], ["detach", "box"], ["expose"], ["hide"]])
def test_addresses_have_their_prefix(arguments: list[str], capsys: Captured) -> None:
    document = _run_json(arguments, capsys)
    assert document["kind"] == "Addresses"
    assert document["data"]["addresses"] == [
        {"address": "10.32.0.1", "prefixLength": 12},
        {"address": "10.2.1.1", "prefixLength": 24},
    ]


@pytest.mark.usefixtures("host")
def test_text_output_has_addresses_without_prefix(capsys: Captured) -> None:
    assert root.run(["attach", "box"]) == 0
    assert capsys.readouterr() == ("10.32.0.1 10.2.1.1\n", "")


@pytest.mark.usefixtures("api")
def test_status_has_the_numbers_of_the_page(capsys: Captured) -> None:
    document = _run_json(["status"], capsys)
    data = document["data"]
    assert document["kind"] == "Status" and data["ready"] is True
    assert data["router"]["name"] == _PEER["name"]
    assert data["router"]["connections"]["total"] == sum(
        count for state, count in data["router"]["connections"].items() if state != "total"
    )
    assert data["ipam"]["state"] == "ready" and data["dns"]["domain"] == "weave.local."
    assert data["plugin"] == {"driver": "weave", "leaks": None}


def test_status_of_a_router_that_is_not_ready_has_both_error_and_data(
    api: CannedRouterApi, report: dict[str, Any], capsys: Captured
) -> None:
    api.answers["GET /report"] = (200, json.dumps({**report, "Ready": False}))
    document = _run_json(["status"], capsys, status=1)
    assert (document["kind"], document["error"]["code"]) == ("Status", "router-not-ready")


def test_status_without_router_still_shows_the_plugin(
    api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Captured
) -> None:
    monkeypatch.setenv("WEAVE_HTTP_ADDR", "127.0.0.1:9")
    monkeypatch.setattr("weave_cli.local.router_call.explain_unreachable", lambda *_: RouterError("gone"))
    document = _run_json(["status"], capsys, status=1)
    assert document["data"]["router"] is None and document["data"]["plugin"] == {
        "driver": "weave",
        "leaks": None,
    }
    assert document["error"]["message"] == "gone"


def test_disabled_components_are_null_and_have_no_page(
    api: CannedRouterApi, report: dict[str, Any], capsys: Captured
) -> None:
    del report["DNS"], report["IPAM"]
    api.answers["GET /report"] = (200, json.dumps(report))
    data = _run_json(["status"], capsys)["data"]
    assert (data["dns"], data["ipam"]) == (None, None)
    assert _run_json(["status", "dns"], capsys, status=1)["error"]["code"] == "dns-off"
    assert _run_json(["status", "ipam"], capsys, status=1)["error"]["code"] == "allocation-off"
    assert _run_json(["status", "weather"], capsys, status=1)["error"]["code"] == "unknown-page"


def test_status_pages(api: CannedRouterApi, report: dict[str, Any], capsys: Captured) -> None:
    router = report["Router"]
    assert _run_json(["status", "targets"], capsys)["data"]["targets"] == (router["Targets"] or [])
    names = _run_json(["status", "dns"], capsys)["data"]["entries"]
    assert len(names) == sum(not entry["Tombstone"] for entry in report["DNS"]["Entries"])
    peers = _run_json(["status", "peers"], capsys)["data"]["peers"]
    assert [peer["name"] for peer in peers] == [peer["Name"] for peer in router["Peers"]]
    shares = _run_json(["status", "ipam"], capsys)["data"]
    assert shares["owners"][0]["peer"] == _PEER
    assert sum(owner["addresses"] for owner in shares["owners"]) == shares["rangeAddresses"]


def test_connections_name_the_peer_once_established(
    api: CannedRouterApi, report: dict[str, Any], capsys: Captured
) -> None:
    endpoint = {"Address": "10.0.0.2:6783", "Outbound": True}
    up = {**endpoint, "State": "established", "Info": "x", "Attrs": {"name": "fastdp", "mtu": 1376}}
    down = {**endpoint, "Address": "10.0.0.3:6783", "State": "retrying", "Info": "refused", "Attrs": None}
    report["Router"]["Connections"] = [up, down]
    report["Router"]["Peers"][0]["Connections"] = [
        {"Name": "7a:00:00:00:00:02", "NickName": "host2", "Established": True, **endpoint}
    ]
    assert report["Router"]["Peers"][0]["Name"] == report["Router"]["Name"]
    api.answers["GET /report"] = (200, json.dumps(report))
    entries = _run_json(["status", "connections"], capsys)["data"]["connections"]
    assert entries[0]["peer"] == {"name": "7a:00:00:00:00:02", "nickname": "host2"}
    assert (entries[0]["overlay"], entries[0]["attributes"]) == ("fastdp", {"mtu": 1376})
    assert (entries[1]["peer"], entries[1]["overlay"], entries[1]["state"]) == (None, None, "retrying")


def test_report_is_in_the_envelope(api: CannedRouterApi, report: dict[str, Any], capsys: Captured) -> None:
    api.answers["GET /report?format=x"] = (200, "x")
    assert _run_json(["report"], capsys)["data"] == report
    assert _run_json(["report", "-f", "x"], capsys)["data"] == {"text": "x"}


def test_takeovers_are_reported_per_peer(api: CannedRouterApi, capsys: Captured) -> None:
    api.answers |= {
        "DELETE /peer/host2": (200, "7 IPs taken over from host2\n"),
        "DELETE /peer/host3": (400, "host3 is in the mesh\n"),
    }
    document = _run_json(["rmpeer", "host3", "host2"], capsys, status=1)
    first, second = document["data"]["takeovers"]
    assert first["error"]["code"] == document["error"]["code"] == "takeover-refused"
    assert (second["message"], second["error"]) == ("7 IPs taken over from host2", None)


def test_names_and_arguments(monkeypatch: pytest.MonkeyPatch, capsys: Captured) -> None:
    monkeypatch.setattr("weave_cli.attach.dns.make_dns_arguments", lambda *_: "--dns=1.2.3.4 --dns-search=.")
    monkeypatch.setattr("weave_cli.cli.commands.dns_actions.look_up_name", lambda *_: ["10.32.0.1"])
    monkeypatch.setenv("DOCKER_BRIDGE", "lo")
    assert _run_json(["dns-args"], capsys)["data"]["arguments"] == ["--dns=1.2.3.4", "--dns-search=."]
    assert _run_json(["dns-lookup", "web"], capsys)["data"] == {"name": "web", "addresses": ["10.32.0.1"]}
    assert _run_json(["docker-bridge-ip"], capsys)["data"] == {"address": "127.0.0.1"}


def test_interfaces(monkeypatch: pytest.MonkeyPatch, capsys: Captured) -> None:
    interfaces = [AttachedInterface(owner="abc", mac="7a:00:00:00:00:02", addresses=_CIDRS)]
    monkeypatch.setattr("weave_cli.cli.commands.ps_actions.list_attached_interfaces", lambda *_: interfaces)
    assert _run_json(["ps"], capsys)["data"]["interfaces"] == [
        {
            "owner": "abc",
            "mac": "7a:00:00:00:00:02",
            "addresses": ["10.32.0.1/12", "10.2.1.1/24"],
            "network": "weave",
            "service": None,
            "health": None,
        }
    ]


@pytest.mark.parametrize(("bridge_type", "status"), [("bridge", 0), (None, 1)])
def test_bridge_type(
    monkeypatch: pytest.MonkeyPatch, bridge_type: str | None, status: int, capsys: Captured
) -> None:
    monkeypatch.setattr("weave_cli.cli.commands.hidden.find_bridge_type", lambda: bridge_type)
    assert _run_json(["bridge-type"], capsys, status=status)["data"] == {"type": bridge_type}


def test_unknown_versions_are_null(monkeypatch: pytest.MonkeyPatch, capsys: Captured) -> None:
    monkeypatch.setattr(versions, "list_versions", lambda *_: iter([("router", "1.0")]))
    data = _run_json(["version"], capsys)["data"]
    assert (data["router"], data["plugin"]) == ("1.0", None) and data["script"]


def test_environment_and_removed_commands(monkeypatch: pytest.MonkeyPatch, capsys: Captured) -> None:
    monkeypatch.setenv("ORIG_DOCKER_HOST", "tcp://h:1")
    assert _run_json(["env", "--restore"], capsys)["data"]["variables"] == {"DOCKER_HOST": "tcp://h:1"}
    without = _run_json(["env"], capsys)
    assert without["data"]["variables"] == {} and "no proxy" in without["notices"][0]
    assert without["noticeCodes"] == ["proxy-absent"]
    assert _run_json(["config"], capsys, status=1)["error"]["code"] == "proxy-absent"
    assert _run_json(["setup-cni"], capsys, status=1)["error"]["code"] == "retired"
    assert "removed" in _run_json(["stop-dns"], capsys)["notices"][0]


def test_completion(capsys: Captured) -> None:
    assert "complete " in _run_json(["completion", "bash"], capsys)["data"]["text"]


def test_help(capsys: Captured) -> None:
    assert _run_json(["help", "ps"], capsys)["data"]["text"].startswith("Usage: weave ps")
    assert _run_json(["help", "lunch"], capsys, status=1)["error"]["code"] == "unknown-command"
