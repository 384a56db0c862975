"""The proxy's listen addresses: a unix socket path, or a TCP address and port. No I/O."""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from typing import Final

from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import is_plain_word
from weave_cli.base.host_port import WILDCARDS, host_of, join_host_port, parse_listener, split_host_port
from weave_cli.net.addresses import is_loopback

ANY_ADDRESS: Final = "0.0.0.0"


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenAddress:
    """A unix socket if `path` is set, otherwise a TCP address and port."""

    path: str | None = None
    address: str = ""
    """The TCP address; empty for all addresses."""
    port: int = 0

    @property
    def is_plain(self) -> bool:
        """Whether `weave env` and `weave config` can pass it through a shell."""
        return is_plain_word(str(self).replace("[", "").replace("]", ""))

    @property
    def is_exposed(self) -> bool:
        """Whether other hosts may reach it."""
        return self.path is None and not is_loopback(self.address)

    def covers(self, other: ListenAddress) -> bool:
        """Whether every client of `other` also reaches this address."""
        wildcards = ("::",) if ":" in other.address else ("", ANY_ADDRESS)
        has_address = self.address in (other.address, *wildcards)
        return has_address and (self.path, self.port) == (other.path, other.port)

    def __str__(self) -> str:
        if self.path is not None:
            return f"unix://{self.path}"
        return f"tcp://{join_host_port(self.address or ANY_ADDRESS, str(self.port))}"


def parse_listen_address(text: str) -> ListenAddress:
    """Parse `unix:///path` or `tcp://address:port`. The scheme is optional. Raises UsageError."""
    if text.startswith(("unix://", "/")):
        path = text.removeprefix("unix://")
        if not path.startswith("/") or path.endswith("/") or "\0" in path:
            raise UsageError(
                f"cannot listen on {text}: the socket path must be absolute",
                hint="For example: unix:///var/run/weave/weave.sock",
            )
        return ListenAddress(path=path)
    scheme, separator, endpoint = text.rpartition("://")
    if scheme.lower() == "tcp" or not separator:
        with suppress(UsageError):
            address, port = parse_listener(endpoint.removesuffix("/"))
            return ListenAddress(address=address if ":" in address else address.lower(), port=port)
    raise UsageError(
        f"cannot listen on {text}: expected unix:///PATH or tcp://ADDRESS:PORT",
        hint="For example: tcp://0.0.0.0:12375 or tcp://[::1]:12375",
    )


def advertise(address: str, host: str) -> str:
    """Return the address for clients to use, with `host` in place of 0.0.0.0 or [::]."""
    scheme, _, endpoint = address.partition("://")
    listening, port = split_host_port(endpoint)
    return f"{scheme}://{join_host_port(host_of(host), port)}" if listening in WILDCARDS else address
