"""RouterClient: the router's HTTP API for the command line. Blocking; knows no Docker and prints nothing.

It rests on http.client rather than on requests, whose import alone costs more than all of `weave dns-args`.
"""

from __future__ import annotations

import http.client
import socket
from collections.abc import Callable
from typing import Concatenate, Final, ParamSpec, TypeVar

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import RouterError, describe_error
from weave_cli.net.addresses import Cidr
from weave_cli.router_api import endpoints
from weave_cli.router_api.endpoints import Call
from weave_cli.router_api.responses import Answer, NoAllocator
from weave_cli.router_api.ways import find_control_socket

P = ParamSpec("P")
T = TypeVar("T")

_CONNECT_TIMEOUT_S: Final = 3.0
_ANSWER_TIMEOUT_S: Final = 60.0


class RouterUnreachable(RouterError):
    """Nobody answers at the router's address: it is not running, or not yet."""

    code = Code.ROUTER_UNREACHABLE


def _method(endpoint: Callable[P, Call[T]]) -> Callable[Concatenate[RouterClient, P], T]:
    """A method that sends the call, with the same arguments."""

    def send(client: RouterClient, /, *arguments: P.args, **options: P.kwargs) -> T:
        return client.send(endpoint(*arguments, **options))

    return send


class RouterClient:
    """One connection per call: every command makes one or two. Most methods are described in `endpoints`."""

    def __init__(self, address: str) -> None:
        """address: `ip:port` of the API."""
        self._address = address

    get_status = _method(endpoints.get_status)
    get_report = _method(endpoints.get_report)
    connect = _method(endpoints.connect)
    forget = _method(endpoints.forget)
    inquire = _method(endpoints.inquire)
    leave = _method(endpoints.leave)
    take_over = _method(endpoints.take_over)
    wait_for_ring = _method(endpoints.wait_for_ring)
    allocate = _method(endpoints.allocate)
    find_owned = _method(endpoints.find_owned)
    default_subnet = _method(endpoints.get_default_subnet)
    find_subnet6 = _method(endpoints.find_subnet6)
    list_owned = _method(endpoints.list_owned)
    release = _method(endpoints.release)
    release_all = _method(endpoints.release_all)
    expose = _method(endpoints.expose)
    hide = _method(endpoints.hide)
    list_networks = _method(endpoints.list_networks)
    create_network = _method(endpoints.create_network)
    remove_network = _method(endpoints.remove_network)
    add_name = _method(endpoints.add_name)
    remove_names = _method(endpoints.remove_names)

    def is_ready(self) -> bool:
        """Does it answer, and is all of it up?"""
        try:
            return self.get_status().status == 200
        except RouterUnreachable:
            return False

    def find_domain(self) -> str | None:
        """weaveDNS's domain with final dot; None when weaveDNS is switched off."""
        return self.send(endpoints.get_contact()).domain

    def has_allocator(self) -> bool:
        """False when the router was launched without addresses to give out."""
        try:
            self.send(endpoints.get_default_subnet())
        except NoAllocator:
            return False
        return True

    def claim(self, ident: str, cidr: Cidr, *, check_alive: bool, no_error_on_unknown: bool = False) -> None:
        """Make this address `ident`'s; without an allocator nobody else gives it out, so all is well."""
        try:
            self.send(
                endpoints.claim(
                    cidr, ident=ident, check_alive=check_alive, no_error_on_unknown=no_error_on_unknown
                )
            )
        except NoAllocator:
            pass

    def send(self, call: Call[T]) -> T:
        """The result of the call. Raises RouterUnreachable without an answer, RouterError if refused."""
        connection = None
        try:
            connection = self._connect()
            connection.sock.settimeout(None if call.is_waiting else _ANSWER_TIMEOUT_S)
            connection.request(call.method, call.target, body=call.body, headers=call.headers)
            response = connection.getresponse()
            answer = Answer(status=response.status, text=response.read().decode("utf-8", "replace"))
        except (OSError, http.client.HTTPException) as error:
            reason = getattr(error, "strerror", None) or describe_error(error)
            raise RouterUnreachable(
                f"the router does not answer at {self._address}: {reason}",
                hint="Is it running? Start it with 'weave launch'; 'docker logs weave' shows what it says.",
            ) from error
        finally:
            if connection is not None:
                connection.close()
        return call.read(answer)

    def _connect(self) -> http.client.HTTPConnection:
        path = find_control_socket(self._address)
        if path is not None:
            way: http.client.HTTPConnection = _SocketConnection(path)
            try:
                way.connect()
            except OSError:  # nobody listens there any more, or it is not for us
                way.close()
            else:
                return way
        host, _, port = self._address.rpartition(":")
        way = http.client.HTTPConnection(host.strip("[]"), int(port), timeout=_CONNECT_TIMEOUT_S)
        way.connect()
        return way


class _SocketConnection(http.client.HTTPConnection):
    def __init__(self, path: str) -> None:
        super().__init__("localhost", timeout=_CONNECT_TIMEOUT_S)
        self._path = path

    def connect(self) -> None:
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(_CONNECT_TIMEOUT_S)
        self.sock.connect(self._path)
