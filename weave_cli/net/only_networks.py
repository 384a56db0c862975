"""The list of `--only-networks`: the shared networks to which a host is limited. No I/O.

An empty list means that the host has no such limit.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from enum import StrEnum
from typing import Final

from weave_cli.base.constants import MESH_NETWORK
from weave_cli.base.errors import UsageError

#: The name of a shared network.
NETWORK_NAME: Final = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}", re.ASCII)

_LIFT: Final = "To accept all networks: weave relaunch --unset only-networks"


class Use(StrEnum):
    """What a host with a list refuses. Each value is the subject of the error."""

    AUTOMATIC_NETWORK = "the automatic network"
    OTHER_NETWORK = "this network"
    EXPOSURE = "'weave expose'"
    CONNECTIVITY_TEST = "the connectivity test"


#: What works on such a host instead.
_ALTERNATIVES: Final = {
    Use.AUTOMATIC_NETWORK: "Use a listed network, as in 'docker run --net={network}'"
    " or 'docker network connect {network} CONTAINER'.",
    Use.OTHER_NETWORK: "Use a listed network. To add one from 'weave network create',"
    " give the whole list to 'weave relaunch --only-networks'.",
    Use.EXPOSURE: "To reach a container from this host, run 'weave forward --network {network} NAME:PORT',"
    " or publish its port with 'docker run -p'.",
    Use.CONNECTIVITY_TEST: "It needs the automatic network. 'weave doctor' checks this host's connections.",
}


def parse_only_networks(text: str) -> tuple[str, ...]:
    """Parse names that commas separate. Raises UsageError, also for the empty text of an unset variable."""
    names = sorted({name.strip() for name in text.split(",")})
    for name in names:
        if not NETWORK_NAME.fullmatch(name):
            raise UsageError(
                f"invalid network name {name!r:.80}",
                hint=f"Name networks of 'weave network create', as in edge,backup. {_LIFT}",
            )
    if MESH_NETWORK in names:
        raise UsageError(
            f"the automatic network {MESH_NETWORK} cannot be listed",
            hint="Name networks of 'weave network create'.",
        )
    return tuple(names)


def format_option(listed: Sequence[str]) -> str:
    return f"--only-networks {','.join(listed)}"


def describe_refusal(use: Use, listed: Sequence[str]) -> UsageError:
    """Return the error for what the list rules out."""
    alternative = _ALTERNATIVES[use].format(network=listed[0])
    return UsageError(
        f"{use} is not available on a host with {format_option(listed)}", hint=f"{alternative}\n{_LIFT}"
    )


def describe_unlisted(name: str, listed: Sequence[str]) -> UsageError:
    """Return the error for a shared network that the list leaves out."""
    return UsageError(
        f"this host's --only-networks does not list network {name}",
        hint=f"To add it, run 'weave relaunch {format_option([*listed, name])}'.",
    )
