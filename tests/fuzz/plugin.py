"""Docker's requests to the plugin: each is parsed, or rejected with an error message.

The JSON value is built from the bytes here, because the fuzzer cannot instrument Python's JSON parser.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from itertools import islice
from typing import Any, Final

from weave_cli.base.errors import WeaveError
from weave_cli.plugin import protocol

_READERS: Final[tuple[Callable[[Mapping[str, Any]], object], ...]] = (
    protocol.parse_pool_request,
    protocol.parse_address_request,
    protocol.parse_create_network,
    protocol.parse_create_endpoint,
    protocol.parse_join,
    protocol.read_network_id,
    protocol.read_endpoint_id,
    protocol.read_release,
)
_KEYS: Final = (
    "Pool",
    "SubPool",
    "V6",
    "PoolID",
    "Address",
    "Options",
    "RequestAddressType",
    "NetworkID",
    "EndpointID",
    "com.docker.network.generic",
    "works.weave.multicast",
    "IPv4Data",
    "AddressSpace",
    "Interface",
    "MacAddress",
    "SandboxKey",
)
_MAX_DEPTH: Final = 4
_TEXT, _OBJECT, _LIST = 3, 4, 5


def seeds() -> list[bytes]:
    def text(key: str, value: str) -> bytes:
        return bytes((_KEYS.index(key), _TEXT, len(value))) + value.encode()

    network, endpoint = text("NetworkID", "n1"), text("EndpointID", "e1")
    pool = text("Pool", "10.40.0.0/16") + text("SubPool", "10.40.1.0/24")
    gateway = bytes((_KEYS.index("Options"), _OBJECT, 1)) + text(
        "RequestAddressType", "com.docker.network.gateway"
    )
    address = text("PoolID", "weave-10.40.0.0/16-10.40.1.0/24") + text("Address", "10.40.1.7") + gateway
    generic = bytes(
        (_KEYS.index("Options"), _OBJECT, 1, _KEYS.index("com.docker.network.generic"), _OBJECT, 1)
    )
    multicast = generic + text("works.weave.multicast", "true")
    data = bytes((_KEYS.index("IPv4Data"), _LIST, 1, _OBJECT, 1)) + text("AddressSpace", "weave")
    interface = bytes((_KEYS.index("Interface"), _OBJECT, 2))
    interface += text("Address", "10.40.1.7/16") + text("MacAddress", "02:00:00:00:00:01")
    return [
        b"\x00" + pool,
        b"\x01" + address,
        b"\x02" + network + multicast + data,
        b"\x03" + network + endpoint + interface,
        b"\x04" + network + endpoint + text("SandboxKey", "/var/run/docker/netns/1"),
        b"\x05" + network,
        b"\x06" + endpoint,
        b"\x07" + address,
    ]


def check(data: bytes) -> None:
    raw = iter(data)
    reader = _READERS[next(raw, 0) % len(_READERS)]
    body: dict[str, Any] = {}
    for key in raw:
        body[_KEYS[key % len(_KEYS)]] = _value(raw, 0)
    try:
        request = reader(body)
    except WeaveError as error:
        assert str(error)
        return
    if isinstance(request, protocol.AddressRequest) and request.pool is not None:
        assert protocol.parse_pool_id(request.pool.id) == request.pool


def _value(data: Iterator[int], depth: int) -> Any:
    """Build a JSON value from bytes: the kind, then a number, count or length, then the content."""
    kind, number = next(data, 0), next(data, 0)
    match kind % 6:
        case 0:
            return None
        case 1:
            return bool(number & 1)
        case 2:
            return number if number < 128 else number * 1e300
        case 3:
            # JSON strings can contain lone surrogates, so they need not be valid Unicode.
            return bytes(islice(data, number)).decode("utf-8", "surrogateescape")
        case 4 if depth < _MAX_DEPTH:
            return {_KEYS[next(data, 0) % len(_KEYS)]: _value(data, depth + 1) for _ in range(number % 8)}
        case 5 if depth < _MAX_DEPTH:
            return [_value(data, depth + 1) for _ in range(number % 8)]
    return []
