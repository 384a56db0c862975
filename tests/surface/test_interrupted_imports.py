"""An interrupt during an import is reported like any other, although Python 3.11 may wrap it."""

from __future__ import annotations

import subprocess
import sys

import pytest

_PROGRAM = """
import sys

class Interrupt:
    def __set_name__(self, owner, name):
        raise KeyboardInterrupt

class Finder:
    def find_spec(self, name, path, target=None):
        if name.startswith({module!r}):
            class Victim:
                field = Interrupt()

sys.meta_path.insert(0, Finder())
from weave_cli.__main__ import main
main()
"""


@pytest.mark.parametrize("module", ["weave_cli.cli.root", "weave_cli.cli.commands."])
def test_interrupt_while_a_class_is_created(module: str) -> None:
    command = [sys.executable, "-c", _PROGRAM.format(module=module), "ps", "--help"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (done.returncode, done.stderr.strip()) == (130, "interrupted")
