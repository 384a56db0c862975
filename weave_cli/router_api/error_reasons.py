"""Machine-readable reasons for the errors of the router's HTTP API.

Status and body of an error response are Weave Net's, for scripts. Our clients read this header instead:

    X-Weave-Error: reason=address-in-use&owner=weave%3Aexpose
"""

from __future__ import annotations

from enum import StrEnum
from typing import Final, NamedTuple
from urllib.parse import parse_qsl, urlencode

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import RouterError

ERROR_HEADER: Final = "X-Weave-Error"
#: HTTP clients reject long headers. Container IDs have 64 characters.
_MAX_OWNER_LENGTH: Final = 256
_MAX_HINT_LENGTH: Final = 400


class Reason(StrEnum):
    """Why the router refused a request. The values are part of the API."""

    OTHER = "other"
    """No specific reason, or one that this version does not know."""
    SUBNET_OUT_OF_RANGE = "subnet-out-of-range"
    """The subnet does not overlap the address range."""
    OWNED_BY_PEER = "owned-by-peer"
    """The claimed address belongs to another peer."""
    ADDRESS_IN_USE = "address-in-use"
    """The claimed address is inside the address range, and in use on this host."""
    ADDRESS_IN_USE_OUTSIDE_RANGE = "address-in-use-outside-range"
    """The claimed address is outside the address range, and in use on this host."""
    NETWORK_IN_USE = "network-in-use"
    """The network cannot be removed because it has containers."""
    NAME_NOT_STORED = "name-not-stored"
    """A name was not added or removed, because the database cannot be written."""
    TEMPLATE_FAILED = "template-failed"
    """The report template is valid, but its execution failed."""


class RequestRefusedError(RouterError):
    """Raised by the router's services, and again by the client that receives the error response."""

    def __init__(
        self,
        message: str,
        reason: Reason,
        *,
        owner: str = "",
        hint: str | None = None,
        code: Code | None = None,
    ) -> None:
        """Create the error for a refused request.

        owner: the owner of an address that is in use on this host; empty for an anonymous one within the
        range.
        """
        super().__init__(message, hint=hint, code=code)
        self.reason = reason
        self.owner = owner


class ErrorFields(NamedTuple):
    reason: Reason
    owner: str = ""
    hint: str | None = None


def format_error_header(reason: Reason, owner: str = "", hint: str | None = None) -> str:
    fields: dict[str, str] = {"reason": reason}
    if owner:
        fields["owner"] = owner[:_MAX_OWNER_LENGTH]
    # A longer hint is left out: half of a command could do something else.
    if hint and len(hint) <= _MAX_HINT_LENGTH:
        fields["hint"] = hint
    return urlencode(fields, errors="replace")


def parse_error_header(value: str) -> ErrorFields:
    fields = dict(parse_qsl(value))
    try:
        return ErrorFields(Reason(fields.get("reason", "")), fields.get("owner", ""), fields.get("hint"))
    except ValueError:
        return ErrorFields(Reason.OTHER, hint=fields.get("hint"))
