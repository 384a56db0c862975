"""Connects another bridge to the weave bridge, for `weave attach-bridge`."""

from __future__ import annotations

from typing import Final

from weave_cli.attach.bridge import firewall_facts
from weave_cli.base.constants import BRIDGE, BRIDGE_VETH_PEER_PREFIX, BRIDGE_VETH_PREFIX
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.lock import host_lock
from weave_cli.cli.commands.bridge_type import find_bridge_type
from weave_cli.cli.framework.session import root_session
from weave_cli.deploy.config.stored_limit import refuse_if_limited
from weave_cli.deploy.start_advice import read_start_advice
from weave_cli.host.devices.veth import join_bridges
from weave_cli.host.firewall.own_rules import ensure_rules_without_router, read_exposures
from weave_cli.router_api.sync import RouterClient

_MAX_DEVICE_NAME: Final = 15


def attach_bridge(*, bridge: str | None) -> None:
    with root_session() as (settings, progress):
        refuse_if_limited()
        other = settings.docker_bridge if bridge is None else bridge
        if other == BRIDGE:  # frames would circulate forever
            raise UsageError(f"cannot attach the bridge {BRIDGE} to itself", hint="Name another bridge.")
        if len(BRIDGE_VETH_PREFIX + other) > _MAX_DEVICE_NAME:
            raise UsageError(
                f"bridge name is too long: {other}",
                hint=f"The limit is {_MAX_DEVICE_NAME - len(BRIDGE_VETH_PREFIX)} characters.",
            )
        with host_lock(progress):
            if find_bridge_type() is None:
                raise HostError(
                    "Weave bridge not found. Please run 'weave launch' and try again",
                    hint=read_start_advice(),
                    code=Code.BRIDGE_MISSING,
                )
            join_bridges(f"{BRIDGE_VETH_PREFIX}{other}", f"{BRIDGE_VETH_PEER_PREFIX}{other}", other)
            # A running router adds the rules itself when it next checks the firewall.
            if not RouterClient(settings.http_address).is_ready():
                ensure_rules_without_router(firewall_facts(settings, read_exposures()))
