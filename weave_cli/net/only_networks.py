"""The list of `--only-networks`: the shared networks to which a host is limited. No I/O.

An empty list means that the host has no such limit.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.names import MESH_NETWORK

#: The name of a shared network.
NETWORK_NAME: Final = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}", re.ASCII)


def parse_only_networks(text: str) -> tuple[str, ...]:
    """Parse names that commas separate. Raises UsageError, also for the empty text of an unset variable."""
    names = sorted({name.strip() for name in text.split(",")})
    for name in names:
        if not NETWORK_NAME.fullmatch(name):
            raise UsageError(
                f"invalid network name {name!r:.80}",
                hint="Name networks of 'weave network create', as in edge,backup."
                " To accept all networks: weave relaunch --unset only-networks",
            )
    if MESH_NETWORK in names:
        raise UsageError(
            f"the automatic network {MESH_NETWORK} cannot be listed",
            hint="Name networks of 'weave network create'.",
        )
    return tuple(names)


def describe_refusal(subject: str, listed: Sequence[str]) -> UsageError:
    """Return the error for what the list rules out. subject: such as "the automatic network"."""
    return UsageError(
        f"{subject} is not available on a host with --only-networks {','.join(listed)}",
        hint="Use a listed network, or change the list with 'weave relaunch --only-networks'."
        " To accept all networks: weave relaunch --unset only-networks",
    )
