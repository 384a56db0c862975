"""A slower path is a note only if nothing is broken."""

from __future__ import annotations

import pytest

from tests.fakes.mesh_reports import mesh_report, name_of
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.summary import reach_verdict


@pytest.mark.parametrize(
    ("overlay", "code", "public", "state", "note"),
    [
        ("wireguard", "no-wireguard", "10.9.9.9", "slow", "the kernel of this host (host1) has no WireGuard"),
        ("wireguard", "not-offered", "10.9.9.9", "ok", "host2 does not offer WireGuard"),
        ("vxlan", "no-heartbeats", "10.0.0.1", "slow", "this host is behind NAT (10.0.0.1)"),
        ("vxlan", "no-heartbeats", "10.9.9.9", "slow", ""),  # this connection does not cross the NAT
        ("wireguard", "no-heartbeats", "10.0.0.1", "slow", ""),
    ],
)
def test_the_note_names_the_cause(overlay: str, code: str, public: str, state: str, note: str) -> None:
    report = mesh_report(2, by_sleeve={2})
    report["Router"]["Connections"][0]["Fallback"] = {"Overlay": overlay, "Code": code, "Reason": "any"}
    report["Router"]["NatPeers"] = [{"Name": name_of(1), "Public": [public], "Own": []}]
    (host,) = list_hosts(report)
    assert (host.state, host.note.partition(",")[0]) == (state, note)
    assert reach_verdict(report, ()).is_healthy == bool(note)
