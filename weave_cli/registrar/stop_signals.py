"""Tracks which containers are stopping. No I/O.

Docker has no such state: it reports only that it has sent a signal, and `docker stop` looks like `docker
kill`. So a container counts as stopping from its stop signal until `docker stop` would have killed it.
"""

from __future__ import annotations

import re
import signal
from typing import Final

from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.events import ContainerEvent, Event

_DEFAULT_TIMEOUT_S: Final = 10
#: Time for Docker to kill the container after the timeout.
_MARGIN_S: Final = 2.0
#: The exit status after SIGKILL, whose event `read_event` leaves out.
_KILLED: Final = 128 + signal.SIGKILL
#: Docker's numbers, which do not depend on the C library.
_REALTIME: Final = {"RTMIN": 34, "RTMAX": 64}


class StopSignals:
    """The signals that Docker has sent to running containers. Times are monotonic."""

    def __init__(self) -> None:
        self._sent_at: dict[str, dict[int, float]] = {}

    def on_event(self, event: Event, now: float) -> None:
        if isinstance(event, ContainerEvent) and event.action == "kill":
            self._sent_at.setdefault(event.container_id, {})[event.signal] = now
        elif event.action in ("start", "die", "destroy"):
            self._sent_at.pop(event.container_id, None)

    def is_exit_after_signal(self, event: Event) -> bool:
        """Whether this event ends a container that got a signal. Call it before `on_event`."""
        if not isinstance(event, ContainerEvent) or event.action != "die":
            return False
        return event.container_id in self._sent_at or event.exit_status == _KILLED

    def has_signal_since(self, container_id: str, since: float) -> bool:
        """Whether the container got any signal after that time."""
        return any(sent_at > since for sent_at in self._sent_at.get(container_id, {}).values())

    def time_left(self, container: RunningContainer, now: float) -> float:
        """Return for how many more seconds the container counts as stopping; 0 if it is not stopping."""
        sent_at = self._sent_at.get(container.id, {}).get(_parse_signal(container.stop_signal))
        if sent_at is None:
            return 0.0
        timeout_s = container.stop_timeout_s
        if timeout_s is None or timeout_s < 0:
            timeout_s = _DEFAULT_TIMEOUT_S
        return max(0.0, sent_at + timeout_s + _MARGIN_S - now)


def _parse_signal(text: str) -> int:
    """Return the number of a signal such as `3`, `quit` or `SIGRTMIN+3`. Like Docker, default to SIGTERM."""
    name = text.upper().removeprefix("SIG")
    if name.isdecimal():
        return int(name)
    if match := re.fullmatch(r"(RTMIN|RTMAX)([+-]\d+)?", name):
        return _REALTIME[match[1]] + int(match[2] or 0)
    return signal.Signals.__members__.get(f"SIG{name}", signal.SIGTERM)
