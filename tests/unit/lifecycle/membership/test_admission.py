from __future__ import annotations

from itertools import chain, repeat
from unittest.mock import Mock

import pytest

from weave_cli.base.connection_failures import FailureCode
from weave_cli.base.errors import RouterError
from weave_cli.lifecycle.membership import admission

REFUSED = {"State": "failed", "Error": "refused", "ErrorCode": FailureCode.NOT_ADMITTED.value}
CLOSED = {"State": "failed", "Error": "closed", "ErrorCode": FailureCode.OTHER.value}
PENDING = {"State": "pending", "Peer": {"Name": "7a:00:00:00:00:02", "NickName": "host2"}}
ESTABLISHED = {**PENDING, "State": "established"}


def reconnect(*polls):
    """Run `reconnect` against a router that lists these connections, one list for each poll."""
    api, reporter = Mock(), Mock()
    reports = [{"Router": {"Connections": connections}, "OnlyNetworks": ["edge"]} for connections in polls]
    api.read_report.side_effect = chain(reports, repeat(reports[-1]))
    admission.reconnect(api, Mock(), reporter)
    return reporter.notice.call_args_list


def test_connection_that_ends_at_once_does_not_hide_a_refusal():
    with pytest.raises(RouterError, match="no longer a member") as caught:
        reconnect([REFUSED, PENDING], [REFUSED, CLOSED])
    assert "'weave launch --join TOKEN --only-networks edge'" in caught.value.hint


def test_member_that_one_host_refuses_is_connected_through_another():
    assert reconnect([REFUSED, PENDING], [REFUSED, ESTABLISHED]) == []


def test_launch_does_not_wait_for_a_pending_connection_without_a_refusal():
    assert reconnect([CLOSED, PENDING]) == []


@pytest.mark.parametrize(("connections", "has_tcp"), [([PENDING], True), ([], False)])
def test_host_that_is_dialled_says_whether_tcp_works(monkeypatch, connections, has_tcp):
    monkeypatch.setattr(admission, "_JOIN_S", 0)
    api = Mock(read_report=lambda: {"Router": {"Connections": connections, "Port": 7000}})
    with pytest.raises(RouterError) as caught:
        admission.wait_until_dialled(api, PENDING["Peer"]["Name"], Mock())
    assert ("TCP works, but UDP does not" in caught.value.message) == has_tcp
    assert "UDP ports 7000 and 7001 in the firewalls of this host and its provider" in caught.value.hint
