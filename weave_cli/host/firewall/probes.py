"""Send probe packets to find out what the firewall allows, whichever program created its rules.

Traffic between containers is probed on the weave bridge. Ports and forwarding are probed against a copy of
the rules in a temporary network namespace, so no packet leaves the host.
"""

from __future__ import annotations

import itertools
import os
import re
import socket
from collections.abc import Callable, Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Final, NamedTuple

from weave_cli.base.constants import PROBE_LINK_PREFIX
from weave_cli.base.errors import HostError
from weave_cli.base.host_text import clean_name
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.host.firewall.iptables import LEGACY, NFT, for_ipv6, list_rules
from weave_cli.host.firewall.native_rules import INCOMPATIBLE_MARK, UNKNOWN
from weave_cli.host.firewall.nftables import (
    FORWARD,
    INPUT,
    OUTPUT,
    PREROUTING,
    find_dropping_chain,
    list_base_chains,
    tracing,
)
from weave_cli.host.firewall.probe_results import BlockedPort, BridgeProbe, DroppingChain, Port, PortProbe
from weave_cli.host.firewall.program_names import find_installed_name
from weave_cli.host.netlink.ip_sockets import family_of
from weave_cli.host.netlink.iproute import call_iproute
from weave_cli.host.netlink.links import (
    add_address,
    change_link,
    create_link,
    get_link,
    kernel_errors,
    remove_link,
    set_link,
)
from weave_cli.host.netlink.netns import call_in_namespace_fd, call_in_new_namespace, open_new_namespace
from weave_cli.host.system.binaries import run_program
from weave_cli.host.system.sysctls import set_sysctls
from weave_cli.net.addresses import Cidr, format_address, is_ipv6, parse_any_cidr

_BRIDGE_TIMEOUT_S = 1.0
_PORT_TIMEOUT_S = 0.5
_REMOTE_DEVICE: Final = "other"  # the simulated remote host's device
_IPTABLES_TABLES: Final = ("raw", "mangle", "filter")
#: Rules that cannot be copied: they need an ipset, or iptables cannot print them. Most are ban lists.
_NOT_COPIED: Final = re.compile(rf" (--(match|add|del)-set |{UNKNOWN}$)")
#: The router admits each new peer itself, so a probe from an unknown address must not end in that chain.
_PEER_CHECK: Final = re.compile(r"^.* (-j|jump) WEAVE-PEERS$", re.MULTILINE)
#: Stands for containers' outbound traffic. A firewall that restricts it usually still allows HTTPS.
HTTPS_PORT: Final = 443


class _Endpoint(NamedTuple):
    address: str
    mac: str
    namespace: int
    link: str


def probe_bridge(subnet: Cidr) -> BridgeProbe:
    """Exchange a packet between the last two usable addresses of the subnet.

    Raises HostError if the bridge is missing or endpoints cannot be attached to it.
    """
    last = subnet.network.end - 2
    with _endpoint("ab", last) as first, _endpoint("cd", last - 1) as second:
        for local, remote in ((first, second), (second, first)):
            call_in_namespace_fd(local.namespace, partial(_set_up_endpoint, local, remote, subnet.prefix_len))
        if _exchange(first, second):
            return BridgeProbe(passes=True)
        with suppress(OSError), tracing(first.address, second.address) as events:
            passes = _exchange(first, second)
            return BridgeProbe(passes=passes, dropping_chain=None if passes else find_dropping_chain(events))
    return BridgeProbe(passes=False)


@contextmanager
def _endpoint(letters: str, address: int) -> Iterator[_Endpoint]:
    """Create a container-like endpoint: a veth pair into a new network namespace."""
    host_end, guest_end = (f"{PROBE_LINK_PREFIX}{os.getpid()}{letter}" for letter in letters)
    with open_new_namespace() as namespace:
        try:
            mac = create_endpoint_veth(host_end, guest_end).mac
            with kernel_errors(f"move {guest_end} into a network namespace"):
                change_link(get_link(guest_end).index, net_ns_fd=namespace)
            yield _Endpoint(format_address(address), mac, namespace, guest_end)
        finally:
            remove_link(host_end)


def _set_up_endpoint(local: _Endpoint, remote: _Endpoint, prefix_len: int) -> None:
    index = _set_up(local.link, local.address, prefix_len)
    # A static entry avoids an ARP broadcast to all hosts.
    with kernel_errors(f"add a neighbour to {local.link}"):
        call_iproute(
            lambda netlink: netlink.neigh(
                "replace", dst=remote.address, lladdr=remote.mac, ifindex=index, state="permanent"
            )
        )


def _set_up(device: str, address: str, prefix_len: int) -> int:
    link = get_link(device)
    add_address(link, parse_any_cidr(f"{address}/{prefix_len}"))
    set_link(link, f"bring up {device}", up=True)
    return link.index


def _exchange(first: _Endpoint, second: _Endpoint) -> bool:
    """Send one packet in each direction."""
    with _open_socket(first.namespace) as local, _open_socket(second.namespace) as remote:
        local.bind((first.address, 0))  # new ports, so that no conntrack entry applies
        remote.bind((second.address, 0))
        return _arrives(local, remote, _BRIDGE_TIMEOUT_S) and _arrives(remote, local, _BRIDGE_TIMEOUT_S)


def _open_socket(
    namespace: int, kind: int = socket.SOCK_DGRAM, family: int = socket.AF_INET
) -> socket.socket:
    return call_in_namespace_fd(namespace, lambda: socket.socket(family, kind))


def _arrives(source: socket.socket, target: socket.socket, timeout_s: float = _PORT_TIMEOUT_S) -> bool:
    source.settimeout(timeout_s)
    target.settimeout(timeout_s)
    try:
        if target.type == socket.SOCK_STREAM:
            target.listen()
            source.connect(target.getsockname())
            return True
        source.sendto(b"weave", target.getsockname())
        return target.recv(16) == b"weave"
    except OSError:  # a timeout, or a reject from the firewall
        return False


class Path(NamedTuple):
    """The path of incoming packets: through `device`, from the address `other` to the address `own`."""

    device: str
    own: str
    other: str


def find_path(other: str | None, own: str | None, *, ipv6: bool = False) -> Path | None:
    """Find the path from the host `other`, or from a host on the internet if that is None.

    `own` is the router's `--host`, if any. Returns None if there is no route, or `own` has another family.
    """
    if own is not None and is_ipv6(own) != ipv6:
        return None
    external = "3fff:fff::1" if ipv6 else "192.0.2.1"
    with suppress(HostError), kernel_errors("find the route to other hosts"):
        (route,) = call_iproute(lambda netlink: netlink.route("get", dst=other or external))
        source = route.get_attr("RTA_PREFSRC")
        if source is not None and not source.startswith("fe80:"):
            device = clean_name(socket.if_indextoname(route.get_attr("RTA_OIF")))
            return Path(device, source if own in (None, "0.0.0.0") else str(own), other or external)
    return None


def probe_ports(ports: Sequence[Port], path: Path, *, outgoing: Sequence[Port] = ()) -> PortProbe:
    """Find out which of this host's `ports` are blocked, and which `outgoing` ones of the other host.

    Raises HostError if the firewall rules cannot be copied.
    """
    ipv6 = is_ipv6(path.own)
    rules = _read_rules((PREROUTING, INPUT, OUTPUT), ipv6=ipv6)

    def run() -> PortProbe:
        with _simulate_link(path) as remote:
            _copy_rules(rules)
            blocked = tuple(filter(None, (_probe_incoming(port, path, remote) for port in ports)))
            unreachable = tuple(filter(None, (_probe_outgoing(port, path, remote) for port in outgoing)))
            return PortProbe(path.device, blocked, ipv6, path.own, path.other, unreachable, rules.skipped)

    return call_in_new_namespace(run)


def probe_forwarding(inside: Path, outside: Path) -> PortProbe:
    """Find out whether the container `inside.other` can connect to the machine `outside.other`, in IPv4.

    Raises HostError if the firewall rules cannot be copied.
    """
    # The copy has no NAT, so Docker's raw table would take the replies for direct access to a container.
    rules = _read_rules((FORWARD,), ipv6=False)

    def run() -> PortProbe:
        with (
            _simulate_link(inside, beyond=outside.other) as container,
            _simulate_link(outside, beyond=inside.other) as machine,
            _open_socket(container, socket.SOCK_STREAM) as source,
            _open_socket(machine, socket.SOCK_STREAM) as target,
        ):
            if set_sysctls({"ipv4/ip_forward": "1"}):
                raise HostError("cannot turn on forwarding in a temporary network namespace")
            _copy_rules(rules)
            target.bind((outside.other, HTTPS_PORT))
            passes, chain = _trace(lambda: _arrives(source, target), inside.other, outside.other)
            blocked = () if passes else (BlockedPort(("tcp", HTTPS_PORT), chain),)
            return PortProbe(outside.device, blocked, other=outside.other, skipped=rules.skipped)

    return call_in_new_namespace(run)


@contextmanager
def _simulate_link(path: Path, *, beyond: str = "") -> Iterator[int]:
    """Make this namespace simulate the host, and yield the namespace of the machine `path.other`.

    That machine reaches the address `beyond` through the host.
    """
    bits = 128 if is_ipv6(path.own) else 32

    def set_up(device: str, own: str, other: str, routed: str = "") -> None:
        index = _set_up(device, own, bits)
        with kernel_errors(f"set up {device}"):
            call_iproute(lambda netlink: netlink.route("add", dst=f"{other}/{bits}", oif=index, scope="link"))
            if routed:
                call_iproute(lambda netlink: netlink.route("add", dst=f"{routed}/{bits}", gateway=other))

    with open_new_namespace() as remote:
        with kernel_errors("create the devices for probing the firewall"):
            create_link(path.device, "veth", peer={"ifname": _REMOTE_DEVICE, "net_ns_fd": remote})
            change_link(get_link("lo").index, state="up")
        set_up(path.device, path.own, path.other)
        call_in_namespace_fd(remote, lambda: set_up(_REMOTE_DEVICE, path.other, path.own, beyond))
        yield remote


def _probe_incoming(port: Port, path: Path, remote: int) -> BlockedPort | None:
    protocol, number = port
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    family = family_of(path.own)
    with socket.socket(family, kind) as target, _open_socket(remote, kind, family) as source:
        target.bind((path.own, number))
        source.bind((path.other, 0))
        passes, chain = _trace(lambda: _arrives(source, target), path.other, path.own)
        if passes:
            return None
        drops_replies = protocol == "udp" and _arrives(target, source) and not _arrives(source, target)
        return BlockedPort(port, chain, drops_replies)


def _probe_outgoing(port: Port, path: Path, remote: int) -> BlockedPort | None:
    """A raw socket receives the first packet, so that the rules for replies do not affect the result."""
    protocol, number = port
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    family = family_of(path.own)
    ip_protocol = socket.IPPROTO_TCP if protocol == "tcp" else socket.IPPROTO_UDP
    target = call_in_namespace_fd(remote, lambda: socket.socket(family, socket.SOCK_RAW, ip_protocol))

    def leaves() -> bool:
        with suppress(OSError):  # a timeout, or a reject from the firewall
            source.connect_ex((path.other, number))
            if protocol == "udp":
                source.send(b"weave")
            return bool(target.recv(1))
        return False

    with target, socket.socket(family, kind) as source:
        target.settimeout(_PORT_TIMEOUT_S)
        source.setblocking(False)
        source.bind((path.own, 0 if protocol == "tcp" else number))  # as the router does
        passes, chain = _trace(leaves, path.own, path.other, hook="output")
        return None if passes else BlockedPort(port, chain)


def _trace(
    send: Callable[[], bool], source: str, destination: str, *, hook: str = "prerouting"
) -> tuple[bool, DroppingChain | None]:
    """Return the result of `send`, and the chain that dropped its packet if nftables can tell."""
    with ExitStack() as stack:
        events = None
        with suppress(OSError):
            events = stack.enter_context(tracing(source, destination, hook=hook))
        passes = send()
        return passes, None if passes or events is None else find_dropping_chain(events)


class _Rules(NamedTuple):
    inputs: list[tuple[list[str], str]]
    """The commands that create the rules, each with its input."""
    devices: set[str]
    """Some rules cannot be created unless the devices that they name exist."""
    skipped: int


def _copy_rules(rules: _Rules) -> None:
    with kernel_errors("create the devices for probing the firewall"):
        for name in rules.devices - {clean_name(name) for _, name in socket.if_nameindex()}:
            create_link(name, "bridge")
    for command, text in rules.inputs:
        if (result := run_program(command, stdin=_PEER_CHECK.sub("", text) + "\n")).returncode != 0:
            raise HostError(f"cannot copy the firewall rules: {result.stderr.strip()}")


def _read_rules(hooks: Sequence[int], *, ipv6: bool) -> _Rules:
    """Read the tables that filter packets at these hooks."""
    family = "ip6" if ipv6 else "ip"
    tables = dict.fromkeys(
        (chain.family, chain.table)
        for chain in list_base_chains()
        if chain.family in ("inet", family) and chain.kind != "nat" and chain.hook in hooks
    )
    skipped = 0
    inputs = []
    for backend, table in itertools.product((NFT, LEGACY), _IPTABLES_TABLES):
        if table == "raw" and PREROUTING not in hooks:
            continue
        program = for_ipv6(backend) if ipv6 else backend
        # Listing a table would create it.
        if (backend == LEGACY or (family, table) in tables) and (rules := list_rules(program, table)):
            if any(rule.startswith(INCOMPATIBLE_MARK) for rule in rules):
                continue  # only nft can copy this table
            restore = find_installed_name(f"{program}-restore")
            copied = [rule for rule in rules if not _NOT_COPIED.search(rule)]
            skipped += len(rules) - len(copied)
            inputs.append(([restore, "-w"], "\n".join(_as_restorable(table, copied))))
            if backend == NFT:
                del tables[family, table]
    outputs = [run_program(["nft", "list", "table", *table]) for table in tables]
    if failed := next((output.stderr.strip() for output in outputs if output.returncode != 0), None):
        raise HostError(f"nft cannot list a table: {failed}")
    if nftables := "\n".join(_without_owner(output.stdout) for output in outputs):
        inputs.append((["nft", "-f", "-"], nftables))
    devices = {clean_name(name) for _, name in socket.if_nameindex()}
    return _Rules(inputs, devices & set(re.findall(r"[^\s\"',{}]+", nftables)), skipped)


def _as_restorable(table: str, rules: list[str]) -> Iterator[str]:
    """Convert the output of `iptables -S` to input for `iptables-restore`."""
    yield f"*{table}"
    for rule in rules:
        command_option, _, rest = rule.partition(" ")
        if command_option == "-P":
            yield f":{rest} [0:0]"
        elif command_option == "-N":
            yield f":{rest} - [0:0]"
        else:
            yield rule
    yield "COMMIT"


def _without_owner(listing: str) -> str:
    """Remove the `owner` flag, which would make the kernel delete the table when `nft` exits."""
    return re.sub(r"^\tflags [^\n]*owner[^\n]*$", "", listing, count=1, flags=re.MULTILINE)
