"""Blocking calls for containers, by the pid of their first process. To be called in a thread."""

from __future__ import annotations

import logging
from contextlib import suppress
from typing import Any

from weave_cli.error_codes import NoticeCode
from weave_cli.host import guest
from weave_cli.host.guest import read_guest, was_let_go
from weave_cli.host.interfaces import find_interface_address
from weave_cli.operations.attach import AttachOptions, attach
from weave_cli.proxy.options import RewritingOptions
from weave_cli.proxy.rewriting.workload import Member, Workload, read_extra_hosts
from weave_cli.settings import Settings

log = logging.getLogger(__name__)


class _Logging:
    """A Reporter that logs."""

    def progress(self, text: str) -> None:
        log.debug("%s", text)

    def notice(self, text: str, code: NoticeCode = NoticeCode.NOTE) -> None:
        log.info("%s", text)


def is_let_go(pid: int) -> bool:
    """Whether its program was let go; False if the container has died."""
    try:
        return was_let_go(pid)
    except ProcessLookupError:
        return False


def list_addresses(pid: int) -> tuple[int, ...]:
    """Its weave addresses; none if it has died."""
    try:
        return tuple(cidr.address for cidr in read_guest(pid) or ())
    except ProcessLookupError:
        return ()


def let_go(pid: int) -> None:
    """Let its program start. No error if the container has died."""
    with suppress(ProcessLookupError):
        guest.let_go(pid)


def attach_now(
    client: Any, settings: Settings, options: RewritingOptions, found: Workload, member: Member
) -> None:
    """Attach it and let its program start; raises WeaveError as `operations.attach` does."""
    attach(
        client,
        settings,
        found.id,
        member.specs,
        AttachOptions(
            rewrites_hosts=options.rewrites_hosts and found.has_own_hosts_file,
            extra_hosts=read_extra_hosts(found.extra_hosts, find_interface_address(settings.docker_bridge)),
            wants_multicast_route=options.wants_multicast_route,
            wants_dns=options.wants_dns,
        ),
        _Logging(),
    )
