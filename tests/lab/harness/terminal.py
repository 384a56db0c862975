"""Runs a command on a pseudo-terminal, so that a test can type input and wait for output."""

from __future__ import annotations

import fcntl
import os
import pty
import re
import select
import signal
import struct
import subprocess
import termios
import time
from collections.abc import Mapping, Sequence
from typing import Final, Self

#: Terminal control sequences, which are stripped from the output.
_CONTROL: Final = re.compile(r"\x1b\[[0-9;?]*[A-Za-z]")


class Terminal:
    """Context manager that kills the command on exit."""

    def __init__(self, command: Sequence[str], environment: Mapping[str, str]) -> None:
        self._master, slave = pty.openpty()
        self._process = subprocess.Popen(
            command, stdin=slave, stdout=slave, stderr=slave, start_new_session=True, env=dict(environment)
        )
        os.close(slave)
        self.seen = ""

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        if self._process.poll() is None:
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()
        os.close(self._master)

    def type(self, line: str) -> None:
        """Type a line and press Enter."""
        self.press(f"{line}\n")

    def press(self, keys: str) -> None:
        """Press keys; Tab and Ctrl-U are characters too."""
        os.write(self._master, keys.encode())

    def resize(self, *, rows: int, columns: int) -> None:
        """Resize the window and send SIGWINCH."""
        fcntl.ioctl(self._master, termios.TIOCSWINSZ, struct.pack("4H", rows, columns, 0, 0))
        os.killpg(self._process.pid, signal.SIGWINCH)

    def wait_for(self, pattern: str, *, within_s: float = 60) -> str:
        """Wait for the regular expression and return the output since the last wait, including the match."""
        end = time.monotonic() + within_s
        while True:
            match = re.search(pattern, self.seen)
            if match:
                shown, self.seen = self.seen[: match.end()], self.seen[match.end() :]
                return shown
            if not self._read(end - time.monotonic()):
                raise AssertionError(f"the terminal never showed {pattern!r} but:\n{self.seen}")

    def wait_for_end(self, *, within_s: float = 60) -> int:
        """The exit status of the command."""
        end = time.monotonic() + within_s
        while self._read(end - time.monotonic()):
            pass
        return self._process.wait(timeout=max(0.1, end - time.monotonic()))

    def _read(self, remaining_s: float) -> bool:
        ready, _, _ = select.select([self._master], [], [], max(0, remaining_s))
        if not ready:
            return False
        try:
            data = os.read(self._master, 65536)
        except OSError:  # EIO: the other side is closed
            return False
        text = data.decode(errors="replace").replace("\r\n", "\n")
        self.seen += _CONTROL.sub("", text)
        return bool(data)
