"""The calls of the router's HTTP API as values: what to send, and how to read the answer. No I/O.

`RouterClient` and `AsyncRouterClient` send them; `weave_cli.router.http` answers.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Final, Generic, TypeVar
from urllib.parse import quote, urlencode

from weave_cli.base.names import ANONYMOUS_OWNER, PeerName
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.router_api import responses as answers
from weave_cli.router_api.responses import Answer, Contact, MeshWideNetwork, NameRecord

T_co = TypeVar("T_co", covariant=True)

Form = tuple[tuple[str, str], ...]

_JSON: Final = "application/json"

#: On every answer of our router: changes when its process does, so names must be registered again.
INSTANCE_HEADER: Final = "X-Weave-Instance"


@dataclass(frozen=True, slots=True, kw_only=True)
class Call(Generic[T_co]):
    """`path` is quoted already; `form` goes into the body, or into the query of a GET or DELETE."""

    method: str
    path: str
    form: Form = ()
    accept: str | None = None
    is_waiting: bool = False
    """The router answers when it can, perhaps never: no read timeout."""
    read: Callable[[Answer], T_co]
    """Returns the result of the call; raises RouterError."""

    @property
    def target(self) -> str:
        """Path and query, as the request line has them."""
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


def get_status(topics: Sequence[str] = ()) -> Call[Answer]:
    """The page for `weave status TOPIC...`: 503 until the router is ready, 404 if there is none."""
    return Call(method="GET", path=_path("status", *topics), read=lambda answer: answer)


def get_allocator_status() -> Call[str | None]:
    """What the status says of the allocator; None without one."""
    return Call(method="GET", path="/status", read=answers.read_allocator_status)


def get_dns_listener() -> Call[str]:
    """Where the router answers DNS requests, as ADDRESS:PORT."""
    return Call(method="GET", path="/dns-address-port", read=answers.read_text)


def get_report(template: str | None = None) -> Call[str]:
    """The report as JSON, or through a Go template."""
    if template is None:
        return Call(method="GET", path="/report", accept=_JSON, read=answers.read_text)
    return Call(method="GET", path="/report", form=(("format", template),), read=answers.read_text)


def get_own_name() -> Call[PeerName]:
    form = (("format", "{{.Router.Name}}"),)
    return Call(method="GET", path="/report", form=form, read=answers.read_peer_name)


def connect(peers: Iterable[str], *, replace: bool) -> Call[None]:
    """Add targets, or replace all; the error names peers that cannot be resolved."""
    form = (*_flags(replace=replace), *(("peer", peer) for peer in peers))
    return Call(method="POST", path="/connect", form=form, read=answers.check)


def forget(peers: Iterable[str]) -> Call[None]:
    """Drop targets, spelt as they were given to connect; unknown ones are no error."""
    form = tuple(("peer", peer) for peer in peers)
    return Call(method="POST", path="/forget", form=form, read=answers.check)


def get_contact() -> Call[Contact]:
    """Which router answers, and weaveDNS's domain; cheap enough to ask every other second."""
    return Call(method="GET", path="/domain", read=answers.read_contact)


def get_default_subnet() -> Call[Cidr]:
    """The subnet for those who ask for none; raises NoAllocator."""
    return Call(method="GET", path="/ipinfo/defaultsubnet", read=answers.read_cidr)


def find_subnet6(cidr: Cidr | None = None) -> Call[Cidr | None]:
    """The IPv6 subnet beside that of the CIDR (None: the default one); None on a host without `--ipv6`."""
    return Call(method="GET", path=_path("ipinfo", "ipv6subnet", *_parts(cidr)), read=answers.find_cidr)


def wait_for_ring() -> Call[None]:
    """Answers once the peers agree on who owns which addresses; raises NoAllocator."""
    return Call(method="GET", path="/ring", is_waiting=True, read=answers.check_allocator)


def allocate(
    subnet: Cidr | None = None, *, ident: str = ANONYMOUS_OWNER, check_alive: bool = False
) -> Call[Cidr]:
    """An address in the subnet (None: the default one), after as long as it takes; raises NoAllocator.

    The owner of an anonymous address is the address itself.
    """
    return Call(
        method="POST",
        path=_path("ip", ident, *_parts(subnet)),
        form=_flags(check_alive=check_alive),
        is_waiting=True,
        read=answers.read_cidr,
    )


def claim(
    cidr: Cidr,
    *,
    ident: str = ANONYMOUS_OWNER,
    no_error_on_unknown: bool = False,
    check_alive: bool = False,
    local_only: bool = False,
) -> Call[None]:
    """Make this very address `ident`'s; the error says whose it is. Raises NoAllocator.

    local_only: do not take it from another host, which may keep it for a stopped container.
    """
    return Call(
        method="PUT",
        path=_path("ip", ident, *_parts(cidr)),
        form=_flags(noErrorOnUnknown=no_error_on_unknown, check_alive=check_alive, local_only=local_only),
        is_waiting=True,
        read=answers.check_allocator,
    )


def find_owned(ident: str, subnet: Cidr | None = None) -> Call[tuple[Cidr, ...]]:
    """What `ident` has in the subnet (None: the default one); nothing without an allocator."""
    return Call(method="GET", path=_path("ip", ident, *_parts(subnet)), read=answers.read_cidrs)


def list_owned() -> Call[dict[str, tuple[Cidr, ...]]]:
    """All addresses in use on this host, by owner; none without an allocator."""
    return Call(method="GET", path="/ip", accept=_JSON, read=answers.read_owned)


def release(ident: str, address: int) -> Call[None]:
    """Give an address back; raises RouterError when it is not `ident`'s."""
    return Call(method="DELETE", path=_path("ip", ident, format_address(address)), read=answers.check)


def release_all(ident: str) -> Call[bool]:
    """Give all addresses of an owner back; False when there are none, which is no error."""
    return Call(method="DELETE", path=_path("ip", ident), read=answers.read_released)


def release_anonymous(address: int) -> Call[bool]:
    """Release an address of Docker's; False when the router did not hold it, which is no error.

    The router allocates it last, because its container may start again.
    """
    path = _path("ip", format_address(address))
    return Call(method="DELETE", path=path, form=(("reuse-last", "true"),), read=answers.read_released)


def inquire(want: str, about: Iterable[str] = ()) -> Call[list[dict[str, Any]]]:
    """`name`, `nickname` and `content` of each peer; content is None where it does not answer."""
    form = tuple(("about", argument) for argument in about)
    return Call(method="GET", path=_path("inquiry", want), form=form, accept=_JSON, read=answers.read_inquiry)


def leave() -> Call[None]:
    """Hand all our space to another peer, for good; nothing to do without an allocator."""
    return Call(method="DELETE", path="/peer", read=answers.check_present)


def take_over(peer: str) -> Call[str]:
    """Make all that a dead peer owns ours, by its nickname or name; the router's sentence on how much it was.

    Raises RouterError for a peer that is alive.
    """
    return Call(method="DELETE", path=_path("peer", peer), read=answers.read_takeover)


def tell_presence(daemon: str, facts: Form) -> Call[None]:
    """Answers when the router ends; until then its report has the daemon, `plugin` or `proxy`."""
    return Call(method="PUT", path=_path("daemon", daemon), form=facts, is_waiting=True, read=answers.check)


def expose(cidr: Cidr, *, masquerades: bool) -> Call[None]:
    """Give the host this address on the network, for good; with `masquerades`, translate what passes."""
    form = _flags(skipNAT=not masquerades)
    return Call(method="POST", path=_path("expose", *_parts(cidr)), form=form, read=answers.check)


def hide(cidr: Cidr) -> Call[None]:
    """Take it from the host; one that it does not have is no error."""
    return Call(method="DELETE", path=_path("expose", *_parts(cidr)), read=answers.check)


def ensure_isolated_network(key: str) -> Call[None]:
    """Make the devices of an isolated network on this host."""
    return Call(method="PUT", path=_path("realm", key), is_waiting=True, read=answers.check)


def drop_isolated_network(key: str) -> Call[None]:
    """Remove them, unless containers use them; twice is no error."""
    return Call(method="DELETE", path=_path("realm", key), read=answers.check_present)


def list_networks() -> Call[list[MeshWideNetwork]]:
    """The networks of all hosts, by name."""
    return Call(method="GET", path="/network", accept=_JSON, read=answers.read_networks)


def list_network_entries() -> Call[list[dict[str, Any]]]:
    """The same as the router tells of them, removed ones too."""
    return Call(method="GET", path="/network", accept=_JSON, read=answers.read_json)


def create_network(name: str, subnet: str | None, options: Iterable[str], *, is_internal: bool) -> Call[str]:
    """Let all hosts have a network; options as `KEY=VALUE`. Answers why its subnet overlaps with that of the
    automatic network, if there is a reason.
    """
    form = (
        *((("subnet", subnet),) if subnet else ()),
        *(("option", option) for option in options),
        *_flags(internal=is_internal),
    )
    return Call(method="PUT", path=_path("network", name), form=form, read=answers.read_text)


def remove_network(name: str) -> Call[None]:
    """Let no host have it; raises RouterError naming the hosts that use it."""
    return Call(method="DELETE", path=_path("network", name), read=answers.check)


def add_name(
    container: str,
    address: int,
    fqdn: str,
    *,
    check_alive: bool = False,
    keep: bool = False,
    local_subnet: str = "",
    is_hostname: bool = False,
) -> Call[None]:
    """Register a name; one outside the domain is ignored.

    keep: it survives a restart of the router, as long as the container has the address.
    local_subnet: of the address, if its network exists on this host only; the name stays here then.
    is_hostname: it is the container's own host name, which is the answer to reverse look-ups.
    """
    path = _path("name", container, format_address(address))
    local = (("local-subnet", local_subnet),) if local_subnet else ()
    form = (("fqdn", fqdn), *local, *_flags(check_alive=check_alive, keep=keep, hostname=is_hostname))
    return Call(method="PUT", path=path, form=form, read=answers.check)


def remove_names(container: str, address: int | None = None, *, fqdn: str | None = None) -> Call[None]:
    """Remove a container's names, or only those of one address, or only one; twice is no error."""
    parts = () if address is None else (format_address(address),)
    form = (("fqdn", fqdn),) if fqdn else ()
    return Call(method="DELETE", path=_path("name", container, *parts), form=form, read=answers.check)


def list_names() -> Call[list[NameRecord]]:
    """All living names that the router knows, those of its peers included."""
    return Call(method="GET", path="/name", form=_flags(ipv6=True), accept=_JSON, read=answers.read_names)


def _path(*parts: str) -> str:
    return "/" + "/".join(quote(part, safe=":") for part in parts)


def _parts(cidr: Cidr | None) -> tuple[str, ...]:
    return () if cidr is None else (format_address(cidr.address), str(cidr.prefix_len))


def _flags(**flags: bool) -> Form:
    """Those that are set; `check_alive` is spelt `check-alive`."""
    return tuple((name.replace("_", "-"), "true") for name, is_set in flags.items() if is_set)
