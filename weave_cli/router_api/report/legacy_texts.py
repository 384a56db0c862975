"""Fallback for reports of Go routers and of weave 0.2.0 and older, which have only texts.

No other code may interpret the texts of a report. Errors are classified by `Failure.from_legacy_text`.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Final

from weave_cli.base.connection_failures import Failure
from weave_cli.router_api.report.report_states import KERNEL_OVERLAYS
from weave_cli.router_api.report.reports import FallbackCode, OverlayFallback, PeerLabel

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


def parse_peer(info: str) -> PeerLabel | None:
    match = _PEER.search(info)
    return {"Name": match[1], "NickName": match[2]} if match else None


def parse_encrypted(info: str) -> bool:
    return info.startswith("encrypted ")


def parse_failure(info: str) -> Failure:
    return Failure.from_legacy_text(re.sub(r"(, retry|^until): [^,]*$", "", info))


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
