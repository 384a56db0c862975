"""Reports on channel `network-hosts`. They must stay decodable, and their text must stay text."""

from __future__ import annotations

from unittest.mock import Mock

from weave_cli.base.errors import RemoteProtocolError
from weave_cli.base.escaping import is_plain_word
from weave_cli.base.peer_names import PeerName
from weave_cli.router.networks.host_reports import HostReport, HostReports, ReportUpdate
from weave_cli.router_api.network_copies import ConnectedContainer, Copy, CopyState

_US = PeerName(1)
_THEM = PeerName(2)
_NOW = 1_450_000_000.0
_UID = 7


def _open_channel() -> HostReports:
    reports = HostReports(_US, HostReport(uid=_UID, release="ours"), lambda _: _UID, lambda: None)
    reports.channel = Mock()
    return reports


def seeds() -> list[bytes]:
    reports = [
        HostReport(
            version=5,
            uid=uid,
            release="0.6.0",
            running=frozenset({"0123456789ab"}),
            problems={
                network: Copy(CopyState.BLOCKED, 3, ("a=\n",), (ConnectedContainer(container, "10.32.0.1"),))
            },
            exposures={"shop": {"addresses": ["10.32.0.2/24"], "allowFrom": []}},
        )
        for uid, network, container in ((_UID, "a", "b"), (8, "a", "b"), (_UID, "a;", "b"), (_UID, "a", "b;"))
    ]
    encoded = [ReportUpdate({peer: report}).encode(_NOW) for peer in (_US, _THEM) for report in reports]
    return [*encoded, b"[]", b'{"hosts": {"::2": 1}}', b'{"hosts": {"::2": [1, "[]"]}}']


def check(data: bytes) -> None:
    reports = _open_channel()
    try:
        reports.on_gossip(data, _NOW)
    except RemoteProtocolError:
        return
    assert reports.on_gossip(data, _NOW) is None, "a known report must not be relayed"
    assert reports.ours.release == "ours"
    _open_channel().on_gossip(reports.complete_state(_NOW).encode(_NOW), _NOW)
    for report in reports.current().values():
        for network, copy in report.problems.items():
            assert all(map(is_plain_word, [network, *(member.name for member in copy.running)]))
            assert all(text.isprintable() for text in copy.details)
