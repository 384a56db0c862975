"""Every command's document against its schema, from what a real router answered."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest

from tests.documents import read_document
from tests.fakes.router_http import FakeRouterApi
from tests.vectors.load import load
from weave_cli.attach import container as operation_attach
from weave_cli.attach import dns
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import read_settings
from weave_cli.cli import root, setup
from weave_cli.cli.commands import attach, expose
from weave_cli.cli.commands.ps import AttachedInterface
from weave_cli.cli.launch import commands as launch
from weave_cli.cli.launch import launch as operation_launch
from weave_cli.cli.launch import supervisors
from weave_cli.deploy import status as operation_status
from weave_cli.net.addresses import parse_cidr

Written = pytest.CaptureFixture[str]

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
def api(api: FakeRouterApi, monkeypatch: pytest.MonkeyPatch, report: dict[str, Any]) -> FakeRouterApi:
    api.answers["GET /report"] = (200, json.dumps(report))
    monkeypatch.setattr("weave_cli.deploy.plugin_sockets.is_plugin_listening", lambda: True)
    return api


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> None:
    """A host on which all that changes it succeeds."""

    @contextmanager
    def any_docker_session() -> Iterator[tuple[Any, Any, Any]]:
        yield None, read_settings({}), None

    @contextmanager
    def root_session() -> Iterator[tuple[Any, Any]]:
        yield None, None

    for room, name in (
        (attach, "docker_session"),
        (launch, "exclusive_session"),
    ):
        monkeypatch.setattr(room, name, any_docker_session)
    monkeypatch.setattr(setup, "any_docker_session", any_docker_session)
    monkeypatch.setattr(expose, "root_session", root_session)
    for operation, name in (
        (operation_attach, "attach"),
        (operation_attach, "detach"),
        (expose, "add_addresses"),
        (expose, "remove_addresses"),
    ):
        monkeypatch.setattr(operation, name, lambda *_, **__: _CIDRS)
    monkeypatch.setattr(supervisors, "ensure_image", lambda *_: None)
    ids = {None: {"router": "1"}, "plugin": {"plugin": "2"}, "proxy": {"proxy": "3"}}
    monkeypatch.setattr(operation_launch, "launch", lambda *given: ids[given[-1]])


def _answer(words: list[str], written: Written, *, status: int = 0) -> dict[str, Any]:
    assert root.run(["-o", "json", *words]) == status
    output = written.readouterr()
    assert output.err == ""
    return read_document(output.out)


@pytest.mark.usefixtures("host")
@pytest.mark.parametrize(
    ("words", "kind", "data"),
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
def test_what_changes_the_host_says_what_came_of_it(
    words: list[str], kind: str, data: dict[str, Any], capsys: Written
) -> None:
    document = _answer(words, capsys)
    assert (document["kind"], document["data"], document["error"]) == (kind, data, None)


@pytest.mark.usefixtures("host")
@pytest.mark.parametrize("words", [["attach", "box"], ["detach", "box"], ["expose"], ["hide"]])
def test_addresses_have_their_prefix(words: list[str], capsys: Written) -> None:
    document = _answer(words, capsys)
    assert document["kind"] == "Addresses"
    assert document["data"]["addresses"] == [
        {"address": "10.32.0.1", "prefixLength": 12},
        {"address": "10.2.1.1", "prefixLength": 24},
    ]


@pytest.mark.usefixtures("host")
def test_addresses_for_people_are_as_they_were(capsys: Written) -> None:
    assert root.run(["attach", "box"]) == 0
    assert capsys.readouterr() == ("10.32.0.1 10.2.1.1\n", "")


@pytest.mark.usefixtures("api")
def test_status_has_the_numbers_of_the_page(capsys: Written) -> None:
    document = _answer(["status"], capsys)
    data = document["data"]
    assert document["kind"] == "Status" and data["ready"] is True
    assert data["router"]["name"] == _PEER["name"]
    assert data["router"]["connections"]["total"] == sum(
        count for state, count in data["router"]["connections"].items() if state != "total"
    )
    assert data["ipam"]["state"] == "ready" and data["dns"]["domain"] == "weave.local."
    assert data["plugin"] == {"driver": "weave", "leaks": None}


def test_status_of_a_router_that_is_not_ready_is_an_error_with_an_answer(
    api: FakeRouterApi, report: dict[str, Any], capsys: Written
) -> None:
    api.answers["GET /report"] = (200, json.dumps({**report, "Ready": False}))
    document = _answer(["status"], capsys, status=1)
    assert (document["kind"], document["error"]["code"]) == ("Status", "router-not-ready")


def test_status_without_router_tells_of_the_plugin(
    api: FakeRouterApi, monkeypatch: pytest.MonkeyPatch, capsys: Written
) -> None:
    monkeypatch.setenv("WEAVE_HTTP_ADDR", "127.0.0.1:9")
    monkeypatch.setattr("weave_cli.deploy.router_call.explain_unreachable", lambda *_: RouterError("gone"))
    document = _answer(["status"], capsys, status=1)
    assert document["data"]["router"] is None and document["data"]["plugin"] == {
        "driver": "weave",
        "leaks": None,
    }
    assert document["error"]["message"] == "gone"


def test_parts_that_are_switched_off_are_null_and_have_no_page(
    api: FakeRouterApi, report: dict[str, Any], capsys: Written
) -> None:
    del report["DNS"], report["IPAM"]
    api.answers["GET /report"] = (200, json.dumps(report))
    data = _answer(["status"], capsys)["data"]
    assert (data["dns"], data["ipam"]) == (None, None)
    assert _answer(["status", "dns"], capsys, status=1)["error"]["code"] == "dns-off"
    assert _answer(["status", "ipam"], capsys, status=1)["error"]["code"] == "allocation-off"
    assert _answer(["status", "weather"], capsys, status=1)["error"]["code"] == "unknown-page"


def test_pages_of_the_status(api: FakeRouterApi, report: dict[str, Any], capsys: Written) -> None:
    router = report["Router"]
    assert _answer(["status", "targets"], capsys)["data"]["targets"] == (router["Targets"] or [])
    names = _answer(["status", "dns"], capsys)["data"]["entries"]
    assert len(names) == sum(not entry["Tombstone"] for entry in report["DNS"]["Entries"])
    peers = _answer(["status", "peers"], capsys)["data"]["peers"]
    assert [peer["name"] for peer in peers] == [peer["Name"] for peer in router["Peers"]]
    shares = _answer(["status", "ipam"], capsys)["data"]
    assert shares["owners"][0]["peer"] == _PEER
    assert sum(owner["addresses"] for owner in shares["owners"]) == shares["rangeAddresses"]


def test_connections_tell_who_is_there_once_they_are_up(
    api: FakeRouterApi, report: dict[str, Any], capsys: Written
) -> None:
    one = {"Address": "10.0.0.2:6783", "Outbound": True}
    up = {**one, "State": "established", "Info": "x", "Attrs": {"name": "fastdp", "mtu": 1376}}
    down = {**one, "Address": "10.0.0.3:6783", "State": "retrying", "Info": "refused", "Attrs": None}
    report["Router"]["Connections"] = [up, down]
    report["Router"]["Peers"][0]["Connections"] = [
        {"Name": "7a:00:00:00:00:02", "NickName": "host2", "Established": True, **one}
    ]
    assert report["Router"]["Peers"][0]["Name"] == report["Router"]["Name"]
    api.answers["GET /report"] = (200, json.dumps(report))
    found = _answer(["status", "connections"], capsys)["data"]["connections"]
    assert found[0]["peer"] == {"name": "7a:00:00:00:00:02", "nickname": "host2"}
    assert (found[0]["overlay"], found[0]["attributes"]) == ("fastdp", {"mtu": 1376})
    assert (found[1]["peer"], found[1]["overlay"], found[1]["state"]) == (None, None, "retrying")


def test_report_is_in_the_envelope(api: FakeRouterApi, report: dict[str, Any], capsys: Written) -> None:
    api.answers["GET /report?format=x"] = (200, "x")
    assert _answer(["report"], capsys)["data"] == report
    assert _answer(["report", "-f", "x"], capsys)["data"] == {"text": "x"}


def test_takeovers_are_told_one_by_one(api: FakeRouterApi, capsys: Written) -> None:
    api.answers |= {
        "DELETE /peer/host2": (200, "7 IPs taken over from host2\n"),
        "DELETE /peer/host3": (400, "host3 is in the mesh\n"),
    }
    document = _answer(["rmpeer", "host3", "host2"], capsys, status=1)
    first, second = document["data"]["takeovers"]
    assert first["error"]["code"] == document["error"]["code"] == "takeover-refused"
    assert (second["message"], second["error"]) == ("7 IPs taken over from host2", None)


def test_names_and_arguments(monkeypatch: pytest.MonkeyPatch, capsys: Written) -> None:
    monkeypatch.setattr(dns, "make_dns_arguments", lambda *_: "--dns=1.2.3.4 --dns-search=.")
    monkeypatch.setattr("weave_cli.cli.commands.dns.look_up_name", lambda *_: ["10.32.0.1"])
    monkeypatch.setenv("DOCKER_BRIDGE", "lo")
    assert _answer(["dns-args"], capsys)["data"]["arguments"] == ["--dns=1.2.3.4", "--dns-search=."]
    assert _answer(["dns-lookup", "web"], capsys)["data"] == {"name": "web", "addresses": ["10.32.0.1"]}
    assert _answer(["docker-bridge-ip"], capsys)["data"] == {"address": "127.0.0.1"}


def test_interfaces(monkeypatch: pytest.MonkeyPatch, capsys: Written) -> None:
    found = [AttachedInterface(owner="abc", mac="7a:00:00:00:00:02", addresses=_CIDRS)]
    monkeypatch.setattr("weave_cli.cli.commands.ps.list_attached_interfaces", lambda *_: found)
    assert _answer(["ps"], capsys)["data"]["interfaces"] == [
        {"owner": "abc", "mac": "7a:00:00:00:00:02", "addresses": ["10.32.0.1/12", "10.2.1.1/24"]}
    ]


@pytest.mark.parametrize(("found", "status"), [("bridge", 0), (None, 1)])
def test_bridge_type(
    monkeypatch: pytest.MonkeyPatch, found: str | None, status: int, capsys: Written
) -> None:
    monkeypatch.setattr("weave_cli.cli.commands.hidden.find_bridge_type", lambda: found)
    assert _answer(["bridge-type"], capsys, status=status)["data"] == {"type": found}


def test_versions_that_are_not_there_are_null(monkeypatch: pytest.MonkeyPatch, capsys: Written) -> None:
    monkeypatch.setattr(operation_status, "list_versions", lambda *_: iter([("router", "1.0")]))
    data = _answer(["version"], capsys)["data"]
    assert (data["router"], data["plugin"]) == ("1.0", None) and data["script"]


def test_environment_and_words_that_are_no_more(monkeypatch: pytest.MonkeyPatch, capsys: Written) -> None:
    monkeypatch.setenv("ORIG_DOCKER_HOST", "tcp://h:1")
    assert _answer(["env", "--restore"], capsys)["data"]["variables"] == {"DOCKER_HOST": "tcp://h:1"}
    without = _answer(["env"], capsys)
    assert without["data"]["variables"] == {} and "no proxy" in without["notices"][0]
    assert without["noticeCodes"] == ["proxy-absent"]
    assert _answer(["config"], capsys, status=1)["error"]["code"] == "proxy-absent"
    assert _answer(["setup-cni"], capsys, status=1)["error"]["code"] == "retired"
    assert "removed" in _answer(["stop-dns"], capsys)["notices"][0]


def test_completion(capsys: Written) -> None:
    assert "complete " in _answer(["completion", "bash"], capsys)["data"]["text"]


def test_help(capsys: Written) -> None:
    assert _answer(["help", "ps"], capsys)["data"]["text"].startswith("Usage: weave ps")
    assert _answer(["help", "lunch"], capsys, status=1)["error"]["code"] == "unknown-command"
