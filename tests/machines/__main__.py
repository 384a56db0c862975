"""Boot one machine and open a shell on it, or run SCRIPT."""

from __future__ import annotations

import argparse
import readline  # noqa: F401  gives `input` a history
import shlex
import signal
import sys
from pathlib import Path
from types import FrameType

from tests.lab.harness import engines
from tests.lab.harness.hosts import Lab
from tests.machines.machine import Machine
from tests.machines.matrix import ARM, ROWS, SELINUX, TYPICAL, Row
from tests.machines.user_mode import make_machine


def main(arguments: list[str]) -> int:
    """Run the machine until the shell or script ends, and return its exit status."""
    rows = {str(row): row for row in (*ROWS, ARM, SELINUX, TYPICAL)}
    parser = argparse.ArgumentParser(prog="python -m tests.machines", description=__doc__)
    parser.add_argument("row", choices=rows, help="one of %(choices)s", metavar="ROW")
    parser.add_argument("script", nargs="?", type=Path, help="a bash script; default: an interactive shell")
    parser.add_argument("--peer", action="store_true", help="also start a lab host, $HOST2")
    options = parser.parse_args(arguments)
    signal.signal(signal.SIGTERM, _terminated)
    with Lab(engines.prepare(engines.INSTALLED)) as lab:
        if options.peer:
            peer = lab.host(2)
            sys.stderr.write(f"to enter {peer.name}, run: {shlex.join(peer.entry())}\n")
        return _use(rows[options.row], lab, options.script)


def _use(row: Row, lab: Lab, script: Path | None) -> int:
    sys.stderr.write(f"booting {row}\n")
    with make_machine(row, lab) as machine:
        if script is not None:
            result = machine.sh(script.read_text(), timeout=24 * 3600)
            sys.stdout.write(result.stdout)
            sys.stderr.write(result.stderr)
            return result.status
        return _run_shell(machine)


def _run_shell(machine: Machine) -> int:
    """Run each input line as a command in a new shell."""
    while True:
        try:
            line = input(f"{machine.name}# ")
        except EOFError:
            return 0
        result = machine.sh(line, timeout=24 * 3600)
        sys.stdout.write(result.stdout + result.stderr)


def _terminated(number: int, frame: FrameType | None) -> None:
    raise KeyboardInterrupt


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
