"""Entry point of `weave` and `python -m weave_cli`."""

from __future__ import annotations

import gc
import sys
from typing import Final

_INTERRUPTED: Final = 130
#: Most commands exit before allocating this many objects, and most of those belong to modules anyway.
_GC_THRESHOLD: Final = 200_000


def main() -> None:
    """Run a command or a shell completion request, and exit with its status."""
    gc.set_threshold(_GC_THRESHOLD)
    try:
        from weave_cli.base.settings import is_completing
        from weave_cli.cli.root import run, weave
    except (KeyboardInterrupt, RuntimeError) as error:
        # Python 3.11 wraps an interrupt that arrives while it creates a class.
        if not isinstance(error.__cause__ or error, KeyboardInterrupt):
            raise
        sys.stderr.write("interrupted\n")
        sys.exit(_INTERRUPTED)
    if is_completing():
        from weave_cli.cli.completion import complete

        complete(weave)
    try:
        sys.exit(run(sys.argv[1:]))
    except KeyboardInterrupt:
        # `timeout` sends its signal twice, and the second can arrive while `run` reports the first.
        sys.stderr.write("interrupted\n")
        sys.exit(_INTERRUPTED)
    finally:
        # The command has finished, so a later interrupt must not be reported as a failure.
        from weave_cli.base.interrupts import ignore_signals

        ignore_signals()
        gc.freeze()  # skips the garbage collection of all modules at exit


if __name__ == "__main__":
    main()
