"""Real forwarders in namespaces, and a driver that acts as the router of each.

The driver runs in one thread. It carries control messages between the SleeveConnections as TCP would,
exchanges messages with the processes, and computes routes over the established links.
"""

from __future__ import annotations

import os
import select
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import pairwise

from tests.kernel.harness.namespaces import Host, Underlay, call_in
from weave_cli.base.peer_names import PeerName, format_peer_name
from weave_cli.host.devices.tap import open_tap
from weave_cli.router.datapath.forwarder.message_codec import decode_message, encode_message
from weave_cli.router.datapath.forwarder.messages import (
    MAX_MESSAGE_LEN,
    BroadcastWanted,
    PathMtuFound,
    SendFailed,
    SendSpecial,
    SetBroadcast,
    SetNeighbour,
    SetRoutes,
    SpecialReceived,
    ToProcess,
    ToRouter,
)
from weave_cli.router.datapath.overlay.interface import (
    ControlReady,
    Established,
    Failed,
    Neighbour,
    VxlanMode,
)
from weave_cli.router.datapath.sleeve.connection import LinkChanged, SleeveConnection, SpecialReady
from weave_cli.router.mesh.routes import find_routes

PORT = 6783
#: The capabilities of the router's container; the process needs even fewer.
_NO_PRIVILEGE = ("setpriv", "--bounding-set=-all,+net_admin,+net_raw")


def _udp(address: str = "0.0.0.0") -> socket.socket:
    udp = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    udp.bind((address, PORT))
    return udp


@dataclass(slots=True)
class _End:
    """One end of a connection."""

    conn_id: int
    sleeve: SleeveConnection
    other: SleeveHost
    session_key: bytes | None
    is_initiator: bool
    is_established: bool = False
    completes_checksums: bool = True


@dataclass(slots=True)
class SleeveHost:
    """A host with bridge, TAP device and forwarder."""

    host: Host
    name: PeerName
    process: subprocess.Popen[bytes]
    control: socket.socket
    ends: dict[int, _End] = field(default_factory=dict)
    messages: list[ToRouter] = field(default_factory=list)
    failures: list[str] = field(default_factory=list)

    def send(self, message: ToProcess) -> None:
        """Send a message to the process."""
        self.control.send(encode_message(message))

    def send_neighbour(self, end: _End) -> None:
        """Send the connection's current settings to the process."""
        link = end.sleeve.link
        self.send(
            SetNeighbour(
                conn_id=end.conn_id,
                name=end.other.name,
                address=link.address,
                session_key=end.session_key,
                is_initiator=end.is_initiator,
                mtu=link.mtu,
                max_payload=link.max_payload,
                fragments_pass=link.fragments_pass,
                vxlan_mode=VxlanMode.NOTHING,
                completes_checksums=end.completes_checksums,
            )
        )

    def link_mtu(self, other: SleeveHost) -> int:
        """The largest IP packet that reaches this neighbour unfragmented."""
        return next(end.sleeve.link.mtu for end in self.ends.values() if end.other is other)


class SleeveMesh:
    """All hosts of a test."""

    def __init__(self) -> None:
        self.hosts: list[SleeveHost] = []
        self._gone: list[SleeveHost] = []
        self._next_conn = 1
        self._lock = threading.RLock()
        self._stopping = False
        self._thread = threading.Thread(target=self._run)

    def launch(self, host: Host, *, mtu: int = 1500) -> SleeveHost:
        """Create the bridge and TAP device, and start the process. Launch all hosts before `start`."""
        name = PeerName(0x7A0000000000 + host.number)
        host.run(f"ip link add weave mtu {mtu} type bridge")
        host.run("ip link set weave up")
        tap = call_in(host.namespace, open_tap)
        host.run(f"ip link set weave-tap mtu {mtu} master weave up")
        host.run("bridge link set dev weave-tap learning off flood on")
        udp = call_in(host.namespace, _udp)
        ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        program = [
            sys.executable,
            "-m",
            "weave_cli.router.datapath.forwarder",
            "--name",
            format_peer_name(name),
        ]
        program += ["--tap", str(tap), "--udp", str(udp.fileno()), "--control", str(theirs.fileno())]
        process = subprocess.Popen(
            ["ip", "netns", "exec", host.namespace, *_NO_PRIVILEGE, *program],
            pass_fds=(tap, udp.fileno(), theirs.fileno()),
            stderr=subprocess.PIPE,
        )
        os.close(tap)
        udp.close()
        theirs.close()
        self.hosts.append(SleeveHost(host, name, process, ours))
        return self.hosts[-1]

    def start(self) -> None:
        """Start the driver thread."""
        self._thread.start()

    def join(
        self,
        one: SleeveHost,
        other: SleeveHost,
        *,
        session_key: bytes | None = None,
        completes_checksums: bool = True,
    ) -> int:
        """Start a connection that `one` dialled, and return its ID."""
        with self._lock:
            conn_id = self._next_conn
            self._next_conn += 1
            for here, there in ((one, other), (other, one)):
                neighbour = Neighbour(
                    conn_id=conn_id,
                    uid=conn_id * 1_000_003,
                    name=there.name,
                    nickname=f"host{there.host.number}",
                    address=there.host.address,
                    udp_port=PORT,
                )
                is_initiator = here is one
                sleeve = SleeveConnection(
                    neighbour, is_initiator=is_initiator, is_sealed=session_key is not None
                )
                here.ends[conn_id] = _End(
                    conn_id,
                    sleeve,
                    there,
                    session_key,
                    is_initiator,
                    completes_checksums=completes_checksums,
                )
                sleeve.start(time.monotonic())
            self._settle()
            return conn_id

    def wait_until(self, is_true: Callable[[], bool], timeout_s: float = 20) -> None:
        """Wait for a condition that the thread makes true."""
        deadline = time.monotonic() + timeout_s
        while True:
            with self._lock:
                if is_true():
                    return
            assert time.monotonic() < deadline, [host.failures for host in self.hosts]
            time.sleep(0.02)

    def wait_established(self) -> None:
        """Wait until all connections are established and have measured their path MTU."""
        self.wait_until(
            lambda: all(
                end.is_established and end.sleeve.link.fragments_pass and not end.sleeve._search.is_searching
                for host in self.hosts
                for end in host.ends.values()
            )
        )

    def check_mtu(self, host: SleeveHost) -> None:
        """Check the host's paths, as its router does while they carry traffic, and wait for the result."""
        with self._lock:
            for end in host.ends.values():
                end.sleeve.check_mtu(time.monotonic())
        self.wait_until(lambda: not any(end.sleeve._search.is_searching for end in host.ends.values()), 120)

    def forget(self, host: SleeveHost) -> None:
        """Remove a host whose process has exited as the test intended."""
        with self._lock:
            self.hosts.remove(host)
            self._gone.append(host)
        assert host.process.stderr is not None
        host.process.stderr.close()

    def stop(self) -> list[str]:
        """Close the control sockets, check that all processes exit cleanly, and return their logs."""
        self._stopping = True
        if self._thread.ident is not None:
            self._thread.join()
        logs = []
        for host in self._gone:
            host.control.close()
        for host in self.hosts:
            host.control.close()
            _, errors = host.process.communicate(timeout=10)
            logs.append(errors.decode())
        hosts, self.hosts = self.hosts, []
        assert [host.process.returncode for host in hosts] == [0] * len(hosts), logs
        assert not any("Traceback" in log for log in logs), logs
        return logs

    def _run(self) -> None:
        poll = select.poll()
        by_fd = {host.control.fileno(): host for host in self.hosts}
        for fd in by_fd:
            poll.register(fd, select.POLLIN)
        while not self._stopping:
            ready = poll.poll(20)
            with self._lock:
                for fd, _ in ready:
                    self._receive(by_fd[fd])
                now = time.monotonic()
                for host in self.hosts:
                    for end in list(host.ends.values()):
                        wake = end.sleeve.next_wake()
                        if wake is not None and wake <= now:
                            end.sleeve.on_wake(now)
                self._settle()

    def _receive(self, host: SleeveHost) -> None:
        now = time.monotonic()
        while True:
            try:
                packet = host.control.recv(MAX_MESSAGE_LEN, socket.MSG_DONTWAIT)
            except BlockingIOError:
                return
            if not packet:
                return
            message = decode_message(packet)
            host.messages.append(message)  # type: ignore[arg-type]
            match message:
                case SpecialReceived(conn_id=conn_id, address=address, frame=frame):
                    if conn_id in host.ends:
                        host.ends[conn_id].sleeve.receive_special(frame, address, now)
                case PathMtuFound(conn_id=conn_id, path_mtu=path_mtu):
                    if conn_id in host.ends:
                        host.ends[conn_id].sleeve.on_path_mtu(path_mtu, now)
                case SendFailed(conn_id=conn_id, reason=reason):
                    if conn_id in host.ends:
                        host.ends[conn_id].sleeve.on_send_error(reason)
                case BroadcastWanted(source=source):
                    host.send(SetBroadcast(source=source, next_hops=self._broadcast(host, source)))

    def _settle(self) -> None:
        busy = True
        while busy:
            busy = False
            for host in self.hosts:
                for end in list(host.ends.values()):
                    while (event := end.sleeve.next_event()) is not None:
                        busy = True
                        self._handle_event(host, end, event)

    def _handle_event(self, host: SleeveHost, end: _End, event: object) -> None:
        match event:
            case LinkChanged():
                host.send_neighbour(end)
            case SpecialReady(frame=frame, dont_fragment=dont_fragment):
                host.send(SendSpecial(conn_id=end.conn_id, frame=frame, dont_fragment=dont_fragment))
            case ControlReady(sub_tag=sub_tag, body=body):
                there = end.other.ends.get(end.conn_id)
                if there is not None:
                    there.sleeve.receive_control(sub_tag, body, time.monotonic())
            case Established():
                end.is_established = True
                self._route()
            case Failed(reason=reason):
                host.failures.append(reason)

    def _neighbours(self, name: PeerName) -> frozenset[PeerName]:
        host = next(host for host in self.hosts if host.name == name)
        return frozenset(
            end.other.name
            for end in host.ends.values()
            if end.is_established and end.other.ends[end.conn_id].is_established
        )

    def _find_routes(
        self, start: PeerName, stop: PeerName | None = None
    ) -> tuple[bool, dict[PeerName, PeerName]]:
        known = [host.name for host in self.hosts]
        return find_routes(start, lambda name, among: among & self._neighbours(name), known, stop)

    def _broadcast(self, host: SleeveHost, source: PeerName) -> tuple[PeerName, ...]:
        is_reachable, hops = self._find_routes(source, stop=host.name)
        return tuple(sorted(self._neighbours(host.name) - hops.keys())) if is_reachable else ()

    def _route(self) -> None:
        for host in self.hosts:
            _, hops = self._find_routes(host.name)
            unicast = {name: hop for name, hop in hops.items() if name != host.name}
            host.send(SetRoutes(unicast=unicast, broadcast=self._broadcast(host, host.name)))


def line(
    underlay: Underlay, mesh: SleeveMesh, length: int, key: bytes | None = None, *, mtu: int = 1500
) -> list[SleeveHost]:
    """`length` hosts, each connected to the next, with all paths measured."""
    hosts = [mesh.launch(underlay.host(), mtu=mtu) for _ in range(length)]
    mesh.start()
    for one, other in pairwise(hosts):
        mesh.join(one, other, session_key=key)
    mesh.wait_established()
    return hosts
