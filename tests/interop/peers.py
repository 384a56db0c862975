"""Routers in namespaces behind one interface: ours, and the Go router at $WEAVER."""

from __future__ import annotations

import itertools
import json
import os
import shutil
import signal
import sys
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, ClassVar, Final

from tests.interop.go_version import ENVIRONMENT, WEAVER, go_version
from tests.kernel.harness.namespaces import Host
from tests.kernel.harness.programs import Program, Response, eventually, open_children

RANGE: Final = "10.32.0.0/12"


class Peer(Program, ABC):
    """A router of the mesh, of either kind. It has an allocator and answers names on port 53."""

    kind: ClassVar[str]

    def __init__(self, host: Host, directory: Path) -> None:
        self.nickname = f"{self.kind}{host.number}"
        self.name = f"7a:00:00:00:00:{host.number:02x}"
        super().__init__(host, directory / self.nickname)
        (self.state / "resolv.conf").touch()

    def start(
        self, *targets: Peer, password: str = "", address_range: str = RANGE, options: tuple[str, ...] = ()
    ) -> None:
        """Start the router and wait until it responds. After an earlier run, it uses its stored targets."""
        command = self._command(address_range)
        password_options, environment = self._password(password) if password else ([], {})
        addresses = [target.host.address for target in targets]
        self.run([*command, *password_options, *options, *addresses], environment)
        self.wait_until_ready()

    @abstractmethod
    def _command(self, address_range: str) -> list[str]:
        """The program and the options that every router here gets."""

    @abstractmethod
    def _password(self, password: str) -> tuple[list[str], dict[str, str]]:
        """Return the options and environment that pass the password."""

    def reset_state(self) -> None:
        """Delete the stored state, as `weave reset` does."""
        shutil.rmtree(self.state)
        self.state.mkdir()
        (self.state / "resolv.conf").touch()

    # API queries

    def report(self) -> dict[str, Any]:
        """The whole report."""
        status, body = self.ask("GET", "/report", headers={"Accept": "application/json"})
        assert status == 200, (status, body, self.log())
        report: dict[str, Any] = json.loads(body)
        return report

    def connection_lines(self) -> str:
        return self.ask("GET", "/status/connections")[1]

    def states(self) -> dict[str, str]:
        """Address and state of all connections and targets."""
        return {entry["Address"]: entry["State"] for entry in self.report()["Router"]["Connections"] or ()}

    def established_with(self) -> set[str]:
        """Return the names of the peers with an established connection to this router."""
        peers = self.report()["Router"]["Peers"]
        ours = next(peer for peer in peers if peer["Name"] == self.name)
        return {entry["Name"] for entry in ours["Connections"] or () if entry["Established"]}

    def known_peers(self) -> set[str]:
        return {peer["Name"] for peer in self.report()["Router"]["Peers"]}

    def is_connected_to(self, other: Peer) -> bool:
        """Return whether this peer sees its connection to `other` as established at both ends."""
        return self.knows_link(self, other)

    def knows_link(self, one: Peer, other: Peer) -> bool:
        """Return whether this peer sees the connection between two peers as established at both ends."""
        peers = {peer["Name"]: peer["Connections"] or () for peer in self.report()["Router"]["Peers"]}
        return all(
            any(link["Name"] == there and link["Established"] for link in peers.get(here, ()))
            for here, there in ((one.name, other.name), (other.name, one.name))
        )

    # API commands

    def connect(self, other: Peer) -> None:
        assert self.ask("POST", f"/connect?peer={other.host.address}")[0] == 200

    def forget(self, other: Peer) -> None:
        assert self.ask("POST", f"/forget?peer={other.host.address}")[0] == 200

    def allocate(self, ident: str, subnet: str = "", timeout_s: float = 20) -> str:
        """Allocate an address for the container ID and return it in CIDR notation."""
        status, body = self.ask("POST", f"/ip/{ident}{'/' if subnet else ''}{subnet}", timeout_s)
        assert status == 200, (status, body, self.connection_lines(), self.log())
        return body

    def release(self, ident: str) -> None:
        assert self.ask("DELETE", f"/ip/{ident}")[0] == 204

    def claim(self, ident: str, cidr: str) -> int:
        """Claim an address for the container. Returns the HTTP status: 204 if the address was free."""
        return self.ask("PUT", f"/ip/{ident}/{cidr}")[0]

    def reclaim(self, held: Mapping[str, str]) -> None:
        """Reclaim addresses after a restart, as the launch script did for routers that do not store them."""

    def consensus_options(self, count: int) -> tuple[str, ...]:
        """Return the option that requires a majority of `count` peers for the initial ring."""
        return "--ipalloc-init", f"consensus={count}"

    def owned(self) -> dict[str, list[str]]:
        """All addresses by container id."""
        status, body = self.ask("GET", "/ip")
        assert status == 200, body
        return {entry["containerid"]: entry["addrs"] for entry in json.loads(body)["owned"] or ()}

    def add_name(self, fqdn: str, ident: str, address: str) -> None:
        assert self.ask("PUT", f"/name/{ident}/{address}?fqdn={fqdn}")[0] == 204

    def remove_name(self, fqdn: str, ident: str, address: str) -> None:
        assert self.ask("DELETE", f"/name/{ident}/{address}?fqdn={fqdn}")[0] == 204

    def take_over(self, other: Peer) -> None:
        """Take over the ranges of another peer, as `weave rmpeer` does."""
        status, body = self.ask("DELETE", f"/peer/{other.name}")
        assert status == 200, body
        assert "taken over" in body, body

    def leave(self) -> Response:
        """Hand all address space to other peers, as `weave reset` does before stopping the router."""
        return self.ask("DELETE", "/peer")


class OurPeer(Peer):
    """The router of this package."""

    kind = "our"

    def _command(self, address_range: str) -> list[str]:
        return [
            *(sys.executable, "-m", "weave_cli.router"),
            *(f"--state-dir={self.state}", f"--name={self.name}", f"--nickname={self.nickname}"),
            *(f"--ipalloc-range={address_range}", f"--resolv-conf={self.state}/resolv.conf"),
        ]

    def _password(self, password: str) -> tuple[list[str], dict[str, str]]:
        file = self.state / "password"
        file.touch(mode=0o600)
        file.write_text(password)
        return [f"--password-file={file}"], {}


class GoPeer(Peer):
    """The Go router with the sleeve overlay, as on a host without its kernel module."""

    kind = "go"

    def __init__(self, host: Host, directory: Path) -> None:
        super().__init__(host, directory)
        self.version = go_version()
        if not self.version.creates_bridge:
            host.run("ip link add weave type bridge")
            host.run("ip link add vethwe-bridge type veth peer name vethwe-pcap")
            host.run("ip link set vethwe-bridge master weave")
            for device in ("weave", "vethwe-bridge", "vethwe-pcap"):
                host.run(f"ip link set {device} up")

    def _command(self, address_range: str) -> list[str]:
        return [
            os.environ[WEAVER],
            *("--port", "6783", "--name", self.name, "--nickname", self.nickname),
            *("--datapath", "", "--docker-api", "", "--http-addr", "127.0.0.1:6784"),
            *("--dns-listen-address", "0.0.0.0:53", "--ipalloc-range", address_range),
            *(self._own_bridge() if self.version.creates_bridge else ("--iface", "vethwe-pcap")),
        ]

    def _own_bridge(self) -> tuple[str, ...]:
        return (
            *("--no-fastdp", "--weave-bridge", "weave", "--status-addr", "127.0.0.1:6782"),
            *("--resolv-conf", f"{self.state}/resolv.conf", "--db-prefix", f"{self.state}/weave"),
        )

    def _password(self, password: str) -> tuple[list[str], dict[str, str]]:
        return [], {"WEAVE_PASSWORD": password}

    def run(self, command: Sequence[str], environment: Mapping[str, str] | None = None) -> None:
        # The router searches the network namespaces of all processes that it sees for addresses to claim.
        alone = ("unshare", "--pid", "--fork", "--kill-child", "--mount-proc")
        super().run([*alone, *command], {**ENVIRONMENT, **(environment or {})})

    def _terminate(self) -> None:
        """`unshare` ignores the signal, so send it to the router."""
        (router,) = open_children(self.pid)
        signal.pidfd_send_signal(router, signal.SIGTERM)
        os.close(router)

    def claim(self, ident: str, cidr: str) -> int:
        path = cidr if self.version.keeps_addresses else cidr.partition("/")[0]
        return self.ask("PUT", f"/ip/{ident}/{path}")[0]

    def reclaim(self, held: Mapping[str, str]) -> None:
        if not self.version.keeps_addresses:
            for ident, cidr in held.items():
                path = f"/ip/{ident}/{cidr.partition('/')[0]}?noErrorOnUnknown=true"
                assert self.ask("PUT", path)[0] == 204

    def consensus_options(self, count: int) -> tuple[str, ...]:
        if self.version.keeps_addresses:
            return super().consensus_options(count)
        return "--init-peer-count", str(count)

    def take_over(self, other: Peer) -> None:
        if self.version.keeps_addresses:
            super().take_over(other)
        else:
            assert self.ask("DELETE", f"/peer/{other.name}")[0] == 204


KINDS: Final[dict[str, type[Peer]]] = {"go": GoPeer, "our": OurPeer}


def wait_for_mesh(*peers: Peer, timeout_s: float = 30) -> None:
    """Wait until the peers form a full mesh."""
    for one in peers:
        for other in peers:
            if one is not other:
                wait_for_link(one, other, timeout_s)


def start_pair(one: Peer, two: Peer, address_range: str = RANGE) -> None:
    """Start both peers, the second with the first as its target, and wait until they know each other."""
    one.start(address_range=address_range)
    two.start(one, address_range=address_range)
    eventually(
        lambda: one.known_peers() == two.known_peers() == {one.name, two.name}, lambda: logs_of(one, two)
    )


def wait_for_link(one: Peer, other: Peer, timeout_s: float = 30) -> None:
    """Wait until `one` sees an established connection with `other`."""
    eventually(lambda: one.is_connected_to(other), lambda: logs_of(one, other), timeout_s)


def wait_for_chain(chain: Sequence[Peer], timeout_s: float = 60) -> None:
    """Wait until every peer knows all links of the chain."""
    links = list(itertools.pairwise(chain))
    eventually(
        lambda: all(peer.knows_link(*link) for peer in chain for link in links),
        lambda: logs_of(*chain),
        timeout_s,
    )


def logs_of(*peers: Peer) -> str:
    """Format the peers' connections and logs for a failure message."""
    return "\n".join(f"--- {peer.nickname}\n{peer.connection_lines()}{peer.log()}" for peer in peers)
