"""Waits for the first result of `weave connect`, and warns if the peer stays separate.

Without the wait, a container that a script starts next could get its address before two meshes have merged,
which would prevent the merge.
"""

from __future__ import annotations

import time
from collections.abc import Sequence
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.host_port import split_host_port
from weave_cli.cli.output.result import Output
from weave_cli.diagnosis.advice import explain_failure
from weave_cli.diagnosis.connections import find_failure
from weave_cli.lifecycle.membership.join import AwaitedPeer, resolve
from weave_cli.router_api.report.mesh import LocalConnection, Router
from weave_cli.router_api.sync import RouterClient

_POLL_S: Final = 0.1
#: For a peer that does not respond.
_ATTEMPT_S: Final = 2.0
#: A refusal is final after this time. The first one may rely on outdated counts of addresses.
_REFUSAL_S: Final = 4.0
_MERGE_S: Final = 20.0
_NOTICES: Final = {
    FailureCode.SEED_MISMATCH: NoticeCode.NOT_MERGED,
    FailureCode.UNKNOWN_ADDRESS: NoticeCode.NOT_CONNECTED,
}


def wait_for_result(api: RouterClient, texts: Sequence[str], output: Output) -> None:
    """Return when each peer is connected or has failed. Raises RouterError."""
    report = api.read_report()
    router = report["Router"]
    peers = [peer for text in texts if (peer := resolve(text, router["Port"])).ips]
    started_at = read_steady()
    refusals: dict[AwaitedPeer, Failure] = {}
    while True:
        limit_s = 0.0
        for peer in peers:
            entries = _list_entries(router, peer)
            if any(entry["State"] == "established" for entry in entries):
                refusals.pop(peer, None)
                continue
            for failure in map(find_failure, entries):
                if failure.code in _NOTICES:
                    refusals[peer] = failure
            if peer in refusals:
                limit_s = max(limit_s, _MERGE_S if refusals[peer].is_merging else _REFUSAL_S)
            elif not (entries and all(map(_has_failed, entries))):
                limit_s = max(limit_s, _ATTEMPT_S)
        if read_steady() - started_at >= limit_s:
            break
        time.sleep(_POLL_S)
        router = api.read_report()["Router"]
    for peer, failure in refusals.items():
        if advice := explain_failure(failure, peer.text, router, report.get("OnlyNetworks", ())):
            step = "Start no containers until it is" if failure.is_merging else "'weave doctor' shows the fix"
            warning = f"WARNING: {peer.text} is not connected, because {advice.meaning}.\n{step}."
            output.notice(warning, _NOTICES[failure.code])


def _list_entries(router: Router, peer: AwaitedPeer) -> list[LocalConnection]:
    return [
        entry
        for entry in router["Connections"] or ()
        for host, port in [split_host_port(entry["Address"])]
        if host in peer.ips and (port == str(peer.port) or not entry["Outbound"])
    ]


def _has_failed(entry: LocalConnection) -> bool:
    """Whether the attempt has failed. One that is due now still shows the error of the previous one."""
    return entry["State"] == "failed" and entry.get("RetrySeconds") != 0
