"""The entrypoint wrapper (wrapper.c), which delays a container's program until the container is attached.

Docker has no hook for that, and the image may hold nothing but one static program. Pausing the container
would come too late. An OCI hook or runtime would need a change to Docker's configuration. With a network
namespace that is created in advance, the published ports and host name would be those of another container.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.constants import WAIT_DIRECTORY, WAIT_PROGRAM
from weave_cli.base.errors import HostError

#: The binaries, by `uname -m`.
WRAPPERS: Final = {name: Path(__file__).with_name(f"wrapper.{name}") for name in ("x86_64", "aarch64")}


def install_wrapper(directory: Path = Path(WAIT_DIRECTORY)) -> None:
    """Copy the wrapper to its volume, atomically because containers may be starting. Raises HostError."""
    machine = os.uname().machine
    if machine not in WRAPPERS:
        raise HostError(
            f"the proxy has no entrypoint wrapper for {machine} processors",
            hint=f"There is one for {' and '.join(WRAPPERS)}; use 'weave run' or the network plugin here.",
        )
    temporary = directory / f".{WAIT_PROGRAM}"
    try:
        temporary.write_bytes(WRAPPERS[machine].read_bytes())
        temporary.chmod(0o755)
        directory.chmod(0o755)
        temporary.replace(directory / WAIT_PROGRAM)
    except OSError as error:
        with suppress(OSError):
            temporary.unlink()
        raise HostError(
            f"cannot write the entrypoint wrapper to {directory}: {error.strerror}",
            hint="This directory is a volume of the proxy. Run 'weave relaunch --recreate proxy'.",
        ) from error
