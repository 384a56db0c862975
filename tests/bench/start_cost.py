"""Print the CPU time that dockerd and our daemons spend on containers that come and go. Run on the host.

    python -m tests.bench.start_cost COUNT NETWORK ...

Each line is a JSON object for one `docker run -d` and `rm -f`, with the milliseconds of each program. The
networks take turns. For the network `idle`, nothing happens for as long as the pauses of a start take.
"""

from __future__ import annotations

import json
import os
import subprocess
import sys
import time
from pathlib import Path
from typing import Final

from tests.bench.measure import process_cpu_s

#: The daemons follow an event up to 3 s later.
_SETTLE_S: Final = 3.5
ROUND_S: Final = 2 * _SETTLE_S
IDLE: Final = "idle"
#: Patterns for the command lines. The router's includes the forwarder.
PROGRAMS: Final = {
    "dockerd": "^[^ ]*dockerd",
    "router": "m weave_cli[.]router",
    "plugin": "m weave_cli[.]plugin",
    "proxy": "m weave_cli[.]proxy",
}


def main(count: int, networks: list[str]) -> None:
    pids = {program: _find_pids(pattern) for program, pattern in PROGRAMS.items()}
    for network in networks * count:
        before = {program: _read_cpu_ms(pids[program]) for program in PROGRAMS}
        for command in (
            f"docker run -d --init --name bench --net={network} busybox sleep 1d",
            "docker rm -f bench",
        ):
            if network != IDLE:
                subprocess.run(command.split(), check=True, stdout=subprocess.DEVNULL)
            time.sleep(_SETTLE_S)
        used = {program: _read_cpu_ms(pids[program]) - before[program] for program in PROGRAMS}
        print(json.dumps({"network": network, **used}))


def _read_cpu_ms(pids: list[str]) -> float:
    """Includes the programs that they have run, such as iptables."""
    total_s = 0.0
    for pid in pids:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
        children_ticks = int(fields[13]) + int(fields[14])
        total_s += process_cpu_s(int(pid)) + children_ticks / os.sysconf("SC_CLK_TCK")
    return total_s * 1000


def _find_pids(pattern: str) -> list[str]:
    """The result is empty for the proxy on a host that has none."""
    return subprocess.run(["pgrep", "-f", pattern], stdout=subprocess.PIPE, text=True).stdout.split()


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2:])
