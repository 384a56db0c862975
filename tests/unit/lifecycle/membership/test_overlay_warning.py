from __future__ import annotations

import pytest

from weave_cli.lifecycle.membership.overlay_warning import describe_missing_overlay

US = "7a:00:00:00:00:01"


def describe(*states, outbound=True):
    """`states`: for each neighbour, whether its connection is established here and at its end."""
    router = {"Name": US, "Port": 7000, "Connections": [], "Peers": [{"Name": US, "Connections": None}]}
    for number, (ours, theirs) in enumerate(states, 2):
        peer = {"Name": f"7a:00:00:00:00:0{number}", "NickName": f"host{number}"}
        state = "established" if ours else "pending"
        connection = {"State": state, "Peer": peer, "Address": f"10.0.0.{number}:7000", "Outbound": outbound}
        router["Connections"].append(connection)
        router["Peers"].append({**peer, "Connections": [{"Name": US, "Established": theirs}]})
    return describe_missing_overlay(router)


@pytest.mark.parametrize("states", [[], [(True, True)], [(True, False), (True, True)]])
def test_one_working_connection_or_none_at_all_needs_no_warning(states):
    assert describe(*states) == ""


@pytest.mark.parametrize("outbound", [True, False])
def test_missing_replies_are_reported(outbound):
    warning = describe((False, False), (True, False), outbound=outbound)
    assert "connected to 10.0.0.3" in warning and "none come back" in warning


@pytest.mark.parametrize("theirs", [True, False])
def test_lost_heartbeats_name_the_ports(theirs):
    assert "do not reach it. Open UDP ports 7000 and 7001" in describe((False, theirs))
