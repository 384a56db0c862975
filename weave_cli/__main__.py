"""The program `weave`, also as `python -m weave_cli`."""

from __future__ import annotations

import gc
import sys
from typing import Final

_INTERRUPTED: Final = 130
#: Most commands end before they have made so many objects, and most of those are modules, which stay.
_OBJECTS_BETWEEN_COLLECTIONS: Final = 200_000


def main() -> None:
    """Run a command, or answer a shell that completes one, and exit with its status."""
    gc.set_threshold(_OBJECTS_BETWEEN_COLLECTIONS)
    try:
        from weave_cli.base.settings import is_completing
        from weave_cli.cli.root import run
    except KeyboardInterrupt:
        sys.stderr.write("interrupted\n")
        sys.exit(_INTERRUPTED)
    if is_completing():
        from weave_cli.cli.completion import complete

        complete()
    try:
        sys.exit(run(sys.argv[1:]))
    finally:
        # The command is done: an interrupt from here on would be reported as if it were not.
        from weave_cli.base.interrupts import ignore_signals

        ignore_signals()
        gc.freeze()  # or Python would search all modules for garbage at exit


if __name__ == "__main__":
    main()
