"""The network names that Docker keeps for itself. No I/O."""

from __future__ import annotations

from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.names import DOCKER_GATEWAY_BRIDGE

_RESERVED: Final = ("default", "bridge", "host", "none", DOCKER_GATEWAY_BRIDGE)


def check_not_reserved(name: str) -> None:
    """Raise UsageError if Docker would refuse to create the network, or give `--net=NAME` another meaning."""
    if name in _RESERVED or name.startswith("container:"):
        raise UsageError(f"Docker reserves the network name {name}", hint="Choose another name.")
