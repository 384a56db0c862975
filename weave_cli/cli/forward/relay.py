"""The remote end of `weave forward`. It runs in a helper container and connects to the target.

    python -m weave_cli.cli.forward.relay

Stdin carries a request (deploy/helper/helper_request.py) whose words are a RelayRequest, then frames. The
relay exits at the end of stdin, so it never outlives the command.
"""

from __future__ import annotations

import os
import queue
import signal
import socket
import sys
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.error_codes import Code, ExitStatus
from weave_cli.base.errors import DockerError, HostError, RouterError, WeaveError
from weave_cli.base.host_port import join_host_port
from weave_cli.base.settings import Settings, adopt_environment, read_settings
from weave_cli.cli.forward import lan
from weave_cli.cli.forward.endpoint import EndpointContainer
from weave_cli.cli.forward.frames import (
    PING_INTERVAL_S,
    SILENCE_LIMIT_S,
    Destination,
    Frame,
    Kind,
    RelayRequest,
    encode_destination,
    encode_error,
)
from weave_cli.cli.forward.limited_targets import LimitedTarget
from weave_cli.cli.forward.targets import Directory, find_destination, is_address
from weave_cli.cli.forward.tunnel import LinkClosedError, Tunnel, TunnelLink
from weave_cli.cli.output.console import BUG_HINT, describe_bug, print_stderr
from weave_cli.deploy.config.stored_limit import read_only_networks
from weave_cli.deploy.helper.helper_request import read_request
from weave_cli.engine import lookup
from weave_cli.local.status import read_report
from weave_cli.net.addresses import is_ipv6

_CONNECT_TIMEOUT_S: Final = 5.0
#: Connections that are opened in a burst share one lookup.
_LOOKUP_CACHE_S: Final = 0.5
_READ_SIZE: Final = 1 << 18

Action = Callable[[], None]


class _StandardStreams:
    """A TunnelLink over the standard input and output of this process."""

    def __init__(self) -> None:
        self.descriptors = 0, os.dup(1)
        os.dup2(2, 1)  # printed text must not end up between frames
        for descriptor in self.descriptors:
            os.set_blocking(descriptor, False)

    def read(self) -> bytes:
        try:
            data = os.read(self.descriptors[0], _READ_SIZE)
        except BlockingIOError:
            return b""
        if not data:
            raise LinkClosedError
        return data

    def write(self, data: bytes) -> int:
        try:
            return os.write(self.descriptors[1], data)
        except BlockingIOError:
            return 0
        except OSError as error:
            raise LinkClosedError from error


class _Resolver:
    """Looks the target up for each connection: its address may since belong to another container."""

    def __init__(self, settings: Settings, request: RelayRequest) -> None:
        self._settings = settings
        self._name = request.name
        self._network = "" if request.address_spec else request.network or None
        self._limited = LimitedTarget(request.name, request.network)
        self._only_networks: Sequence[str] = ()
        self._lock = threading.Lock()
        self._last: Destination | None = None
        self._expires_at = 0.0

    def resolve(self) -> Destination:
        """Look up the current addresses of the target.

        The first call fixes the network. Thread-safe. Raises WeaveError.
        """
        with self._lock:
            if self._last is None or read_steady() > self._expires_at:
                self._last = self._find()
                self._network = self._last.network
                self._expires_at = read_steady() + _LOOKUP_CACHE_S
            return self._last

    def advise_on_refusal(self) -> str:
        """Return the hint for a target that has refused a connection."""
        hint = "Check the port, and that the program does not listen only on the container's loopback."
        if not self._only_networks or self._network in self._only_networks:
            return hint
        # With `--only-networks`, a container's bridge network comes before its listed one.
        return f"{hint} If it listens only on another network than {self._network}, name that with --network."

    def _find(self) -> Destination:
        directory = self._read_directory()
        # If the option is unset meanwhile, the name must not come to mean another host's container.
        self._only_networks = directory.only_networks or self._only_networks
        if not self._only_networks:
            return find_destination(self._name, self._network, directory)
        containers = lookup.list_container_rows(self._settings, all=True)
        directory = replace(directory, only_networks=self._only_networks, containers=containers)
        return self._limited.find(self._network, directory)

    def _read_directory(self) -> Directory:
        networks = lookup.list_network_rows(self._settings)
        if is_address(self._name):  # this works while the router is stopped
            return Directory(networks=networks, only_networks=read_only_networks())
        report = read_report(self._settings)
        container = lookup.find_container_row(self._settings, self._name)
        if "DNS" not in report and container is None:
            raise RouterError(
                f"cannot look up {self._name}: the router was launched without weaveDNS",
                hint="Give the container's address instead.",
                code=Code.DNS_OFF,
            )
        return Directory(
            networks=networks,
            dns=report.get("DNS"),
            own_peer=report["Router"]["Name"],
            container=container,
            only_networks=report.get("OnlyNetworks", ()),
        )


class _Relay:
    """The end of the tunnel that connects to the target container.

    Blocking work runs in threads, each of which returns an action for the loop.
    """

    def __init__(self, link: TunnelLink, settings: Settings, request: RelayRequest) -> None:
        self._settings = settings
        self._request = request
        self._tunnel = Tunnel(link)
        self._resolver = _Resolver(settings, request)
        self._endpoint = EndpointContainer(settings, request.image)
        #: The target's network, if the endpoint container must not join it.
        self._lan = ""
        self._actions: queue.SimpleQueue[Action] = queue.SimpleQueue()
        self._wake_reader, self._wake_writer = os.pipe()
        self._watched: dict[int, Action] = {self._wake_reader: self._run_action}

    def run(self) -> None:
        """Relay connections until `weave forward` disconnects.

        This continues after a failure, because exiting could cut off the error report.
        """
        self._in_thread(self._set_up, self._fail)
        heard_at = read_steady()
        try:
            while read_steady() - heard_at < SILENCE_LIMIT_S:
                for frame in self._tunnel.step(PING_INTERVAL_S, self._watched):
                    heard_at = read_steady()
                    if frame.kind is Kind.OPEN:
                        number = frame.number
                        self._in_thread(partial(self._connect, number), partial(self._refuse, number))
        except LinkClosedError:
            pass
        finally:
            self._tunnel.close()
            self._endpoint.remove()

    def _in_thread(self, work: Callable[[], Action], on_error: Callable[[WeaveError], None]) -> None:
        def run() -> None:
            try:
                action = work()
            except WeaveError as error:
                action = partial(on_error, error)
            except Exception as error:
                action = partial(on_error, WeaveError(describe_bug(error), hint=BUG_HINT))
            self._actions.put(action)
            os.write(self._wake_writer, b"\0")

        threading.Thread(target=run, daemon=True).start()

    def _run_action(self) -> None:
        os.read(self._wake_reader, 1)
        self._actions.get()()

    def _set_up(self) -> Action:
        destination = self._resolver.resolve()
        ready = partial(self._tunnel.send, Frame(Kind.READY, payload=encode_destination(destination)))
        rows = lookup.list_network_rows(self._settings)
        if not all(lan.may_take_address(row) for row in rows if row["Name"] == destination.network):
            self._lan = destination.network
            return ready
        stream = self._endpoint.start(destination.network, self._request.address_spec)

        def on_exit() -> None:
            del self._watched[stream.fileno()]
            name = self._endpoint.name
            self._fail(DockerError(f"container {name} was stopped", hint="Run 'weave forward' again."))

        def announce() -> None:
            self._watched[stream.fileno()] = on_exit
            ready()

        return announce

    def _connect(self, number: int) -> Action:
        failures = []
        for address in self._resolver.resolve().addresses:
            try:
                return partial(self._tunnel.attach, number, self._dial(address))
            except OSError as error:
                failures.append((join_host_port(address, self._request.port), error))
        is_refused = any(isinstance(error, ConnectionRefusedError) for _, error in failures)
        reasons = "; ".join(f"{target}: {error.strerror or error}" for target, error in failures)
        if is_refused:
            hint = self._resolver.advise_on_refusal()
        elif self._lan:
            hint = lan.UNREACHABLE_HINT
        else:
            hint = "See 'weave status'. A container attached in its own subnet needs --attach."
        raise HostError(f"cannot connect to {self._request.name} at {reasons}", hint=hint)

    def _dial(self, address: str) -> socket.socket:
        family = socket.AF_INET6 if is_ipv6(address) else socket.AF_INET
        if self._lan:
            sock = lan.create_socket(self._settings, self._lan, address, family)
        else:
            sock = self._endpoint.create_socket(family)
        try:
            sock.settimeout(_CONNECT_TIMEOUT_S)
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            sock.connect((address, int(self._request.port)))
        except OSError:
            sock.close()
            raise
        return sock

    def _refuse(self, number: int, error: WeaveError) -> None:
        self._tunnel.reset(number, encode_error(error))

    def _fail(self, error: WeaveError) -> None:
        self._tunnel.send(Frame(Kind.FAILED, payload=encode_error(error)))


def main() -> int:
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    try:
        with suppress(KeyboardInterrupt):
            request = read_request(partial(os.read, 0))
            adopt_environment(request.environment, root="/proc/1/root")
            _Relay(_StandardStreams(), read_settings(), RelayRequest(*request.arguments)).run()
    except WeaveError as error:
        print_stderr(error.message)
        return error.exit_status
    return ExitStatus.SUCCESS


if __name__ == "__main__":
    sys.exit(main())
