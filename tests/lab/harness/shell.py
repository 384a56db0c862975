"""Runs shell commands with a timeout and captures their output."""

from __future__ import annotations

import contextlib
import os
import select
import signal
import subprocess
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    """The outcome of a shell command."""

    host: str
    command: str
    stdout: str
    stderr: str
    status: int

    def __str__(self) -> str:
        printed = "\n".join(text.rstrip() for text in (self.stdout, self.stderr) if text)
        return f"{self.host}$ {self.command}\n[status {self.status}]\n{printed}".rstrip()


class CommandError(Exception):
    """A command failed or timed out."""


def run_shell(
    entry: Sequence[str], host: str, command: str, *, env: Mapping[str, str], timeout: float, stdin: str = ""
) -> Result:
    """Run the command with bash in its own process group. `entry` is the prefix that enters the host.

    Output goes to files, so that background processes do not delay the result.
    Raises CommandError after `timeout` seconds, with what was printed until then; the group is killed.
    """
    with (
        tempfile.TemporaryFile() as input_file,
        tempfile.TemporaryFile() as out,
        tempfile.TemporaryFile() as err,
    ):
        input_file.write(stdin.encode())
        input_file.seek(0)
        process = subprocess.Popen(
            [*entry, "bash", "-c", command],
            stdin=input_file,
            stdout=out,
            stderr=err,
            env=dict(env),
            cwd="/",
            start_new_session=True,
        )
        timed_out = True
        try:
            timed_out = not _exits_within(process, timeout)
        finally:
            if timed_out:
                with contextlib.suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)
            status = process.wait()
        texts = []
        for file in (out, err):
            file.seek(0)
            texts.append(file.read().decode(errors="replace"))
    result = Result(host=host, command=command, stdout=texts[0], stderr=texts[1], status=status)
    if timed_out:
        raise CommandError(f"not done after {timeout:g} s: {result}")
    return result


def _exits_within(process: subprocess.Popen[bytes], timeout: float) -> bool:
    """`Popen.wait` with a timeout polls, and notices the exit up to 50 ms late."""
    descriptor = os.pidfd_open(process.pid)
    try:
        poller = select.poll()
        poller.register(descriptor, select.POLLIN)
        return bool(poller.poll(timeout * 1000))
    finally:
        os.close(descriptor)
