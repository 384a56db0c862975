"""An error is never logged or reported with an empty reason."""

import pytest

from weave_cli.base.errors import RouterError, describe_error


@pytest.mark.parametrize(
    ("error", "reason"),
    [
        (TimeoutError(), "timed out"),
        (TimeoutError("no response within 5 s"), "no response within 5 s"),
        (ConnectionResetError(), "ConnectionResetError"),
        (EOFError("\n"), "EOFError"),
        (RouterError("the router is not running"), "the router is not running"),
    ],
)
def test_every_error_has_a_reason(error: BaseException, reason: str) -> None:
    assert describe_error(error) == reason
