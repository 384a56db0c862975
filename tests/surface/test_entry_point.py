import subprocess
import sys

_INTERRUPT_TWICE = """
from unittest.mock import Mock
from weave_cli.__main__ import main
from weave_cli.cli import root
root.weave.main = root.Output.fail = Mock(side_effect=KeyboardInterrupt)
main()
"""


def test_interrupt_while_another_is_reported_shows_no_traceback():
    command = [sys.executable, "-c", _INTERRUPT_TWICE, "status"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert (result.returncode, result.stderr) == (130, "interrupted\n")
