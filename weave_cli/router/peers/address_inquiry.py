"""Answers another host's inquiry whether addresses are in use here."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from typing import Any

from weave_cli.host.devices.bridge_addresses import list_bridge_addresses
from weave_cli.host.netlink.messages import explained
from weave_cli.router_api.report.duplicate_addresses import make_key


async def report_in_use(keys: Sequence[str]) -> dict[str, Any]:
    """Raises HostError."""
    with explained("list the addresses of containers"):
        entries = await asyncio.to_thread(list_bridge_addresses)
    in_use = {make_key(entry.bridge, entry.cidr.address) for entry in entries}
    return {"inUse": sorted(in_use.intersection(keys))}
