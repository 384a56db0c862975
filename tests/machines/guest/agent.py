"""The agent inside a machine: runs commands received on a serial port. Each message is a JSON line.

The port works even if the machine's network or firewall is broken. The first message after startup has the
boot ID. Only the standard library is available.
"""

import json
import os
import signal
import subprocess
import tempfile
import time
import tty
from pathlib import Path
from typing import Any


def main() -> None:
    """Serve until shutdown, on the port given by AGENT= on the kernel command line."""
    parameters = Path("/proc/cmdline").read_text().split()
    port = next(word.removeprefix("AGENT=") for word in parameters if word.startswith("AGENT="))
    with open(port, "r+b", buffering=0) as channel:
        if channel.isatty():
            tty.setraw(channel.fileno())
        boot = Path("/proc/sys/kernel/random/boot_id").read_text().strip()
        _send(channel, {"boot": boot})
        pending = b""
        while True:
            received = channel.read(65536)
            if not received:  # no client is connected
                time.sleep(0.1)
                continue
            *requests, pending = (pending + received).split(b"\n")
            for request in requests:
                _send(channel, run(**json.loads(request)))


def run(number: int, command: str, stdin: str, timeout: float, env: dict[str, str]) -> dict[str, Any]:
    """Run a command with bash in its own process group, which is killed after `timeout` seconds.

    Output goes to files, so that background processes do not delay the response.
    """
    with (
        tempfile.TemporaryFile() as input_file,
        tempfile.TemporaryFile() as out,
        tempfile.TemporaryFile() as err,
    ):
        input_file.write(stdin.encode())
        input_file.seek(0)
        process = subprocess.Popen(
            ["bash", "-c", command],
            stdin=input_file,
            stdout=out,
            stderr=err,
            env=env,
            cwd="/",
            start_new_session=True,
        )
        timed_out = False
        try:
            status = process.wait(timeout)
        except subprocess.TimeoutExpired:
            timed_out = True
            os.killpg(process.pid, signal.SIGKILL)
            status = process.wait()
        texts = []
        for file in (out, err):
            file.seek(0)
            texts.append(file.read().decode(errors="replace"))
    return {
        "number": number,
        "status": status,
        "stdout": texts[0],
        "stderr": texts[1],
        "timed_out": timed_out,
    }


def _send(port: Any, message: dict[str, Any]) -> None:
    rest = json.dumps(message).encode() + b"\n"
    while rest:
        rest = rest[port.write(rest) :]


if __name__ == "__main__":
    main()
