"""Three hosts with a password, each a namespace of the machine that runs this, the third one behind NAT.

All timeouts are measured here, on the machine's own clock, which lags under load.
"""

from __future__ import annotations

import re
import shutil
import signal
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tests.kernel.harness.namespaces import call_in

_WORK: Final = Path("/tmp/hosts")
_GATEWAY: Final = "10.9.0.254"
#: From linux/if_ether.h, in network byte order.
_ETH_P_ALL: Final = socket.htons(3)
ENTER: Final = ("ip", "netns", "exec")
#: A TCP echo server.
_ECHO_SERVER: Final = """
import socket
with socket.create_server(("", 5000)) as server:
    one, _ = server.accept()
    while data := one.recv(65536):
        one.sendall(data)
"""
#: Sends until stdin closes, then prints the longest round-trip time.
_ECHO_CLIENT: Final = """
import select, socket, sys, time
longest = 0.0
with socket.create_connection((sys.argv[1], 5000)) as line:
    print("connected", flush=True)
    while not select.select([sys.stdin], [], [], 0.2)[0]:
        begun, missing = time.monotonic(), 5_000
        line.sendall(bytes(missing))
        while missing:
            missing -= len(line.recv(missing)) or sys.exit("closed")
        longest = max(longest, time.monotonic() - begun)
print(f"{longest:.1f}")
"""


def report(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def run(command: str) -> str:
    """Run a shell command that must succeed and return its output."""
    result = subprocess.run(command, shell=True, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise AssertionError(f"{command}: status {result.returncode}: {result.stdout}{result.stderr}")
    return result.stdout


def wait(is_true: Callable[[], bool], what: str, seconds: float = 300) -> None:
    start_time = time.monotonic()
    while not is_true():
        assert time.monotonic() < start_time + seconds, f"not within {seconds} s: {what}"
        time.sleep(0.5)
    report(f"after {time.monotonic() - start_time:.1f} s: {what}")


class Host:
    """A host with one container, 10.32.0.NUMBER. Other hosts see it at `address`."""

    def __init__(self, number: int, address: str) -> None:
        self.number = number
        self.address = address
        self.name = f"host{number}"
        self.container = f"container{number}"
        self.directory = _WORK / self.name
        self._router: subprocess.Popen[bytes] | None = None

    def plug_in(self) -> None:
        """Power on the host, without starting a router."""
        _add_namespace(self.name)
        run(f"ip -n middle link add {self.name} type veth peer name eth0 netns {self.name}")
        run(f"ip -n middle link set {self.name} master switch up")
        run(f"ip -n {self.name} address add {self.address}/24 dev eth0")
        run(f"ip -n {self.name} link set eth0 up")

    def unplug(self) -> None:
        """Cut the power without notifying peers; only the disk remains."""
        run(f"ip -n {self.name} link delete eth0")
        run(f"ip netns pids {self.name} | xargs --no-run-if-empty kill -KILL || true")  # some may have exited
        if self._router is not None:
            self._router.wait()
            self._router = None
        run(f"ip netns delete {self.name}")
        run(f"ip netns delete {self.container}")

    def start(
        self, *peers: Host, password: str = "correct horse", has_dns: bool = False, trusted: str = ""
    ) -> None:
        """Start or restart the router. After an earlier run, it uses its stored peers."""
        if self._router is not None:
            self.stop()
        self.directory.mkdir(parents=True, exist_ok=True)
        file = self.directory / "password"
        file.touch(mode=0o600)
        file.write_text(password)
        with open(self.directory / "log", "ab") as log:
            self._router = subprocess.Popen(
                [
                    *(*ENTER, self.name),
                    *(sys.executable, "-m", "weave_cli.router", "--state-dir=."),
                    "--dns-listen-address=127.0.0.1:53" if has_dns else "--no-dns",
                    *(f"--nickname={self.name}", f"--name=7a:00:00:00:00:0{self.number}"),
                    *([f"--trusted-subnets={trusted}"] if trusted else []),
                    *("--password-file=password", *(peer.address for peer in peers)),
                ],
                cwd=self.directory,
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
            )

    def stop(self, number: int = signal.SIGTERM) -> None:
        """Stop the router."""
        assert self._router is not None
        self._router.send_signal(number)
        self._router.wait()
        self._router = None

    def request(self, path: str, *options: str) -> str:
        """Return the router API's response body, or an empty string on failure."""
        command = *ENTER, self.name, "curl", "-s", "-m", "20", *options, f"http://127.0.0.1:6784/{path}"
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def log(self) -> str:
        file = self.directory / "log"
        return file.read_text() if file.exists() else ""

    def wait_for(self, overlay: str, *others: Host, seconds: float = 300) -> None:
        """Wait until `overlay` carries the traffic to all these hosts, at their current addresses."""

        def is_carried() -> bool:
            output = self.request("status/connections")
            return all(
                re.search(
                    rf" {re.escape(other.address)}:\d+ +established encrypted +{overlay} .*\({other.name}\)",
                    output,
                )
                for other in others
            )

        names = " and ".join(other.name for other in others)
        wait(is_carried, f"{overlay} from {self.name} to {names}", seconds)

    def add_container(self, port: str = "port") -> None:
        _add_namespace(self.container)
        # A recreated container keeps its MAC address, because nothing here would announce a new one.
        mac = f"02:00:00:00:00:0{self.number}"
        peer = f"peer name eth0 address {mac} netns {self.container}"
        # In one step, like the plugin: the router warns about a port without a bridge.
        run(f"ip -n {self.name} link add {port} master weave up type veth {peer}")
        run(f"ip -n {self.container} address add 10.32.0.{self.number}/12 dev eth0")
        mtu = run(f"ip netns exec {self.name} cat /sys/class/net/weave/mtu").strip()
        run(f"ip -n {self.container} link set eth0 mtu {mtu} up")

    def reaches(self, other: Host) -> bool:
        """Return whether this host's container can ping the other's."""
        command = *ENTER, self.container, "ping", "-c", "1", "-W", "2", f"10.32.0.{other.number}"
        return subprocess.run(command, capture_output=True, check=False).returncode == 0


class HostBehindNat(Host):
    """A host behind a NAT gateway; other hosts see the gateway's address."""

    def __init__(self, number: int) -> None:
        super().__init__(number, _GATEWAY)

    def plug_in(self) -> None:
        _add_namespace(self.name)
        run(f"ip -n nat link add inside type veth peer name eth0 netns {self.name}")
        for name, device, address in (("nat", "inside", "10.8.0.254"), (self.name, "eth0", "10.8.0.3")):
            run(f"ip -n {name} address add {address}/24 dev {device}")
            run(f"ip -n {name} link set {device} up")
        run(f"ip -n {self.name} route add default via 10.8.0.254")


@contextmanager
def three_hosts() -> Iterator[tuple[Host, Host, Host]]:
    """Set up host1, host2 and a NAT gateway on 10.9.0.0/24, and host3 behind the gateway.

    On a failed assertion, prints the routers' logs and exits. Always cleans up.
    """
    _add_namespace("middle")
    run("ip -n middle link add switch type bridge")
    run("ip -n middle link set switch up")
    gateway = Host(0, _GATEWAY)
    gateway.name = "nat"
    gateway.plug_in()
    run("ip netns exec nat sysctl -qw net.ipv4.ip_forward=1")
    run("ip netns exec nat iptables -t nat -A POSTROUTING -o eth0 -j MASQUERADE")
    hosts = Host(1, "10.9.0.1"), Host(2, "10.9.0.2"), HostBehindNat(3)
    for host in hosts:
        host.plug_in()
    try:
        yield hosts
    except AssertionError as error:
        report(str(error))
        for host in hosts:
            report(f"--- {host.name}\n{host.request('status/connections')}{host.log()}")
        sys.exit(1)
    finally:
        created = {"middle", "nat", *(name for host in hosts for name in (host.name, host.container))}
        for name in created.intersection(run("ip netns list").split()):
            run(f"ip netns pids {name} | xargs --no-run-if-empty kill -KILL || true")  # some may have exited
            run(f"ip netns delete {name}")
        shutil.rmtree(_WORK)


@contextmanager
def undisturbed(one: Host, other: Host) -> Iterator[None]:
    """Assert that the connection between two hosts neither closes nor changes its overlay."""

    def changes() -> list[str]:
        about = (line for line in one.log().splitlines() if f"({other.name})" in line)
        return [line for line in about if "shutting down" in line or ": overlay " in line]

    before = changes()
    yield
    assert changes() == before, f"{one.name} was disturbed: {changes()[len(before) :]}"


class EchoSession:
    """One TCP connection between two containers that is never idle."""

    def __init__(self, near: Host, far: Host) -> None:
        self._what = f"{near.container} to {far.container}"
        self._server = subprocess.Popen([*ENTER, far.container, sys.executable, "-c", _ECHO_SERVER])
        listens = f"ip netns exec {far.container} ss -Hltn sport = :5000"
        wait(lambda: bool(run(listens)), f"{far.container} listens")
        self._client = subprocess.Popen(
            [*ENTER, near.container, sys.executable, "-c", _ECHO_CLIENT, f"10.32.0.{far.number}"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        assert self._client.stdout is not None
        assert self._client.stdout.readline() == "connected\n"

    def end(self) -> None:
        """Close the connection; fails if it broke earlier."""
        longest = self._client.communicate()[0]
        self._server.kill()
        assert self._client.returncode == 0, f"the TCP connection from {self._what} broke"
        report(f"the TCP connection from {self._what} survived; the longest pause took {longest.strip()} s")


class Capture:
    """Captures all packets between the hosts. They are read at the end; the buffer holds a few pings."""

    def __init__(self) -> None:
        self._socket = call_in("middle", lambda: socket.socket(socket.AF_PACKET, socket.SOCK_RAW, _ETH_P_ALL))
        self._socket.setsockopt(socket.SOL_SOCKET, 33, 1 << 23)  # SO_RCVBUFFORCE

    def end(self) -> list[bytes]:
        self._socket.setblocking(False)
        packets = []
        with self._socket:
            while True:
                try:
                    packets.append(self._socket.recv(65536))
                except BlockingIOError:
                    return packets


def _add_namespace(name: str) -> None:
    run(f"ip netns add {name}")
    run(f"ip -n {name} link set lo up")
