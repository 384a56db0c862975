"""Runs shell commands with a timeout and captures their output."""

from __future__ import annotations

import os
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
        timed_out = False
        try:
            status = process.wait(timeout)
        except subprocess.TimeoutExpired:
            timed_out, status = True, -signal.SIGKILL
            _kill_group(process)
        except BaseException:
            _kill_group(process)
            raise
        texts = []
        for file in (out, err):
            file.seek(0)
            texts.append(file.read().decode(errors="replace"))
    result = Result(host=host, command=command, stdout=texts[0], stderr=texts[1], status=status)
    if timed_out:
        raise CommandError(f"not done after {timeout:g} s: {result}")
    return result


def _kill_group(process: subprocess.Popen[bytes]) -> None:
    try:
        os.killpg(process.pid, signal.SIGKILL)
    except ProcessLookupError:
        pass
    process.wait()
