"""Cost of forming a full mesh of simulated routers, each of which starts with only the first as a peer.

    python -m tests.bench.bench_mesh_simulated [PEERS ...]

Complete router cores run in one process on a simulated network. Elapsed time is simulated; CPU time is real
and covers all routers. `bench_mesh` measures real routers.
"""

from __future__ import annotations

import argparse
import time
from typing import Final

from tests.bench.growth import Figures, render_growth
from tests.bench.measure import BenchError
from tests.fakes.network import Station
from tests.fakes.router_cores import RouterNetwork
from weave_cli.net.ipam_init import IpamInit

_SIZES: Final = (50, 100, 200)
_DEADLINE_S: Final = 60.0


class _UnguardedNetwork(RouterNetwork):
    """Counts messages without checking them, which would cost more than sending them."""

    def on_message(self, station: Station, tag: int, payload: bytes) -> None:
        pass


def measure(count: int) -> Figures:
    """Form one mesh of `count` routers."""
    network = _UnguardedNetwork(1, whole="10.32.0.0/12", make_setup=lambda _: IpamInit(peer_count=count))
    network.add(count)
    start_time, spent = network.now, time.process_time()
    for number in range(2, count + 1):
        network.connect(number, 1)

    def is_known_to_all() -> bool:
        return network.is_full_mesh() and all(
            sum(link.established for peer in station.node.peers() for link in peer.links)
            == count * (count - 1)
            for station in network.stations.values()
        )

    if not network.run_until(is_known_to_all, _DEADLINE_S):
        raise BenchError(f"no full mesh of {count} after {_DEADLINE_S:.0f} simulated seconds")
    cpu_s, links = time.process_time() - spent, count * (count - 1) / 2
    return {
        "full mesh, simulated s": network.now - start_time,
        "CPU of all, s": cpu_s,
        "CPU for each connection, ms": cpu_s * 1000 / links,
        "messages for each connection": network.messages / links,
        "kB for each connection": network.data / 1000 / links,
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("peers", type=int, nargs="*", default=_SIZES, help="sizes of the meshes")
    arguments = parser.parse_args()
    try:
        columns = {str(count): measure(count) for count in arguments.peers}
    except BenchError as error:
        raise SystemExit(f"not measured: {error}") from error
    print(render_growth("routers", columns))


if __name__ == "__main__":
    main()
