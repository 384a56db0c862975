"""The network names that Docker keeps for itself. No I/O."""

from __future__ import annotations

from typing import Final

from weave_cli.base.constants import DOCKER_GATEWAY_BRIDGE
from weave_cli.base.errors import UsageError
from weave_cli.base.settings import is_older

_RESERVED: Final = ("default", "bridge", "host", "none", DOCKER_GATEWAY_BRIDGE)
_NEWLY_RESERVED: Final = "container"
_RESERVED_SINCE: Final = "29.8"


def check_not_reserved(name: str) -> None:
    """Raise UsageError if Docker would refuse to create the network, or give `--net=NAME` another meaning."""
    if name in _RESERVED or name.startswith("container:"):
        raise UsageError(f"Docker reserves the network name {name}", hint="Choose another name.")


def check_new_name(name: str) -> None:
    """Like `check_not_reserved`, for a network that does not exist yet. Any host may get a newer Docker."""
    check_not_reserved(name)
    if name == _NEWLY_RESERVED:
        raise UsageError(
            f"Docker reserves the network name {name} from version {_RESERVED_SINCE}",
            hint="Choose another name.",
        )


def is_refused_by(version: str, name: str) -> bool:
    """Whether this engine cannot create a network that older ones can. It keeps an existing one."""
    return name == _NEWLY_RESERVED and not is_older(version, _RESERVED_SINCE)
