"""Fallback for reports of Go routers and of weave 0.2.0 and older, which have only texts.

No other code may interpret the texts of a report.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from weave_cli.base.connection_failures import Failure, FailureCode
from weave_cli.router_api.report.mesh import KERNEL_OVERLAYS, FallbackCode, OverlayFallback, PeerLabel

#: The end of a live connection's Info. A nickname may contain anything, including brackets and newlines.
_PEER: Final = re.compile(r"((?:[0-9a-f]{2}:){5}[0-9a-f]{2})\((.*)\)\Z", re.DOTALL)
_FALLBACK_PHRASES: Final = (
    ("not offer", FallbackCode.NOT_OFFERED),
    ("not encrypt", FallbackCode.NOT_ENCRYPTED),
    ("no WireGuard", FallbackCode.NO_WIREGUARD),
    ("--port", FallbackCode.PORT_MISMATCH),
    ("WEAVE_MTU", FallbackCode.BLACK_HOLE),
    ("heartbeats", FallbackCode.NO_HEARTBEATS),
)
# The commands of those releases also search a newer router's report for these, so messages must keep them.
_SKEW: Final = r"clock skew of (-?[0-9]{1,20})s"
_ERROR_PHRASES: Final = (
    ("^cannot connect to ourself", FailureCode.SELF_CONNECTION),
    ("it was launched without password|requested an unencrypted", FailureCode.PEER_HAS_NO_PASSWORD),
    ("it was launched with a password|requested an encrypted", FailureCode.PEER_REQUIRES_PASSWORD),
    ("both launched with a password, or both without", FailureCode.SUSPECTED_MISSING_PASSWORD),
    ("password of the peer is not ours", FailureCode.WRONG_PASSWORD),
    ("our password", FailureCode.SUSPECTED_WRONG_PASSWORD),
    ("decrypt", FailureCode.DECRYPTION_FAILED),
    ("names? collision|same peer name|is a copy of", FailureCode.NAME_CONFLICT),
    ("IP range I own|which I think I own|where addresses are in use", FailureCode.ADDRESS_CONFLICT),
    ("Incompatible IP allocation range", FailureCode.RANGE_MISMATCH),
    ("seeded by different", FailureCode.SEED_MISMATCH),
    ("this host has no IPv4", FailureCode.NO_IPV4),
    ("this host has no IPv6", FailureCode.NO_IPV6),
    ("no working forwarders", FailureCode.NO_OVERLAY),
    ("refused", FailureCode.CONNECTION_REFUSED),
    ("no route|unreachable", FailureCode.UNREACHABLE),
    ("^dial .*timed? ?out", FailureCode.DIAL_TIMEOUT),
    ("timed? ?out", FailureCode.TIMEOUT),
    ("no such host|resolve|Name or service", FailureCode.LOOKUP_FAILED),
    ("^dial ", FailureCode.DIAL_FAILED),
)


def parse_peer(info: str) -> PeerLabel | None:
    match = _PEER.search(info)
    return {"Name": match[1], "NickName": match[2]} if match else None


def parse_encrypted(info: str) -> bool:
    return info.startswith("encrypted ")


def parse_failure(info: str) -> Failure:
    return classify_error(re.sub(r"(, retry|^until): [^,]*$", "", info))


def classify_error(message: str) -> Failure:
    """Derive the code from the message of a router that reports no codes."""
    if match := re.search(_SKEW, message):
        return Failure(message, FailureCode.CLOCK_SKEW, int(match[1]))
    codes = (code for phrase, code in _ERROR_PHRASES if re.search(phrase, message, re.IGNORECASE))
    return Failure(message, next(codes, FailureCode.OTHER))


def parse_fallback(attributes: Mapping[str, str | int | bool]) -> OverlayFallback | None:
    overlay = next((name for name in KERNEL_OVERLAYS if attributes.get(name)), None)
    if overlay is None:
        return None
    reason = str(attributes[overlay])
    code = next((code for phrase, code in _FALLBACK_PHRASES if phrase in reason), FallbackCode.OTHER)
    fallback: OverlayFallback = {"Overlay": overlay, "Reason": reason, "Code": code}
    if port := re.search(r"UDP port (\d+)", reason):
        fallback["Port"] = int(port[1])
    return fallback
