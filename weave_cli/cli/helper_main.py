"""Entry point of the helper container: runs one weave command on the Docker host for a remote user.

    python -m weave_cli.cli.helper_main < request

Stdin carries the request, then the numbers of signals to deliver: see deploy/helper/helper_request.py.
"""

from __future__ import annotations

import io
import os
import signal
import sys
import threading
from typing import Final

from weave_cli.base.error_codes import ExitStatus
from weave_cli.base.errors import UsageError
from weave_cli.base.settings import adopt_environment
from weave_cli.cli.output.console import print_error, print_stderr
from weave_cli.cli.root import run
from weave_cli.deploy.helper.helper_request import read_request

_STDIN: Final = 0

#: The helper shares the host's process IDs, so the host's files are below the root of PID 1.
_HOST_ROOT: Final = "/proc/1/root"


def main() -> int:
    """Run the requested command and return its exit status."""
    try:
        request = read_request(lambda size: os.read(_STDIN, size))
    except UsageError as error:
        print_error(error)
        return error.exit_status
    adopt_environment(request.environment, root=_HOST_ROOT)
    attach_terminals(request.terminals, request.input)
    try:
        threading.Thread(target=_deliver_signals, name="signals", daemon=True).start()
        return run(["--local", *request.arguments])
    except KeyboardInterrupt:  # before the command began
        print_stderr("interrupted")
        return ExitStatus.INTERRUPTED


def attach_terminals(names: frozenset[str], stdin: bytes) -> None:
    """Treat the named streams as terminals, and replace the standard input with `stdin`."""
    sys.stdin = io.TextIOWrapper(io.BytesIO(stdin))
    for name in ("stdout", "stderr"):
        stream = getattr(sys, name)
        stream.flush()
        wrapper_class = _Terminal if name in names else io.TextIOWrapper
        setattr(
            sys,
            name,
            wrapper_class(
                stream.detach(),
                encoding="utf-8",
                errors="surrogateescape" if name == "stdout" else "backslashreplace",
                # as Python does: stderr and terminals are line buffered
                line_buffering=name in names or name == "stderr",
            ),
        )


class _Terminal(io.TextIOWrapper):
    """A pipe whose other end is the user's terminal."""

    def isatty(self) -> bool:
        return True


def _deliver_signals() -> None:
    """Raise the forwarded signals. End of input means that the user disconnected, and raises SIGHUP."""
    while number := os.read(_STDIN, 1):
        os.kill(os.getpid(), number[0])
    os.kill(os.getpid(), signal.SIGHUP)


if __name__ == "__main__":
    sys.exit(main())
