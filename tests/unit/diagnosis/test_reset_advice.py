"""Advice on a revoked host says what a full reset deletes, before it names the command."""

from __future__ import annotations

from typing import cast

import pytest

from weave_cli.base.connection_failures import FailureCode
from weave_cli.diagnosis import advice
from weave_cli.net.join_advice import describe_revocation
from weave_cli.router_api.report.mesh import Router

_COST = "weave networks, addresses, options and secret"


@pytest.mark.parametrize("code", [FailureCode.NOT_ADMITTED, FailureCode.PEER_NOT_ADMITTED])
def test_a_refused_connection(code: FailureCode) -> None:
    explanation = advice._explain_refusal(code, "192.0.2.1:6783", cast(Router, {"Targets": []}), ())
    assert explanation is not None
    assert _COST in str(explanation.fix).partition("'weave reset'")[0]


def test_the_status_of_a_revoked_host() -> None:
    assert _COST in describe_revocation(()).partition("'weave reset'")[0]
