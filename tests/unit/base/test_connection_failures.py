from __future__ import annotations

import pytest

from weave_cli.base.connection_failures import SELF_CONNECTION, Failure, FailureCode, PeerRejectedError
from weave_cli.router_api.report.legacy import classify_error


@pytest.mark.parametrize(
    ("message", "code"),
    [
        ("dial tcp 10.0.0.2:6783: connect: connection refused", FailureCode.CONNECTION_REFUSED),
        ("dial tcp 10.0.0.2:6783: connect: no route to host", FailureCode.UNREACHABLE),
        ("dial tcp 10.0.0.2:6783: i/o timeout", FailureCode.DIAL_TIMEOUT),
        ("dial tcp [fd00::2]:6783: this host has no IPv6 address", FailureCode.NO_IPV6),
        ("dial tcp 10.0.0.2:6783: connect: permission denied", FailureCode.DIAL_FAILED),
        ("lookup host2: name or service not known", FailureCode.LOOKUP_FAILED),
        ("read tcp4 10.0.0.1:6783->10.0.0.2:40000: i/o timeout", FailureCode.TIMEOUT),
        (
            "password specified, but peer requested an unencrypted connection",
            FailureCode.PEER_HAS_NO_PASSWORD,
        ),
        ("Unable to decrypt TCP msg", FailureCode.DECRYPTION_FAILED),
        ('local "a" and remote "b" peer names collision', FailureCode.NAME_CONFLICT),
        ("Incompatible IP allocation ranges (received: a, ours: b)", FailureCode.RANGE_MISMATCH),
        ("IP allocation was seeded by different peers", FailureCode.SEED_MISMATCH),
        ("Received update for IP range I own at 10.32.0.0 v1", FailureCode.ADDRESS_CONFLICT),
        ("no working forwarders to host2: vxlan: timed out", FailureCode.NO_OVERLAY),
        ("EOF", FailureCode.OTHER),
    ],
)
def test_messages_of_older_routers_get_a_code(message: str, code: FailureCode) -> None:
    assert classify_error(message) == Failure(message, code)


@pytest.mark.parametrize("failure", [Failure.clock_skew(-7199), SELF_CONNECTION])
def test_messages_keep_the_phrases_that_released_commands_match(failure: Failure) -> None:
    assert classify_error(failure.message) == failure


def test_unknown_code_is_other() -> None:
    assert FailureCode("added-later") is FailureCode.OTHER


def test_code_of_an_error_does_not_depend_on_its_message() -> None:
    failure = Failure("connection refused", FailureCode.SEED_MISMATCH)
    assert Failure.from_error(PeerRejectedError(failure)) == failure
