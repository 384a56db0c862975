"""Says why a command is still waiting for an address. The request itself has no time limit."""

from __future__ import annotations

import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import Final, NamedTuple

from weave_cli.base.errors import RouterError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.net.addresses import Cidr
from weave_cli.router_api.allocation_pause import is_allocation_paused
from weave_cli.router_api.endpoints import get_allocator_status
from weave_cli.router_api.exhaustion import (
    describe_exhaustion,
    describe_unreachable_owners,
    list_unreachable_owners,
)
from weave_cli.router_api.responses import AllocatorState
from weave_cli.router_api.sync import RouterClient

#: Getting addresses from another host takes less than this.
_CHECK_INTERVAL_S: Final = 5.0
_STATUS_TIMEOUT_S: Final = 1.0
_WAITING: Final = "waiting for an address"


class _Cause(NamedTuple):
    text: str
    needs_operator: bool


@contextmanager
def explaining_wait(settings: Settings, subnet: Cidr | None, reporter: Reporter) -> Iterator[None]:
    """Report the cause of a delay while the context allocates an address. None is the default subnet."""
    api = RouterClient(settings.http_address, timeout_s=_STATUS_TIMEOUT_S)
    has_ended = threading.Event()

    def watch() -> None:
        reported: set[_Cause] = set()
        while not has_ended.wait(_CHECK_INTERVAL_S):
            cause = _find_cause(api, subnet)
            if cause is None or has_ended.is_set():
                continue
            if not cause.needs_operator:
                reporter.progress(f"{_WAITING}: {cause.text}")
            elif cause not in reported:
                reported.add(cause)
                reporter.notice(f"Still {_WAITING}{f' in {subnet}' if subnet else ''}: {cause.text}.")
                reporter.progress(_WAITING)

    reporter.progress(_WAITING)
    watcher = threading.Thread(target=watch, daemon=True)
    watcher.start()
    try:
        yield
    finally:
        has_ended.set()
        watcher.join()


def _find_cause(api: RouterClient, subnet: Cidr | None) -> _Cause | None:
    if is_allocation_paused():  # the router then reports exhaustion too
        return _Cause("another weave command is registering the addresses in use", needs_operator=False)
    with suppress(RouterError):  # the request itself reports a router that fails
        if hosts := api.send(list_unreachable_owners(subnet)):
            return _Cause(describe_unreachable_owners(hosts), needs_operator=True)
        status = api.send(get_allocator_status())
        if status and status.state is AllocatorState.EXHAUSTED:
            return _Cause(describe_exhaustion(), needs_operator=True)
        if status and status.state is AllocatorState.UNAVAILABLE:
            return _Cause(status.description, needs_operator=False)
    return None
