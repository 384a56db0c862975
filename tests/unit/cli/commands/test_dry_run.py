from __future__ import annotations

import json

import pytest

from tests.documents import read_document
from tests.fakes.mesh_reports import mesh_report, name_of
from tests.fakes.router_http import CannedRouterApi
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli import root
from weave_cli.cli.commands.dry_run import plan_hide, plan_takeover
from weave_cli.cli.framework.options import split_addresses_only
from weave_cli.router_api.report.reports import Report


def _report() -> Report:
    report = mesh_report(2, gone=["host9"])
    report["Router"]["Targets"] = ["host2", "10.0.0.7"]
    gone = (report["IPAM"]["Entries"] or [])[0]
    ours = {**gone, "Peer": name_of(1), "Nickname": "host1", "IsKnownPeer": True, "Size": 700}
    theirs = {**gone, "Peer": name_of(2), "Nickname": "host2", "IsKnownPeer": True, "Size": 300}
    report["IPAM"]["Entries"] = [ours, gone, theirs, {**gone, "Size": 24}]  # type: ignore[list-item]
    return report


@pytest.fixture
def api(api: CannedRouterApi) -> CannedRouterApi:
    api.answers["GET /report"] = (200, json.dumps(_report()))
    return api


@pytest.fixture
def settings(api: CannedRouterApi) -> Settings:
    return read_settings({"WEAVE_HTTP_ADDR": api.address})


def test_rmpeer_counts_addresses_of_unreachable_peers(settings: Settings) -> None:
    notices: list[str] = []
    assert [
        str(action) for action in plan_takeover(settings, ["host9", "host8", "host1"], notices.append)
    ] == ["take over 1024 addresses of host9 (7a:42:00:00:ff:ff)"]
    assert [line.split()[0] for line in notices] == ["host8", "host1"]


@pytest.mark.parametrize("peer", ["host2", name_of(2)])
def test_rmpeer_refuses_reachable_peers(peer: str, settings: Settings) -> None:
    with pytest.raises(RouterError, match=f"{peer} is in the mesh"):
        list(plan_takeover(settings, [peer], print))


def test_rmpeer_refuses_an_ambiguous_nickname(api: CannedRouterApi, settings: Settings) -> None:
    report = _report()
    (report["IPAM"]["Entries"] or [])[-1]["Peer"] = name_of(8)
    api.answers["GET /report"] = (200, json.dumps(report))
    with pytest.raises(RouterError, match="several unreachable hosts are named host9"):
        list(plan_takeover(settings, ["host9"], print))
    assert len(list(plan_takeover(settings, [name_of(8)], print))) == 1


def test_rmpeer_refuses_a_peer_that_only_has_another_password(
    api: CannedRouterApi, settings: Settings
) -> None:
    report = _report()
    report["Router"]["UnreachablePeers"] = [
        {
            "Name": "7a:42:00:00:ff:ff",
            "NickName": "host9",
            "Address": "10.0.0.9",
            "Seconds": 60,
            "Refusal": "the password of the peer is not ours",
            "ErrorCode": "wrong-password",
        }
    ]
    api.answers["GET /report"] = (200, json.dumps(report))
    with pytest.raises(RouterError, match="the addresses of host9 may be in use"):
        list(plan_takeover(settings, ["host9"], print))


@pytest.mark.usefixtures("api")
def test_plan_goes_to_stdout_and_notices_to_stderr(capsys: pytest.CaptureFixture[str]) -> None:
    assert root.run(["forget", "--dry-run", "10.0.0.7"]) == 0
    assert capsys.readouterr() == (
        "forget target 10.0.0.7\n",
        "Nothing was done: this was a dry run.\n",
    )
    assert root.run(["-o", "json", "forget", "--dry-run", "10.0.0.7", "host3", "host3"]) == 0
    document = read_document(capsys.readouterr().out)
    assert (document["kind"], document["data"]) == (
        "Rehearsal",
        {"deeds": [{"act": "forget", "kind": "target", "name": "10.0.0.7", "of": None}]},
    )
    assert [notice.split()[0] for notice in document["notices"]] == ["host3", "Nothing"]


def test_hide_needs_no_iptables_if_nothing_is_exposed(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("weave_cli.host.firewall.own_rules.find_backend", pytest.fail)
    assert list(plan_hide(read_settings({}), split_addresses_only(["10.9.1.254/24"]))) == []
