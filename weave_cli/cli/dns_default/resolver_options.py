"""Keeps the host's `ndots` option from containers, through Docker's `dns-opts`. No I/O.

If a container has that option, Docker's embedded DNS does not forward names without a dot. Searching weave's
domain would also help, but would apply to containers outside weave's networks too.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from typing import Final

from weave_cli.base.json_values import Json
from weave_cli.cli.dns_default import daemon_json, files

KEY: Final = "dns-opts"
#: Docker ignores an empty list, and some versions treat ndots:0 like ndots:1. This is the default of glibc,
#: musl and Go.
_NEUTRAL_OPTION: Final = "attempts:2"


def has_ndots(options: Sequence[str]) -> bool:
    return any(option.startswith("ndots:") for option in options)


def read_options(text: str) -> list[str]:
    """Return the resolver options in the text of daemon.json."""
    options: list[Json] = Json(daemon_json.parse(text)).get(KEY).read_or(Json.elements, [])
    return [str(option.raw) for option in options]


def choose_options(text: str, flags: Sequence[str], host_options: Sequence[str]) -> list[str] | None:
    """Return the value to add to daemon.json; None if none is needed, or the user has set Docker's own."""
    if flags or read_options(text) or not has_ndots(host_options):
        return None
    return [option for option in host_options if not has_ndots([option])] or [_NEUTRAL_OPTION]


def set_options(text: str, options: list[str] | None) -> str:
    return text if options is None else daemon_json.set_value(text, KEY, json.dumps(options))


def remove_options(text: str, record: files.SavedChanges | None) -> str:
    """Remove the options that `enable` added, unless they have been edited since."""
    if record is None or record.options != read_options(text):
        return text
    return daemon_json.set_value(text, KEY, None)
