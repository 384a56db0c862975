"""Finds out which kind of weave bridge this host has."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from weave_cli.base.constants import BRIDGE
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError

_DEVICES: Final = Path("/sys/class/net")
_GO_DATAPATH: Final = "datapath"


def find_bridge_type(*, devices: Path = _DEVICES) -> str | None:
    """Return `bridge`, or `fastdp` or `bridged_fastdp` if left by Weave Net; None without a bridge.

    Raises HostError if the devices are inconsistent.
    """
    is_bridge = (devices / BRIDGE / "bridge").is_dir()
    if (devices / _GO_DATAPATH).exists():
        if not is_bridge or (devices / _GO_DATAPATH / "bridge").is_dir():
            raise HostError(
                "Inconsistent bridge state detected. Please do 'weave reset' and try again.",
                hint="Use the weave version that created the device 'datapath'.",
                code=Code.BRIDGE_FOREIGN,
            )
        return "bridged_fastdp"
    if not (devices / BRIDGE).exists():
        return None
    return "bridge" if is_bridge else "fastdp"
