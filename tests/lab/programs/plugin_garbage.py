"""Sends garbage to a socket of the plugin, with a fixed seed. Runs inside a lab host.

    python -m tests.lab.programs.plugin_garbage SOCKET

Sends non-HTTP bytes, malformed HTTP, and calls with every invalid value in every field. Exits with 0 if each
got a response and none an internal error; otherwise prints the unexpected responses.
"""

from __future__ import annotations

import http.client
import json
import random
import socket
import sys
from collections.abc import Iterator, Mapping
from typing import Any, Final

_BYTES: Final = 10_000
#: Longer than the plugin's deadline for a call.
_TIMEOUT_S: Final = 20.0

_ID: Final = "0badf00d0badf00d0badf00d0badf00d0badf00d0badf00d0badf00d0badf00d"
_ENDPOINT: Final = {"NetworkID": _ID, "EndpointID": _ID}
_POOL: Final = "weave-10.40.0.0/16-10.40.0.0/16"
#: Calls with all fields of the remote driver protocol, as Docker would fill them.
_CALLS: Final[Mapping[str, dict[str, Any]]] = {
    "Plugin.Activate": {},
    "NetworkDriver.GetCapabilities": {},
    "NetworkDriver.AllocateNetwork": {
        "NetworkID": _ID,
        "Options": {"a": "b"},
        "IPv4Data": [],
        "IPv6Data": [],
    },
    "NetworkDriver.FreeNetwork": {"NetworkID": _ID},
    "NetworkDriver.CreateNetwork": {
        "NetworkID": _ID,
        "Options": {"com.docker.network.generic": {"works.weave.multicast": "true"}},
        "IPv4Data": [{"AddressSpace": "weavelocal", "Pool": "10.40.0.0/16"}],
    },
    "NetworkDriver.DeleteNetwork": {"NetworkID": _ID},
    "NetworkDriver.CreateEndpoint": {
        **_ENDPOINT,
        "Interface": {"Address": "10.40.0.77/16", "MacAddress": "02:00:00:00:00:01"},
    },
    "NetworkDriver.EndpointOperInfo": _ENDPOINT,
    "NetworkDriver.DeleteEndpoint": _ENDPOINT,
    "NetworkDriver.Join": {**_ENDPOINT, "SandboxKey": "/var/run/docker/netns/0badf00d", "Options": {}},
    "NetworkDriver.Leave": _ENDPOINT,
    "NetworkDriver.DiscoverNew": {"DiscoveryType": 1, "DiscoveryData": {"Address": "10.0.0.1", "Self": True}},
    "NetworkDriver.DiscoverDelete": {"DiscoveryType": 1, "DiscoveryData": {}},
    "NetworkDriver.ProgramExternalConnectivity": {**_ENDPOINT, "Options": {}},
    "NetworkDriver.RevokeExternalConnectivity": _ENDPOINT,
    "IpamDriver.GetCapabilities": {},
    "IpamDriver.GetDefaultAddressSpaces": {},
    "IpamDriver.RequestPool": {
        "AddressSpace": "weavelocal",
        "Pool": "10.40.0.0/16",
        "SubPool": "10.40.1.0/24",
        "Options": {},
        "V6": False,
    },
    "IpamDriver.ReleasePool": {"PoolID": _POOL},
    "IpamDriver.RequestAddress": {
        "PoolID": _POOL,
        "Address": "10.40.0.77",
        "Options": {"RequestAddressType": "com.docker.network.gateway"},
    },
    "IpamDriver.ReleaseAddress": {"PoolID": _POOL, "Address": "10.40.0.78"},
}

#: Values that are invalid as an address, ID, path, option or list.
_INVALID_VALUES: Final[tuple[Any, ...]] = (
    *(None, True, 5, -1, 1e300, [], {}, [[]], [None], {"": None}, {"\ud800": 1}, [5, "x"]),
    *("", " ", "%d", "..", "a/b", "a\0b", "a\nb", "\ud800", "\U0001f574" * 9, "x" * 5000, "'; DROP TABLE"),
    *("10.40.0.0/99", "10.40.0.300", "fd00::1/64", "weave-1/2-3/4", "weave-10.40.0.1/16-10.40.0.0/8"),
    *("zz:zz:zz:zz:zz:zz", "ff:ff:ff:ff:ff:ff", "00:00:00:00:00:00", "02:00"),
)


def _mutations(good: Any) -> Iterator[Any]:
    """Yield copies of the value with each part, at every depth, removed or replaced by an invalid value."""
    if isinstance(good, dict):
        for key in good:
            yield {other: good[other] for other in good if other != key}
            for part in (*_INVALID_VALUES, *_mutations(good[key])):
                yield {**good, key: part}
    elif isinstance(good, list):
        for part in good:
            yield from ([changed] for changed in _mutations(part))


def _malformed_requests(rng: random.Random) -> Iterator[bytes]:
    """Yield requests that must get a 4xx response."""
    path = b"/NetworkDriver.Join"
    for method in (b"GET", b"PUT", b"DELETE", b"HEAD", b"OPTIONS", b"PATCH", b"NONSENSE"):
        yield method + b" " + path + b" HTTP/1.1\r\nHost: x\r\n\r\n"
    for wrong in (
        b"/",
        b"//",
        b"/NetworkDriver",
        b"/../etc/passwd",
        b"/%00",
        b"/" + b"a" * 7000,
        b"*",
        b"http://x",
    ):
        yield b"POST " + wrong + b" HTTP/1.1\r\nHost: x\r\nContent-Length: 2\r\n\r\n{}"
    yield b"POST " + b"/" + b"a" * 100_000 + b" HTTP/1.1\r\nHost: x\r\n\r\n"
    yield b"POST " + path + b" HTTP/1.1\r\nHost: x\r\nX-Long: " + b"a" * 100_000 + b"\r\n\r\n"
    headers = b"".join(b"X-%d: %s\r\n" % (number, rng.randbytes(8).hex().encode()) for number in range(5000))
    yield b"POST " + path + b" HTTP/1.1\r\n" + headers + b"\r\n"
    for header in (
        *(b"Content-Length: -1", b"Content-Length: x", b"Content-Length: 99999999", b"Transfer-Encoding: x"),
        *(b"no colon", b"\0: \0", b"Content-Length: 2\r\nContent-Length: 3"),
    ):
        yield b"POST " + path + b" HTTP/1.1\r\nHost: x\r\n" + header + b"\r\n\r\n{}"
    yield b"POST " + path + b" HTTP/1.1\r\nHost: x\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\n{}\r\n0\r\n\r\n"
    yield b"POST " + path + b" HTTP/9.9\r\nHost: x\r\n\r\n"
    yield b"POST\r\n\r\n"


def _malformed_bodies() -> Iterator[bytes]:
    """None is a JSON object."""
    yield from (b"{", b"[]", b"null", b"5", b'"x"', b"\xff\xfe", b"\0", b"{}{}", b'{"a":}', b"1" * 5000)
    yield from (b"[" * 100_000, b'{"a":' * 50_000)


class Attack:
    """Sends invalid requests to one plugin socket and collects unexpected responses."""

    def __init__(self, path: str) -> None:
        self._path = path
        self.wrong: list[str] = []

    def send_noise(self, rng: random.Random) -> None:
        """Send random bytes; the plugin only has to close the connection."""
        for _ in range(20):
            self._exchange(rng.randbytes(_BYTES // 20), hangs_up=True)

    def send_odd_http(self, rng: random.Random) -> None:
        for request in _malformed_requests(rng):
            response = self._exchange(request)
            if not response.startswith((b"HTTP/1.1 4", b"HTTP/1.0 4")):
                self.wrong.append(f"{request[:200]!r}: {response[:200]!r}")
        for body in _malformed_bodies():
            self._call("NetworkDriver.Join", body, allowed=(400,))

    def send_spoiled_calls(self) -> None:
        for name, good in _CALLS.items():
            for changed in _mutations(good):
                reply = self._call(name, json.dumps(changed).encode())
                if reply is not None:
                    self._take_back(name, changed, reply)

    def _take_back(self, name: str, body: Mapping[str, Any], reply: Mapping[str, Any]) -> None:
        """Undo a call that succeeded despite its invalid field."""
        if name == "IpamDriver.RequestAddress":
            given = {"PoolID": _POOL, "Address": reply["Address"].partition("/")[0]}
            self._call("IpamDriver.ReleaseAddress", json.dumps(given).encode(), allowed=(200,))
        elif name in ("NetworkDriver.CreateNetwork", "NetworkDriver.CreateEndpoint"):
            self._call(name.replace("Create", "Delete"), json.dumps(body).encode(), allowed=(200,))

    def _call(
        self, name: str, body: bytes, *, allowed: tuple[int, ...] = (200, 400, 404, 500)
    ) -> Mapping[str, Any] | None:
        """Return the response body, or None if the call was rejected."""
        connection = http.client.HTTPConnection("plugin")
        with self._connect() as opened:
            connection.sock = opened
            connection.request("POST", f"/{name}", body)
            response = connection.getresponse()
            text = response.read()
        if response.status not in allowed or b"internal error" in text:
            self.wrong.append(f"{name} {body[:300]!r}: {response.status} {text[:300]!r}")
        if response.status != 200:
            return None
        reply = json.loads(text)
        assert isinstance(reply, dict), text
        return reply

    def _exchange(self, data: bytes, *, hangs_up: bool = False) -> bytes:
        """Send the data and read the response up to the end of its headers."""
        response = b""
        with self._connect() as opened:
            try:
                opened.sendall(data)
                if hangs_up:
                    opened.shutdown(socket.SHUT_WR)
                while b"\r\n\r\n" not in response and (piece := opened.recv(65536)):
                    response += piece
            except (ConnectionResetError, BrokenPipeError):
                pass
        return response

    def _connect(self) -> socket.socket:
        opened = socket.socket(socket.AF_UNIX)
        opened.settimeout(_TIMEOUT_S)
        opened.connect(self._path)
        return opened


def main(path: str) -> int:
    rng = random.Random(path)
    attack = Attack(path)
    attack.send_noise(rng)
    attack.send_odd_http(rng)
    attack.send_spoiled_calls()
    sys.stderr.write("".join(f"{line}\n" for line in attack.wrong))
    return 1 if attack.wrong else 0


if __name__ == "__main__":
    sys.exit(main(*sys.argv[1:]))
