"""The structured fields that the router adds to its report."""

from __future__ import annotations

import json
from types import SimpleNamespace

from tests.fakes.real_router import report_node
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.peer_names import PeerName
from weave_cli.diagnosis.connections import find_failure, find_refusal
from weave_cli.router.mesh.dialling.schedule import TargetStatus
from weave_cli.router.peers.peer_contacts import UnreachablePeer
from weave_cli.router_api.report.mesh import Router

_SKEW = Failure("reworded\n", FailureCode.CLOCK_SKEW, 7200)
_FALLBACK = {"Overlay": "vxlan", "Reason": "reworded\n", "Code": "no-heartbeats", "Port": 7}


def _router() -> Router:
    """One live connection on sleeve, one failed and one waiting target, and one unreachable peer."""
    connection = SimpleNamespace(
        conn_id=1,
        remote=PeerName(2),
        address="10.0.0.2:6783",
        outbound=True,
        established=True,
        other_address="",
    )
    node = SimpleNamespace(
        peers=list,
        direct=SimpleNamespace(texts=tuple),
        frame_routes={},
        nickname_of=lambda _: "host\n2",
        connections=lambda: [connection],
        targets=lambda: [
            TargetStatus(address="10.0.0.3:6783", state="failed", failure=_SKEW, next_try=None),
            TargetStatus(address="10.0.0.4:6783", state="waiting", failure=None, next_try=None),
        ],
    )
    overlays = SimpleNamespace(
        attributes=lambda _: {"name": "sleeve", "vxlan": _FALLBACK["Reason"]},
        fallback=lambda _: _FALLBACK,
        is_only_sleeve_down=lambda _: False,
        seconds_unchanged=lambda _: 5,
        diagnostics=dict,
    )
    unreachable = [UnreachablePeer(name=PeerName(3), nickname="", address="", seconds=1, failure=_SKEW)]
    report = report_node(node, overlays, now=0.0, unreachable=unreachable)
    router: Router = json.loads(json.dumps(report))["Router"]
    return router


def test_connection_has_fields_next_to_the_go_routers_info() -> None:
    connection = _router()["Connections"][0]
    assert connection["Info"] == "sleeve 00:00:00:00:00:02(host\\n2)"
    assert connection["Peer"] == {"Name": "00:00:00:00:00:02", "NickName": "host\\n2"}
    assert connection["Encrypted"] is False
    assert dict(connection["Fallback"]) == {**_FALLBACK, "Reason": "reworded\\n"}


def test_failures_keep_their_code_and_are_escaped() -> None:
    router = _router()
    _, failed, waiting = router["Connections"]
    expected = Failure("reworded\\n", FailureCode.CLOCK_SKEW, 7200)
    assert failed["Info"] == "reworded\\n, retry: never"
    assert find_failure(failed) == find_refusal(router["UnreachablePeers"][0]) == expected
    assert (waiting["Info"], waiting["Error"]) == ("until: never", "")
