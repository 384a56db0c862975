"""Tracks the problems that only the plugin can see, because they need Docker."""

from __future__ import annotations

import asyncio
import logging
from collections.abc import Callable, Collection
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.base.errors import DockerError, HostError
from weave_cli.daemon.tasks import time_to_tick
from weave_cli.engine.async_client import AsyncDockerClient
from weave_cli.host.changes import open_firewall_events, receive_pending
from weave_cli.host.firewall.iptables import has_legacy_tables
from weave_cli.host.system.sysctls import find_disabled_forwarding
from weave_cli.local.gateway_egress import list_egress_faults
from weave_cli.router_api.report.plugin_problems import PluginProblems

log = logging.getLogger(__name__)

_INTERVAL_S: Final = 20.0
#: For changes that cause no event, such as a new IPv6 route.
_FULL_INTERVAL_S: Final = 600.0
#: A fault counts if it lasts this long. Docker restores its rules after firewalld has reloaded.
_SETTLE_S: Final = 3.0
_PORTS: Final = Path("/sys/class/net", DOCKER_GATEWAY_BRIDGE, "brif")


class ProblemTracker:
    def __init__(self, docker: AsyncDockerClient, report: Callable[[PluginProblems], None]) -> None:
        """report: receives all current problems whenever they may have changed."""
        self._docker = docker
        self._report = report
        self._faults: list[str] = []
        self._waiting: list[str] = []
        self._awaits_docker = True
        self._publish()

    def set_waiting(self, names: Collection[str]) -> None:
        """Record the containers that the plugin has yet to start."""
        self._waiting = sorted(names)
        self._awaits_docker = False
        self._publish()

    async def run(self) -> None:
        """Check that containers can reach the outside, whenever that may have changed. Runs forever."""
        with ExitStack() as stack:
            events = None
            with suppress(OSError):  # the kernel has no nftables
                events = stack.enter_context(open_firewall_events())
            checked: object = None
            while True:
                has_new_rules = events is None or receive_pending(events) or has_legacy_tables()
                state = (*_read_kernel_state(), read_steady() // _FULL_INTERVAL_S)
                if has_new_rules or state != checked or self._faults:
                    checked = state if await self._check_egress() else None
                await asyncio.sleep(time_to_tick(_INTERVAL_S))

    async def _check_egress(self) -> bool:
        """Returns whether the check was possible."""
        try:
            faults = await self._read_faults()
            if faults.difference(self._faults):
                await asyncio.sleep(_SETTLE_S)
                faults &= await self._read_faults()
        except (DockerError, HostError) as error:
            log.debug("cannot check whether containers reach the outside: %s", error)
            return False
        self._faults = sorted(faults)
        self._publish()
        return True

    async def _read_faults(self) -> set[str]:
        if not _has_ports():
            return set()
        return await self._docker.call(lambda client: set[str](list_egress_faults(client)))

    def _publish(self) -> None:
        problems = PluginProblems()
        if self._faults:
            problems["EgressFaults"] = self._faults
        if self._waiting:
            problems["WaitingContainers"] = self._waiting
        if self._awaits_docker:
            problems["AwaitsDocker"] = True
        self._report(problems)


def _read_kernel_state() -> tuple[object, ...]:
    return _has_ports(), *(
        find_disabled_forwarding(DOCKER_GATEWAY_BRIDGE, ipv6=ipv6) for ipv6 in (False, True)
    )


def _has_ports() -> bool:
    return any(_PORTS.glob("*"))
