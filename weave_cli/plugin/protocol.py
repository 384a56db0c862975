"""Docker's remote driver protocol: parses requests and builds replies.

Requests are decoded JSON objects, replies are dicts to be encoded. Fields that are not named here are
ignored. The protocol is documented with libnetwork in github.com/moby/moby.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from weave_cli.base.constants import guest_link
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.json_values import Json, JsonError
from weave_cli.engine.container_values import INTERFACE_NAME_OPTION, MAC_OPTION
from weave_cli.net.addresses import (
    Cidr,
    Cidr6,
    format_address,
    is_ipv6,
    parse_address,
    parse_address6,
    parse_any_cidr,
    parse_cidr,
    parse_subnet,
)
from weave_cli.net.container_isolation import POOL_ID_SUFFIX, isolates_containers
from weave_cli.net.ipv6 import parse_subnet6

Body = Mapping[str, Any]
Reply = dict[str, Any]

#: Name of the interface in the container; Docker appends a number: `ethwe0`.
INTERFACE_PREFIX: Final = "ethwe"

#: Pool ID of networks that weave 1.4 created; means the default subnet.
OLD_POOL_ID: Final = "weavepool"

_GENERIC: Final = "com.docker.network.generic"
_INTERNAL: Final = "com.docker.network.internal"
_GATEWAY: Final = "com.docker.network.gateway"
_ADDRESS_TYPE: Final = "RequestAddressType"
_ENDPOINT_NAME: Final = "com.docker.network.endpoint.name"
_SYSCTLS: Final = "com.docker.network.endpoint.sysctls"
_FIRST_INTERFACES: Final = ("eth0", f"{INTERFACE_PREFIX}0")
_CONNECTED_ROUTE: Final = 1

#: Docker's IDs have 64 hex digits. They become interface names, in which the kernel would expand `%d`.
_ID = re.compile(r"[0-9A-Za-z_-]{1,128}", re.ASCII)
_MAC = re.compile(r"[0-9a-fA-F]{2}(:[0-9a-fA-F]{2}){5}", re.ASCII)
_INTERFACE_NAME = re.compile(r"(?!\.{1,2}\Z)[!-$&-.0-9;-~]{1,15}")
#: From Docker 29, this asks for any subnet of that size. A shorter prefix covers real addresses too.
_UNSPECIFIED = re.compile(r"(0\.0\.0\.0|::)/([89]|\d{2,3})", re.ASCII)
_DISABLE_IPV6 = re.compile(r"net\.ipv6\.conf\.[^.]+\.disable_ipv6=\s*(-?\d{1,10})", re.ASCII)
_POOL_ID = re.compile(r"weave-([0-9a-f:./]+)-([0-9a-f:./]+)", re.ASCII)


class BadRequestError(WeaveError):
    """A request is malformed, and so cannot be Docker's. The response has status 400."""


class Pool(NamedTuple):
    """A subnet, and the range in it to allocate from. Docker stores only the ID."""

    subnet: Cidr
    ip_range: Cidr

    @property
    def id(self) -> str:
        return f"weave-{self.subnet}-{self.ip_range}"

    @property
    def is_ipv6(self) -> bool:
        return isinstance(self.subnet, Cidr6)


class PoolRequest(NamedTuple):
    """RequestPool: `{"AddressSpace":..,"Pool":"10.40.0.0/16","SubPool":"","Options":{},"V6":false}`."""

    subnet: Cidr | None
    ip_range: Cidr | None
    is_ipv6: bool = False
    isolates_containers: bool = False


class AddressRequest(NamedTuple):
    """RequestAddress: `{"PoolID":..,"Address":"","Options":{"RequestAddressType":..}|null}`."""

    pool: Pool | None
    """The pool to allocate from; None for the default subnet, in networks that weave 1.4 created."""
    address: int | None
    is_gateway: bool
    container_name: str = ""
    """The container's name, which Docker 29.0 and later send."""
    isolates_containers: bool = False


class CreateNetworkRequest(NamedTuple):
    """CreateNetwork: `{"NetworkID":..,"Options":{..generic..},"IPv4Data":[{"AddressSpace":..}]}`."""

    network_id: str
    options: Mapping[str, object]
    """The user's driver options, which network_config parses."""
    address_spaces: tuple[str, ...]
    is_internal: bool = False


class CreateEndpointRequest(NamedTuple):
    """CreateEndpoint: `{"NetworkID":..,"EndpointID":..,"Interface":{"Address":"A/P","MacAddress":..}}`."""

    network_id: str
    endpoint_id: str
    cidr: str
    """The endpoint's address as Docker sent it; may be empty."""
    mac: str | None
    option_mac: str | None = None
    """The value of MAC_OPTION."""
    interface_name: str = ""
    """The interface's name in the container. If empty, Docker appends a number to INTERFACE_PREFIX."""
    address6: int | None = None
    options: Mapping[str, str] = {}
    """The options whose values are text, which include those of `--driver-opt`."""

    @property
    def address(self) -> int | None:
        """The IPv4 address in `cidr`, if any."""
        try:
            return parse_cidr(self.cidr).address
        except UsageError:
            return None

    @property
    def disables_ipv6(self) -> bool:
        """Whether the endpoint's sysctls turn IPv6 off. Docker applies them in order."""
        values = _DISABLE_IPV6.findall(self.options.get(_SYSCTLS, ""))
        return bool(values) and int(values[-1]) != 0


class JoinRequest(NamedTuple):
    """Join: `{"NetworkID":..,"EndpointID":..,"SandboxKey":"/var/run/docker/netns/.."}`."""

    network_id: str
    endpoint_id: str
    sandbox: str


def has_body(method: str) -> bool:
    """Whether Docker's requests for a method, such as `NetworkDriver.Join`, have a body."""
    return method.partition(".")[2] not in ("Activate", "GetCapabilities", "GetDefaultAddressSpaces")


def parse_pool_request(body: Body) -> PoolRequest:
    """Parse the body of RequestPool. Raises UsageError for an invalid subnet or range."""
    pool = _text(body, "Pool")
    sub_pool = _text(body, "SubPool")
    ipv6 = bool(body.get("V6")) or is_ipv6(pool)
    parse = parse_subnet6 if ipv6 else parse_subnet
    subnet = parse(pool) if pool else None
    if subnet and _UNSPECIFIED.fullmatch(str(subnet)):
        raise UsageError(
            f"weave cannot choose a subnet of a given size ({subnet})",
            hint="Give its address too, or use 'weave network create'.",
        )
    ip_range = None
    if sub_pool:
        if subnet is None:
            raise UsageError(f"address range {sub_pool} without a subnet", hint="Add --subnet.")
        ip_range = parse(sub_pool)
        if ip_range.prefix_len < subnet.prefix_len or ip_range.address not in subnet.network:
            raise UsageError(f"address range {ip_range} is not within subnet {subnet}")
    return PoolRequest(subnet, ip_range, ipv6, isolates_containers(_object(body, "Options")))


def parse_address_request(body: Body) -> AddressRequest:
    """Parse the body of RequestAddress. Raises UsageError for an unknown pool id or an invalid address."""
    address = _text(body, "Address")
    options: Body = Json(body.get("Options")).read_or(Json.fields, {})
    pool = parse_pool_id(_text(body, "PoolID"))
    parse = parse_address6 if pool and pool.is_ipv6 else parse_address
    return AddressRequest(
        pool=pool,
        address=parse(address) if address else None,
        is_gateway=options.get(_ADDRESS_TYPE) == _GATEWAY,
        container_name=_text(options, _ENDPOINT_NAME),
        isolates_containers=_text(body, "PoolID").endswith(POOL_ID_SUFFIX),
    )


def parse_pool_id(text: str) -> Pool | None:
    """Parse a pool ID; None for that of weave 1.4. Raises UsageError for an unknown ID."""
    if text == OLD_POOL_ID:
        return None
    match = _POOL_ID.fullmatch(text.removesuffix(POOL_ID_SUFFIX))
    if not match:
        raise UsageError(f"unknown pool id: {text!r}")
    parse = parse_subnet6 if is_ipv6(text) else parse_cidr
    return Pool(subnet=parse(match[1]), ip_range=parse(match[2]))


def parse_create_network(body: Body) -> CreateNetworkRequest:
    options = _object(_object(body, "Options"), _GENERIC)
    rows: list[Json] = Json(body.get("IPv4Data")).read_or(Json.elements, [])
    data = [pool for row in rows if (pool := row.read_or(Json.fields, None)) is not None]
    return CreateNetworkRequest(
        network_id=read_network_id(body),
        options=dict(options),
        address_spaces=tuple(_text(row, "AddressSpace") for row in data),
        is_internal=Json(_object(body, "Options").get(_INTERNAL)).is_true,
    )


def parse_create_endpoint(body: Body) -> CreateEndpointRequest:
    """Parse the body of CreateEndpoint.

    Raises UsageError if Docker expects the driver to choose the address.
    """
    try:
        interface = Json(body.get("Interface")).fields()
    except JsonError:
        raise UsageError("endpoints without an address are not supported") from None
    return CreateEndpointRequest(
        network_id=read_network_id(body) if body.get("NetworkID") else "",
        endpoint_id=read_endpoint_id(body),
        cidr=_text(interface, "Address"),
        mac=_mac(interface),
        option_mac=_option_mac(body),
        interface_name=_interface_name(body),
        address6=parse_any_cidr(cidr6).address if (cidr6 := _text(interface, "AddressIPv6")) else None,
        options=Json(_object(body, "Options")).text_fields(),
    )


def parse_join(body: Body) -> JoinRequest:
    return JoinRequest(
        network_id=read_network_id(body) if body.get("NetworkID") else "",
        endpoint_id=read_endpoint_id(body),
        sandbox=_text(body, "SandboxKey"),
    )


def read_network_id(body: Body) -> str:
    """Return a request's network ID. Raises BadRequestError for an invalid id."""
    return _id(body, "NetworkID")


def read_endpoint_id(body: Body) -> str:
    """Return a request's endpoint ID.

    Raises BadRequestError for an id that cannot be part of an interface name.
    """
    return _id(body, "EndpointID")


def read_release(body: Body) -> tuple[str, str]:
    """Pool id and address of ReleaseAddress, unparsed, because a release must not fail."""
    return _text(body, "PoolID"), _text(body, "Address")


def pool_reply(pool: Pool, id_suffix: str = "") -> Reply:
    """Build the reply to RequestPool.

    The gateway is a placeholder, the network address: a real one would cost an address on each host.
    """
    return {"PoolID": pool.id + id_suffix, "Pool": str(pool.subnet), "Data": {_GATEWAY: str(pool.subnet)}}


def address_reply(address: int, prefix_len: int) -> Reply:
    return {"Address": f"{format_address(address)}/{prefix_len}", "Data": None}


def endpoint_reply(request: CreateEndpointRequest, mac: str) -> Reply:
    """Build the reply to CreateEndpoint.

    Contains the MAC address only if Docker did not set one: Docker rejects a reply that repeats it.
    """
    return {"Interface": {} if request.mac else {"MacAddress": mac}}


def join_reply(endpoint_id: str, *, multicast_route: str | None) -> Reply:
    """Build the reply to Join.

    It has no gateway, so Docker adds a second interface for traffic to the outside.
    """
    route = {"Destination": multicast_route, "RouteType": _CONNECTED_ROUTE, "NextHop": ""}
    return {
        "InterfaceName": {"SrcName": guest_link(endpoint_id), "DstPrefix": INTERFACE_PREFIX},
        "StaticRoutes": [route] if multicast_route else [],
        "Gateway": "",
        "GatewayIPv6": "",
        "DisableGatewayService": False,
    }


def choose_name(reply: Reply, name: str) -> bool:
    """Put the user's interface name into the reply to Join. Returns False if it needs Docker 29.8 or later.

    Older engines ignore DstName. They append the lowest free number to DstPrefix, usually 0.
    """
    if name not in _FIRST_INTERFACES:  # if another network has that name, an exact name fails the start
        reply["InterfaceName"]["DstName"] = name
    if len(name) == 1 or not name.endswith("0"):
        return False
    reply["InterfaceName"]["DstPrefix"] = name[:-1]
    return True


def _text(body: Body, key: str) -> str:
    value = Json(body.get(key))
    text = "" if value.is_null else value.read_or(Json.text, None)
    # This also rejects lone surrogates, which the journal could not store.
    if text is None or not text.isprintable():
        raise BadRequestError(f"{key} is not a string: {value!r:.80}")
    return text


def _option_mac(body: Body) -> str | None:
    """Return the MAC address in the endpoint's options, if it is in colon notation.

    Ignores other formats: Docker puts its own MAC address there in base64.
    """
    try:
        return Json(body.get("Options"))[MAC_OPTION].text(pattern=_MAC)
    except JsonError:
        return None


def _interface_name(body: Body) -> str:
    """Return the interface name in the endpoint's options; empty if there is none.

    Raises UsageError for a name that the kernel would reject, because Docker's error is less clear.
    """
    name = _text(_object(body, "Options"), INTERFACE_NAME_OPTION)
    if name and not _INTERFACE_NAME.fullmatch(name):
        raise UsageError(
            f"invalid interface name {name!r}",
            hint="Use up to 15 characters, without spaces, slashes or colons.",
        )
    return name


def _mac(interface: Body) -> str | None:
    mac = _text(interface, "MacAddress")
    if mac and not _MAC.fullmatch(mac):
        raise BadRequestError(f"invalid MacAddress: {mac!r:.80}")
    return mac or None


def _id(body: Body, key: str) -> str:
    if not (value := _text(body, key)):
        raise BadRequestError(f"{key} is missing")
    if not _ID.fullmatch(value):
        raise BadRequestError(f"invalid {key}: {value!r:.80}")
    return value


def _object(body: Body, key: str) -> Body:
    value = Json(body.get(key))
    try:
        return {} if value.is_null else value.fields()
    except JsonError:
        raise BadRequestError(f"{key} is not an object: {value!r:.80}") from None
