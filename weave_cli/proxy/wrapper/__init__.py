"""The entrypoint wrapper (wrapper.c), which delays a container's program until the container is attached."""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.errors import HostError
from weave_cli.base.names import WAIT_DIRECTORY, WAIT_PROGRAM

#: By the kernel's name of the machine.
WRAPPERS: Final = {name: Path(__file__).with_name(f"wrapper.{name}") for name in ("x86_64", "aarch64")}


def install_wrapper(directory: Path = Path(WAIT_DIRECTORY)) -> None:
    """Copy it to the volume that containers mount, atomically: some may be starting. Raises HostError."""
    machine = os.uname().machine
    if machine not in WRAPPERS:
        raise HostError(
            f"the proxy has no entrypoint wrapper for {machine} processors",
            hint=f"There is one for {' and '.join(WRAPPERS)}; use 'weave run' or the network plugin here.",
        )
    unfinished = directory / f".{WAIT_PROGRAM}"
    try:
        unfinished.write_bytes(WRAPPERS[machine].read_bytes())
        unfinished.chmod(0o755)
        directory.chmod(0o755)
        unfinished.replace(directory / WAIT_PROGRAM)
    except OSError as error:
        with suppress(OSError):
            unfinished.unlink()
        raise HostError(
            f"cannot write the entrypoint wrapper to {directory}: {error.strerror}",
            hint="It is a volume of the proxy's container: launch the proxy again.",
        ) from error
