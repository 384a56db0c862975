from __future__ import annotations

from weave_cli.base.connection_failures import Failure, FailureCode, PeerRejectedError


def test_unknown_code_is_other() -> None:
    assert FailureCode("added-later") is FailureCode.OTHER


def test_code_of_an_error_does_not_depend_on_its_message() -> None:
    failure = Failure("connection refused", FailureCode.SEED_MISMATCH)
    assert Failure.from_error(PeerRejectedError(failure)) == failure
