"""Data paths in separate processes, and a fake mesh that carries their control messages."""

from __future__ import annotations

import json
import queue
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Collection
from contextlib import suppress
from pathlib import Path
from typing import Any

from tests.kernel.harness.datapath_process import LINGER_S
from tests.kernel.harness.namespaces import Host, Underlay
from weave_cli.base.peer_names import PeerName
from weave_cli.router.datapath.host_upkeep import UPKEEP_INTERVAL_S
from weave_cli.router.mesh.routes import find_routes

#: Only the network capabilities of the router's container.
_LEAST_PRIVILEGE = ("setpriv", "--bounding-set=-all,+net_admin,+net_raw")
_STOP_S = 20


class DataPathProcess:
    """A data path process on a host. Its events are queued in order of arrival."""

    def __init__(
        self, host: Host, name: int, *, linger_s: float = LINGER_S, upkeep_s: float = UPKEEP_INTERVAL_S
    ) -> None:
        self.host = host
        self.name = name
        self._peers: dict[int, DataPathProcess] = {}
        self._skipped: list[dict[str, Any]] = []
        self.neighbours: dict[int, DataPathProcess] = {}
        self._events: queue.Queue[dict[str, Any]] = queue.Queue()
        program = [sys.executable, "-m", "tests.kernel.harness.datapath_process"]
        program += [f"{name:x}", str(linger_s), str(upkeep_s)]
        enter = ["ip", "netns", "exec", host.namespace]
        self._process = subprocess.Popen(
            [*enter, *_LEAST_PRIVILEGE, *program],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self._reader = threading.Thread(target=self._read)
        self._reader.start()

    def send(self, do: str, **fields: Any) -> None:
        """Send one command."""
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps({"do": do, **fields}) + "\n")
        self._process.stdin.flush()

    def wait_for(self, event: str, timeout_s: float = 40) -> dict[str, Any]:
        """The next event of this kind; others are skipped."""
        while True:
            result = self._events.get(timeout=timeout_s)
            if result["event"] == event:
                return result
            self._skipped.append(result)

    def attributes(self, conn: int) -> dict[str, Any]:
        self.send("attributes", conn=conn)
        return self.wait_for("attributes")

    def sleeve_pid(self) -> int | None:
        """The PID of the forwarder; None while there is none."""
        self.send("sleeve")
        pid = self.wait_for("sleeve")["pid"]
        return None if pid is None else int(pid)

    def vxlan_mode(self) -> dict[str, str]:
        """What the kernel carries, by the neighbour's address."""
        self.send("carriage")
        return dict(self.wait_for("carriage")["to"])

    def unexpected(self) -> list[dict[str, Any]]:
        """The failure events that were skipped so far."""
        self.attributes(0)
        return [event for event in self._skipped if event["event"] in ("failed", "error")]

    def expect_control_from(self, conn: int, second: DataPathProcess) -> None:
        """Forward the connection's control messages to `other`."""
        self._peers[conn] = second

    def stop(self) -> None:
        """Stop the process cleanly, if it is still running. If it hangs, kill it and fail."""
        assert self._process.stdin is not None and self._process.stdout is not None
        with suppress(BrokenPipeError):
            self._process.stdin.close()
        try:
            self._process.wait(_STOP_S)
        except subprocess.TimeoutExpired:
            self._print_stacks()
            raise
        finally:
            self._process.kill()
            self._process.wait()
            self._reader.join()
            self._process.stdout.close()

    def kill(self) -> None:
        """Kill the process, as in a crash."""
        self._process.kill()
        self.stop()

    def _print_stacks(self) -> None:
        """Print where each thread waits in the kernel, and have the process print its threads and tasks."""
        for thread in Path(f"/proc/{self._process.pid}/task").iterdir():
            with suppress(OSError):
                print(f"thread {thread.name}: {(thread / 'wchan').read_text()}", file=sys.stderr)  # noqa: T201
        self._process.send_signal(signal.SIGUSR1)
        with suppress(subprocess.TimeoutExpired):
            self._process.wait(5)

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            event = json.loads(line)
            if event["event"] == "control" and event["conn"] in self._peers:
                try:
                    fields = {key: event[key] for key in ("conn", "tag", "payload")}
                    self._peers[event["conn"]].send("control", **fields)
                except (BrokenPipeError, ValueError):
                    pass  # the other process has exited
            else:
                self._events.put(event)


def join(first: DataPathProcess, second: DataPathProcess, conn: int, **fields: Any) -> None:
    """Start connection `conn` at both ends, with `one` as the dialler, and update all routes."""
    first.expect_control_from(conn, second)
    second.expect_control_from(conn, first)
    for here, there in ((first, second), (second, first)):
        here.neighbours[there.name] = there
        here.send(
            "start",
            conn=conn,
            uid=conn * 1_000_003,
            peer=there.name,
            nickname=f"host{there.host.number}",
            ip=there.host.address,
            outbound=here is first,
            **fields,
        )
    send_routes(first)


def disconnect(first: DataPathProcess, second: DataPathProcess, conn: int) -> None:
    """End the connection at both ends, `one` first, and update all routes."""
    for here, there in ((first, second), (second, first)):
        here.send("end", conn=conn)
        del here.neighbours[there.name]
    for datapath in (first, second):
        send_routes(datapath)


def send_routes(start: DataPathProcess) -> None:
    """Send the current routes to every data path that is reachable from `start`, as the mesh does."""
    known = _reachable(start)

    def linked(name: PeerName) -> frozenset[PeerName]:
        return frozenset(map(PeerName, known[name].neighbours))

    for name, datapath in known.items():
        us = PeerName(name)
        broadcast = {}
        for source in map(PeerName, known):
            result, hops = find_routes(
                source, lambda name, among: among & linked(name), map(PeerName, known), stop=us
            )
            broadcast[f"{source:x}"] = sorted(linked(us) - hops.keys()) if result else []
        unicast = {f"{name:x}": hop for name, hop in unicast_table(datapath).items()}
        datapath.send("routes", unicast=unicast, broadcast=broadcast)


def unicast_table(datapath: DataPathProcess) -> dict[PeerName, PeerName]:
    """The next hops, including the peer's own name, as the mesh computes them."""
    known = _reachable(datapath)
    _, hops = find_routes(
        PeerName(datapath.name),
        lambda name, among: among.intersection(known[name].neighbours),
        map(PeerName, known),
    )
    return hops


def _reachable(start: DataPathProcess) -> dict[int, DataPathProcess]:
    known = {start.name: start}
    pending = [start]
    while pending:
        for name, datapath in pending.pop().neighbours.items():
            if name not in known:
                known[name] = datapath
                pending.append(datapath)
    return known


def wait_for_overlay(
    datapath: DataPathProcess, name: str, *, conn: int = 1, within_s: float = 40
) -> dict[str, Any]:
    """Wait until the connection uses this overlay, and return its attributes."""
    deadline = time.monotonic() + within_s
    while (attributes := datapath.attributes(conn)).get("name") != name:
        assert time.monotonic() < deadline, attributes
        time.sleep(0.1)
    return attributes


class Mesh:
    """Hosts numbered from 1 and connected as in `links`.

    `old` hosts offer only sleeve, like Go routers. On `blocked` hosts the VXLAN port is closed.
    """

    def __init__(
        self,
        underlay: Underlay,
        launch: Callable[[Host], DataPathProcess],
        links: Collection[tuple[int, int]],
        *,
        old: Collection[int] = (),
        blocked: Collection[int] = (),
    ) -> None:
        count = max(number for link in links for number in link)
        self.hosts = [underlay.host() for _ in range(count)]
        for number in blocked:
            self.hosts[number - 1].block_udp(6784)
        self.datapaths = [launch(host) for host in self.hosts]
        self._links = dict(enumerate(links, start=1))
        for conn, (one, other) in self._links.items():
            overlays = ["sleeve"] if {one, other} & set(old) else ["vxlan", "sleeve"]
            join(self.datapaths[one - 1], self.datapaths[other - 1], conn, overlays=overlays)
        for conn, pair in self._links.items():
            is_by_sleeve = set(pair) & {*old, *blocked}
            for number in pair:
                datapath = self.datapaths[number - 1]
                wait_for_overlay(datapath, "sleeve" if is_by_sleeve else "vxlan", conn=conn)
        for datapath in self.datapaths:
            self._wait_until_settled(datapath, {*old, *blocked})
        self.containers = [host.container() for host in self.hosts]

    def _wait_until_settled(self, datapath: DataPathProcess, without_vxlan: Collection[int]) -> None:
        """Wait until the VXLAN modes are final: relays get only unicast frames from the kernel."""
        hops = unicast_table(datapath)
        wanted = {}
        for other in datapath.neighbours.values():
            is_relay = any(hop == other.name for name, hop in hops.items() if name != hop)
            is_carried = not {datapath.host.number, other.host.number} & {*without_vxlan}
            wanted[other.host.address] = (
                ("unicast" if is_relay else "everything") if is_carried else "nothing"
            )
        deadline = time.monotonic() + 20
        while (modes := datapath.vxlan_mode()) != wanted:
            assert time.monotonic() < deadline, (modes, wanted)
            time.sleep(0.05)
