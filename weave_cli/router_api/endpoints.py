"""The calls of the router's HTTP API as values: what to send, and how to parse the response. No I/O.

`RouterClient` and `AsyncRouterClient` send them; `weave_cli.router.http` serves them. Every client imports
this module, so calls that need further types have their own, such as network_calls.py.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar
from urllib.parse import quote, urlencode

from weave_cli.base.constants import ANONYMOUS_OWNER
from weave_cli.base.peer_names import PeerName
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.router_api import responses
from weave_cli.router_api.responses import AllocatorStatus, NameRecord, RejoinResult, Response, RouterInstance

T_co = TypeVar("T_co", covariant=True)

Form = tuple[tuple[str, str], ...]

JSON_TYPE: Final = "application/json"

#: Changes when the router restarts, which tells clients to register their DNS names again.
INSTANCE_HEADER: Final = "X-Weave-Instance"
#: In a request, asks a router that is starting to refuse it. In a response, marks that refusal.
IF_READY_HEADER: Final = "X-Weave-If-Ready"
#: The User-Agent of weave's commands.
COMMAND_AGENT: Final = "weave"
#: The User-Agent of the plugin and the proxy.
DAEMON_AGENT: Final = "weave-daemon"
#: The name under which a daemon waits for the router to stop, without appearing in its report.
UNLISTED_DAEMON: Final = "unlisted"


@dataclass(frozen=True, slots=True, kw_only=True)
class Call(Generic[T_co]):
    """A request to the router's API, with the function that reads its response.

    `path` is already URL-quoted; `form` goes into the body, or into the query of a GET or DELETE.
    """

    method: str
    path: str
    form: Form = ()
    accept: str | None = None
    is_blocking: bool = False
    """The router may take indefinitely long to respond, so there is no read timeout."""
    read: Callable[[Response], T_co]
    """Returns the result of the call; raises RouterError."""

    @property
    def target(self) -> str:
        """Path and query, for the request line."""
        in_query = self.form and self.method in ("GET", "DELETE")
        return f"{self.path}?{urlencode(self.form)}" if in_query else self.path

    @property
    def body(self) -> str | None:
        """The form of a POST or PUT; None for other methods."""
        return urlencode(self.form) if self.method in ("POST", "PUT") else None

    @property
    def headers(self) -> dict[str, str]:
        headers = {"Accept": self.accept} if self.accept else {}
        if self.body is not None:
            headers["Content-Type"] = "application/x-www-form-urlencoded"
        return headers


def get_status(topics: Sequence[str] = ()) -> Call[Response]:
    """The page for `weave status TOPIC...`: 503 until the router is ready, 404 if there is none."""
    return Call(method="GET", path=make_path("status", *topics), read=lambda response: response)


def get_allocator_status() -> Call[AllocatorStatus]:
    """The state of the allocator."""
    return Call(method="GET", path="/ipinfo/status", read=responses.read_allocator_status)


def get_dns_listener() -> Call[str]:
    """The listen address of weaveDNS, as ADDRESS:PORT."""
    return Call(method="GET", path="/dns-address-port", read=responses.read_text)


def put_dns_port(*, is_published: bool) -> Call[None]:
    """Report whether a container publishes port 53 on all addresses. weaveDNS then frees that port."""
    form = (("published", "true" if is_published else "false"),)
    return Call(method="PUT", path="/dns-port", form=form, read=responses.check_present)


def get_report(template: str | None = None) -> Call[str]:
    """The report as JSON, or through a Go template."""
    if template is None:
        return Call(method="GET", path="/report", accept=JSON_TYPE, read=responses.read_text)
    return Call(method="GET", path="/report", form=(("format", template),), read=responses.read_text)


def get_own_name() -> Call[PeerName]:
    form = (("format", "{{.Router.Name}}"),)
    return Call(method="GET", path="/report", form=form, read=responses.read_peer_name)


def connect(peers: Iterable[str], *, replace: bool) -> Call[None]:
    """Add targets, or replace all; the error names peers that cannot be resolved."""
    form = (*_flags(replace=replace), *(("peer", peer) for peer in peers))
    return Call(method="POST", path="/connect", form=form, read=responses.check)


def forget(peers: Iterable[str]) -> Call[None]:
    """Remove targets, written as they were passed to `connect`; unknown ones are ignored."""
    form = tuple(("peer", peer) for peer in peers)
    return Call(method="POST", path="/forget", form=form, read=responses.check)


def rejoin() -> Call[RejoinResult]:
    """Resolve the conflict that keeps this host out of the mesh."""
    return Call(method="POST", path="/rejoin", read=responses.read_rejoin_result)


def get_contact() -> Call[RouterInstance]:
    """The router's instance ID and DNS domain."""
    return Call(method="GET", path="/domain", read=responses.read_contact)


def get_default_subnet() -> Call[Cidr]:
    """The subnet for requests that specify none. Raises NoAllocator."""
    return Call(method="GET", path="/ipinfo/defaultsubnet", read=responses.read_cidr)


def find_subnet6(cidr: Cidr | None = None) -> Call[Cidr | None]:
    """The IPv6 subnet paired with the CIDR's subnet (None: the default one); None without `--ipv6`."""
    return Call(method="GET", path=make_path("ipinfo", "ipv6subnet", *_parts(cidr)), read=responses.find_cidr)


def wait_for_ring() -> Call[None]:
    """Wait until the peers agree on the division of the address range. Raises NoAllocator."""
    return Call(method="GET", path="/ring", is_blocking=True, read=responses.check_allocator)


def allocate(
    subnet: Cidr | None = None, *, ident: str = ANONYMOUS_OWNER, check_alive: bool = False
) -> Call[Cidr]:
    """Allocate an address in the subnet (None: the default one), waiting if needed. Raises NoAllocator.

    The owner of an anonymous address is the address itself.
    """
    return Call(
        method="POST",
        path=make_path("ip", ident, *_parts(subnet)),
        form=_flags(check_alive=check_alive),
        is_blocking=True,
        read=responses.read_cidr,
    )


def claim(
    cidr: Cidr,
    *,
    ident: str = ANONYMOUS_OWNER,
    no_error_on_unknown: bool = False,
    check_alive: bool = False,
    local_only: bool = False,
) -> Call[None]:
    """Assign a specific address to `ident`. Raises RequestRefused if it is in use, or NoAllocator.

    local_only: do not take it from another host, which may have reserved it for a stopped container.
    """
    return Call(
        method="PUT",
        path=make_path("ip", ident, *_parts(cidr)),
        form=_flags(noErrorOnUnknown=no_error_on_unknown, check_alive=check_alive, local_only=local_only),
        is_blocking=True,
        read=responses.check_allocator,
    )


def find_owned(ident: str, subnet: Cidr | None = None) -> Call[tuple[Cidr, ...]]:
    """The addresses of `ident` in the subnet (None: the default one); empty without an allocator."""
    return Call(method="GET", path=make_path("ip", ident, *_parts(subnet)), read=responses.read_cidrs)


def list_owned() -> Call[dict[str, tuple[Cidr, ...]]]:
    """All addresses in use on this host, by owner; empty without an allocator."""
    return Call(method="GET", path="/ip", accept=JSON_TYPE, read=responses.read_owned)


def release(ident: str, address: int) -> Call[None]:
    """Release an address. Raises RouterError if it does not belong to `ident`."""
    return Call(method="DELETE", path=make_path("ip", ident, format_address(address)), read=responses.check)


def release_all(ident: str) -> Call[bool]:
    """Release all addresses of an owner; False if it has none."""
    return Call(method="DELETE", path=make_path("ip", ident), read=responses.read_released)


def release_anonymous(address: int) -> Call[bool]:
    """Release an address that Docker requested; False if it was not allocated.

    The router reuses it last, because its container may start again. There is no timeout: an abandoned
    release could take effect after the next claim.
    """
    path = make_path("ip", format_address(address))
    return Call(
        method="DELETE",
        path=path,
        form=(("reuse-last", "true"),),
        is_blocking=True,
        read=responses.read_released,
    )


def inquire(want: str, about: Iterable[str] = ()) -> Call[list[dict[str, Any]]]:
    """Query all peers. Returns `name`, `nickname` and `content` of each; no content without a response."""
    form = tuple(("about", argument) for argument in about)
    return Call(
        method="GET",
        path=make_path("inquiry", want),
        form=form,
        accept=JSON_TYPE,
        read=responses.read_json,
    )


def leave() -> Call[None]:
    """Permanently transfer all address ranges to another peer; does nothing without an allocator."""
    return Call(method="DELETE", path="/peer", read=responses.check_present)


def take_over(peer: str) -> Call[tuple[str, int | None]]:
    """Take over the address ranges of a dead peer, by nickname or peer name.

    Raises RouterError for a peer that is alive.
    """
    return Call(method="DELETE", path=make_path("peer", peer), read=responses.read_takeover)


def register_daemon(daemon: str, details: Iterable[tuple[str, str]], instance: str) -> Call[bool]:
    """List `plugin` or `proxy` in the router's report while the call is open.

    Returns False when the router stops, and True as soon as its instance ID differs from this one.
    """
    form = (*details, ("instance", instance))
    path = make_path("daemon", daemon)
    return Call(method="PUT", path=path, form=form, is_blocking=True, read=responses.read_is_reset)


def expose(cidr: Cidr, *, masquerades: bool, allow_from: Iterable[Cidr] = ()) -> Call[None]:
    """Give the host a persistent address on the network; with `masquerades`, also add NAT rules."""
    form = (*_flags(skipNAT=not masquerades), *(("allow-from", str(source)) for source in allow_from))
    return Call(method="POST", path=make_path("expose", *_parts(cidr)), form=form, read=responses.check)


def hide(cidr: Cidr) -> Call[None]:
    """Remove an exposed address from the host; succeeds if the host does not have it."""
    return Call(method="DELETE", path=make_path("expose", *_parts(cidr)), read=responses.check)


def ensure_isolated_network(key: str) -> Call[None]:
    """Create the devices of an isolated network on this host."""
    return Call(method="PUT", path=make_path("realm", key), is_blocking=True, read=responses.check)


def drop_isolated_network(key: str) -> Call[None]:
    """Remove the devices of an isolated network unless containers use them. Idempotent."""
    return Call(method="DELETE", path=make_path("realm", key), read=responses.check_present)


def add_name(
    container: str,
    address: int,
    fqdn: str,
    *,
    check_alive: bool = False,
    keep: bool = False,
) -> Call[None]:
    """Register a DNS name; one outside the domain is ignored.

    keep: the name survives a restart of the router, as long as the container has the address.
    """
    path = make_path("name", container, format_address(address))
    form = (("fqdn", fqdn), *_flags(check_alive=check_alive, keep=keep))
    return Call(method="PUT", path=path, form=form, read=responses.check)


def remove_names(
    container: str, address: int | None = None, *, fqdn: str | None = None, must_store: bool = False
) -> Call[None]:
    """Remove a container's DNS names, optionally filtered by address and FQDN. Idempotent.

    must_store: fail if a restart of the router would bring a name back.
    """
    parts = () if address is None else (format_address(address),)
    name = (("fqdn", fqdn),) if fqdn else ()
    form = (*name, *_flags(must_store=must_store))
    return Call(method="DELETE", path=make_path("name", container, *parts), form=form, read=responses.check)


def list_names() -> Call[list[NameRecord]]:
    """All active DNS names that the router knows, including those of its peers."""
    return Call(
        method="GET", path="/name", form=_flags(ipv6=True), accept=JSON_TYPE, read=responses.read_names
    )


def make_path(*parts: str) -> str:
    return "/" + "/".join(quote(part, safe=":") for part in parts)


def _parts(cidr: Cidr | None) -> tuple[str, ...]:
    return () if cidr is None else (format_address(cidr.address), str(cidr.prefix_len))


def _flags(**flags: bool) -> Form:
    """Form fields for the flags that are set; `check_alive` becomes `check-alive`."""
    return tuple((name.replace("_", "-"), "true") for name, is_set in flags.items() if is_set)
