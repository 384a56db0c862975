"""Runs the `weave` commands of lab tests in forks of one process, since imports take most of their CPU time.

`shell.sh` decides which commands qualify, `client.py` hands them over, and `__main__.py` runs them.
"""

from __future__ import annotations

import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


@contextmanager
def serving(path: Path, python: str = sys.executable) -> Iterator[dict[str, str]]:
    """Run the server at a path that hosts can see, and yield the variables that make their shells use it.

    python: the interpreter of the environment whose `weave` it runs.
    """
    here = Path(__file__).parent
    with socket.socket(socket.AF_UNIX) as listener:
        listener.bind(str(path))
        listener.listen()
        command = [python, str(here / "__main__.py"), str(listener.fileno())]
        # It exits when its standard input is closed.
        server = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            pass_fds=[listener.fileno()],
            env={"HOME": "/root", "LANG": "C.UTF-8"},
            start_new_session=True,
        )
    with server:
        yield {"BASH_ENV": str(here / "shell.sh"), "FORK_SERVER": str(path), "FORK_PYTHON": sys.executable}
