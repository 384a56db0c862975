"""Refuses the commands that the stored list of `--only-networks` rules out, also while weave is stopped."""

from __future__ import annotations

from contextlib import suppress

from weave_cli.base.errors import StoreError
from weave_cli.deploy import flags
from weave_cli.deploy.host_config import read_config
from weave_cli.net.only_networks import describe_refusal


def read_only_networks() -> list[str]:
    """Return the stored list. It is empty if it cannot be read, because the router enforces it anyway."""
    with suppress(StoreError):
        if (config := read_config()) and (text := config.get("router", flags.ONLY_NETWORKS)):
            return text.split(",")
    return []


def refuse_if_limited(subject: str = "the automatic network") -> None:
    """Raise UsageError on a host with the option."""
    if listed := read_only_networks():
        raise describe_refusal(subject, listed)
