"""Reads the stored list of `--only-networks`, and refuses what it rules out, also while weave is stopped.

The list is in config.json. If that file is lost, the running daemons still enforce the list, but this module
refuses nothing until `weave relaunch` has written the file again.
"""

from __future__ import annotations

from contextlib import suppress

from weave_cli.base.errors import StoreError
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import HostConfig, read_config
from weave_cli.net.only_networks import Use, describe_refusal


def list_only_networks(config: HostConfig) -> list[str]:
    text = config.get("router", flags.ONLY_NETWORKS)
    return text.split(",") if text else []


def read_only_networks() -> list[str]:
    """Return the stored list. It is empty if it cannot be read, because the router enforces it anyway."""
    with suppress(StoreError):
        if config := read_config():
            return list_only_networks(config)
    return []


def refuse_if_limited(use: Use = Use.AUTOMATIC_NETWORK) -> None:
    """Raise UsageError on a host with the option."""
    if listed := read_only_networks():
        raise describe_refusal(use, listed)
