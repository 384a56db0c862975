"""The proxy's listen addresses: a unix socket path, or a TCP address and port. No I/O."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

from weave_cli.base.errors import UsageError
from weave_cli.base.host_port import join_host_port

ANY_ADDRESS: Final = "0.0.0.0"


@dataclass(frozen=True, slots=True, kw_only=True)
class ListenAddress:
    """A unix socket if `path` is set, otherwise a TCP address and port."""

    path: str | None = None
    address: str = ""
    """Empty for all addresses."""
    port: int = 0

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
    try:
        parts = urlsplit(text if "://" in text else f"tcp://{text}")
        port = parts.port
    except ValueError:
        parts, port = urlsplit(""), None
    if parts.scheme != "tcp" or not port or parts.path not in ("", "/"):
        raise UsageError(
            f"cannot listen on {text}: expected unix:///PATH or tcp://ADDRESS:PORT",
            hint="For example: tcp://0.0.0.0:12375",
        )
    return ListenAddress(address=parts.hostname or "", port=port)


def advertise(address: str, host: str) -> str:
    """Return the address for clients to use, with `host` in place of 0.0.0.0."""
    scheme, _, rest = address.partition("://")
    if not rest.startswith(f"{ANY_ADDRESS}:"):
        return address
    return f"{scheme}://{host}{rest.removeprefix(ANY_ADDRESS)}"
