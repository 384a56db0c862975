"""Fault injection for tests: kills the plugin at a chosen moment of a chosen call.

A test writes `NetworkDriver.Join after` into the file named by WEAVE_PLUGIN_FAULTS. At the next such call the
plugin exits as if killed: `before` the call has any effect, or `after` it took effect but before Docker gets
the answer. The file is deleted first, so the restarted plugin survives. Keep the file in a directory that
only root can write to.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Final, Literal

from weave_cli.base.settings import plugin_fault_file

#: Exit status that a shell reports for SIGKILL.
_KILLED: Final = 137


def inject_fault(call: str, moment: Literal["before", "after"]) -> None:
    """Called at both moments of each call, named as in `NetworkDriver.Join`."""
    path = plugin_fault_file()
    if path is None:
        return
    with suppress(FileNotFoundError):
        if Path(path).read_text("ascii").split() == [call, moment]:
            os.unlink(path)
            # Not os.kill: the first process of a container cannot send itself SIGKILL.
            os._exit(_KILLED)
