"""Programs whose changes were refused, for the log and `weave doctor`.

Many of them, written for Weave Net, do not look at the answer: what they wanted is missing in silence.
"""

from __future__ import annotations

import asyncio
import logging
import time
from typing import Final

from aiohttp import web

from weave_cli.base.escaping import escape_line
from weave_cli.host.system.tcp_owner import find_tcp_owner
from weave_cli.router_api.report.refusals import RefusedProgram, explain_ways_out

log = logging.getLogger(__name__)

#: Any user of the host can make up names of programs.
_MAX: Final = 16
_LONGEST: Final = 120
#: Seconds after its last refusal in which a program is reported.
_REPORTED_S: Final = 24 * 3600.0


class Refusals:
    """By program and user. All listeners of a router share it."""

    def __init__(self) -> None:
        self._programs: dict[tuple[str, int | None], RefusedProgram] = {}
        self._last: dict[tuple[str, int | None], float] = {}

    def add(self, request: web.Request, *, root_socket: str | None) -> None:
        """Log the first refusal of each program, and count all."""
        program = escape_line(request.headers.get("User-Agent", "")[:_LONGEST])
        address, user = _find_client(request.transport)
        wanted = escape_line(f"{request.method} {request.path}"[:_LONGEST])
        known = self._programs.get((program, user))
        if known is not None or len(self._programs) < _MAX:
            self._last[program, user] = time.monotonic()
        if known is not None:
            known.update({"Request": wanted, "Address": address, "Count": known["Count"] + 1})
        elif len(self._programs) < _MAX:
            first: RefusedProgram = {
                "Program": program,
                "User": user,
                "Address": address,
                "Request": wanted,
                "Count": 1,
            }
            self._programs[program, user] = first
            log.warning(
                "refused %s from %s at %s; more refusals of this program are counted for 'weave doctor'. %s",
                wanted,
                program or "a program without a name",
                address,
                explain_ways_out(user, root_socket),
            )

    def list_programs(self) -> list[RefusedProgram]:
        since = time.monotonic() - _REPORTED_S
        return [program for key, program in self._programs.items() if self._last[key] > since]


def _find_client(transport: asyncio.BaseTransport | None) -> tuple[str, int | None]:
    """Its address, and its user if it is on this host."""
    client = None if transport is None else transport.get_extra_info("peername")
    if transport is None or not isinstance(client, tuple) or ":" in client[0]:
        return "", None
    return f"{client[0]}:{client[1]}", find_tcp_owner(client[:2], transport.get_extra_info("sockname")[:2])
