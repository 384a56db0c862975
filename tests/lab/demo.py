"""`make demo`: runs the encrypted example of README.md on two Docker hosts on this machine."""

from __future__ import annotations

import argparse
import re
import signal
import sys
from pathlib import Path
from types import FrameType
from typing import Final

from tests.lab.harness import engines
from tests.lab.harness.engines import EngineUnavailableError
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.harness.shell import CommandError

#: The address that the guide tells its reader to replace.
_HOST1: Final = "192.168.1.10"
#: Stands for the token that `weave invite` has printed.
_TOKEN: Final = "weave1_..."


def main(arguments: list[str]) -> int:
    """Run the example. Returns 0 if the ping succeeded."""
    parser = argparse.ArgumentParser(prog="make demo", description=__doc__)
    parser.add_argument("--engine", default=engines.INSTALLED)
    chosen = parser.parse_args(arguments).engine
    signal.signal(signal.SIGTERM, _terminated)
    try:
        with Lab(engines.prepare(chosen)) as lab:
            show(*lab.hosts(2))
        echo("\nThe container on the other host responded by name. Both hosts have been removed.")
        return 0
    except (CommandError, EngineUnavailableError, AssertionError) as error:
        echo(f"\nThe demo failed: {error}")
    except KeyboardInterrupt:
        echo("\nInterrupted; everything has been removed.")
    return 1


def show(*hosts: LabHost) -> str:
    """Run each command of the example once and return the output. Raises CommandError."""
    echo(f"Two hosts with Docker {hosts[0].engine.version}; {hosts[0].name} is {hosts[0].ip}.\n")
    named = {host.name: host for host in hosts}
    output = ""
    for name, command in read_example("--encrypt", hosts[0].ip):
        output += run_and_echo(named[name], insert_token(command, output))
    return output


def insert_token(command: str, output: str) -> str:
    """Replace the README's placeholder with the token that an earlier command has printed."""
    token = re.search(r"weave1_\w+", output)
    return command.replace(_TOKEN, token[0]) if token else command


def example(address: str) -> list[tuple[str, str]]:
    """The example without encryption from the guide, for a host1 with this address."""
    return read_example(_HOST1 + "\n", address, path="docs/guides/joining.md")


def read_example(marker: str, address: str, *, path: str = "README.md") -> list[tuple[str, str]]:
    """Host name and command of each line, from the first code block of the page with this marker."""
    page = (Path(__file__).resolve().parents[2] / path).read_text()
    block = next((block for block in page.split("```")[1::2] if marker in block), "")
    commands = re.findall(r"^(host\d)\$ (.+)$", block.replace(_HOST1, address), re.MULTILINE)
    assert commands, f"{path} shows no example"
    return commands


def run_and_echo(host: LabHost, command: str) -> str:
    """Run a command that must succeed, print it with its output, and return its stdout."""
    echo(f"{host.name}$ {command}")
    result = host.sh(command, timeout=180)
    if result.status != 0:
        raise CommandError(str(result))
    echo(result.stderr + result.stdout, end="")
    return result.stdout


def echo(text: str, end: str = "\n") -> None:
    """Print and flush."""
    print(text, end=end, flush=True)


def _terminated(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
