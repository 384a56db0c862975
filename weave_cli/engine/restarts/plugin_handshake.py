"""Tracks Docker's first contact with a driver, during which the driver's socket must not close. No I/O.

Docker calls Plugin.Activate, then GetCapabilities for each interface. Docker 20.10 ends with
GetDefaultAddressSpaces. If Activate fails, Docker starts again at the driver's next use. If a later call
fails, it reports `could not resolve driver` until it is restarted (moby's pkg/plugins/plugins.go).
"""

from __future__ import annotations

import math
from typing import Final

ACTIVATE: Final = "Plugin.Activate"
#: The response to a refused Activate.
IS_STOPPING: Final = "the weave plugin is stopping"

_LAST_CALL: Final = "IpamDriver.GetDefaultAddressSpaces"
#: Only Docker accepts this type. Our commands call Activate too, to see whether the plugin responds.
_MEDIA_TYPE: Final = "application/vnd.docker.plugins"
#: How long Docker may take for its next call. Newer engines may omit the last one.
_NEXT_CALL_S: Final = 2.0


class Handshake:
    """The state of the handshake on one socket."""

    def __init__(self) -> None:
        self._is_refusing = False
        self._pending_until = -math.inf

    def admit(self, call: str, accepted_types: str, now: float) -> bool:
        """Record a call, and return whether it may be served. accepted_types: its header `Accept`."""
        if call == ACTIVATE and self._is_refusing:
            return False
        if call == _LAST_CALL:
            self._pending_until = -math.inf
        elif _MEDIA_TYPE in accepted_types and (call == ACTIVATE or call.endswith(".GetCapabilities")):
            self._pending_until = now + _NEXT_CALL_S
        return True

    def refuse_new(self) -> None:
        self._is_refusing = True

    def is_pending(self, now: float) -> bool:
        return now < self._pending_until
