"""Print the CPU time that a shell command causes in all processes of a lab host, in ms. Run on the host.

    python -m tests.bench.host_cpu SECONDS COMMAND

The daemons get SECONDS more to follow the command's events.
"""

from __future__ import annotations

import os
import subprocess
import sys
import time
from contextlib import suppress
from pathlib import Path


def _read_ms() -> float:
    """A process that has ended counts towards its parent."""
    ticks = 0
    for path in Path("/proc").glob("[0-9]*/stat"):
        with suppress(OSError):
            ticks += sum(map(int, path.read_text().rpartition(")")[2].split()[11:15]))
    return 1000 * ticks / os.sysconf("SC_CLK_TCK")


if __name__ == "__main__":
    before = _read_ms()
    subprocess.run(sys.argv[2], shell=True, check=True, stdout=subprocess.DEVNULL)
    time.sleep(float(sys.argv[1]))
    sys.stdout.write(f"{_read_ms() - before}\n")
