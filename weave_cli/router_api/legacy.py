"""Fallback for routers that send only text: weave 0.2.0 and earlier, and Weave Net's Go routers.

This is the only place where a client interprets the wording of a response. The patterns describe released
programs, so they must not follow changes of our own messages.
"""

from __future__ import annotations

import re
from typing import Final

from weave_cli.router_api.error_reasons import Reason

#: The first match counts. A group captures the owner.
_ERRORS: Final = (
    (r" out of bounds: ", Reason.SUBNET_OUT_OF_RANGE),
    (r" is owned by other peer ", Reason.OWNED_BY_PEER),
    (r" is already owned by (\S+)", Reason.ADDRESS_IN_USE),
    (r" already in use by (\S+)", Reason.ADDRESS_IN_USE_OUTSIDE_RANGE),
    (r" already in use", Reason.ADDRESS_IN_USE),
    (r" has containers on ", Reason.NETWORK_IN_USE),
    (r"during template execution", Reason.TEMPLATE_FAILED),
)
_ALLOCATOR_STATES: Final = {"ready": "ready", "waiting for IP(s) to become available": "exhausted"}


def parse_error_text(text: str) -> tuple[Reason, str]:
    """Return the reason and the owner, like `parse_error_header`."""
    for pattern, reason in _ERRORS:
        if match := re.search(pattern, text):
            return reason, "".join(match.groups())
    return Reason.OTHER, ""


def parse_status_page(text: str) -> dict[str, str]:
    """Convert the page `/status` to the body of `/ipinfo/status`."""
    match = re.search(r"Service: ipam\s+Status: ([^\n]+)", text)
    if match is None:
        return {"state": "disabled", "description": ""}
    return {"state": _ALLOCATOR_STATES.get(match[1], "unavailable"), "description": match[1]}
