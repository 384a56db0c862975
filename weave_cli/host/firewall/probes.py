"""Finds out with packets what the firewall lets through, whatever program made its rules.

Packets between containers are tried on the weave bridge. Ports are tried on a copy of the rules in a network
namespace, so nobody else hears of it.
"""

from __future__ import annotations

import itertools
import os
import re
import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from functools import partial
from typing import Final, NamedTuple

from weave_cli.base.errors import HostError
from weave_cli.host.devices.veth import create_endpoint_veth
from weave_cli.host.firewall.iptables import (
    LEGACY,
    NFT,
    find_backend,
    for_ipv6,
    list_rules,
    read_mesh_address,
)
from weave_cli.host.firewall.nftables import INPUT, PREROUTING, find_dropper, list_base_chains, tracing
from weave_cli.host.firewall.probe_results import BlockedPort, BridgeTrial, Port, PortTrial
from weave_cli.host.netlink.ip_sockets import family_of
from weave_cli.host.netlink.messages import (
    add_address,
    changing,
    explained,
    get_link,
    open_netlink,
    remove_link,
    set_link,
)
from weave_cli.host.netlink.netns import call_in_new_namespace, call_in_opened, open_new_namespace
from weave_cli.host.system.binaries import run_program
from weave_cli.net.addresses import Cidr, format_address, is_ipv6, parse_any_cidr

#: Of the containers' devices, so that a reset removes what a killed process leaves.
_PREFIX: Final = "vethwlt"
_BRIDGE_ANSWER_S, _PORT_ANSWER_S = 1.0, 0.5
_OTHER_HOST: Final = "other"  # what its device is called
_IPTABLES_TABLES: Final = ("raw", "mangle", "filter")
#: Sets of ipset are not copied. Rules that ask one are bans, as a rule.
_NOT_COPIED: Final = "--match-set"


class _Endpoint(NamedTuple):
    address: str
    mac: str
    namespace: int
    link: str


def try_bridge(subnet: Cidr) -> BridgeTrial:
    """Exchange a packet between the last two addresses of the subnet.

    Raises HostError when there is no bridge, or it takes no endpoints.
    """
    last = subnet.network.end - 2
    with _endpoint("ab", last) as one, _endpoint("cd", last - 1) as other:
        for here, there in ((one, other), (other, one)):
            call_in_opened(here.namespace, partial(_set_up_endpoint, here, there, subnet.prefix_len))
        if _exchange(one, other):
            return BridgeTrial(passes=True)
        with suppress(OSError), tracing(one.address, other.address) as events:
            passes = _exchange(one, other)
            return BridgeTrial(passes=passes, dropper=None if passes else find_dropper(events))
    return BridgeTrial(passes=False)


@contextmanager
def _endpoint(letters: str, address: int) -> Iterator[_Endpoint]:
    """As a container has it: a veth pair into a network namespace of its own."""
    host_end, guest_end = (f"{_PREFIX}{os.getpid()}{letter}" for letter in letters)
    with open_new_namespace() as namespace:
        try:
            mac = create_endpoint_veth(host_end, guest_end).mac
            with changing(f"move {guest_end} into a network namespace") as netlink:
                netlink.link("set", index=get_link(guest_end).index, net_ns_fd=namespace)
            yield _Endpoint(format_address(address), mac, namespace, guest_end)
        finally:
            remove_link(host_end)


def _set_up_endpoint(here: _Endpoint, there: _Endpoint, prefix_len: int) -> None:
    index = _set_up(here.link, here.address, prefix_len)
    # No ARP request goes to all hosts of the network.
    with changing(f"add a neighbour to {here.link}") as netlink:
        netlink.neigh("replace", dst=there.address, lladdr=there.mac, ifindex=index, state="permanent")


def _set_up(device: str, address: str, prefix_len: int) -> int:
    link = get_link(device)
    add_address(link, parse_any_cidr(f"{address}/{prefix_len}"))
    set_link(link, f"bring up {device}", state="up")
    return link.index


def _exchange(one: _Endpoint, other: _Endpoint) -> bool:
    """A packet there, and one back."""
    with _open_socket(one.namespace) as here, _open_socket(other.namespace) as there:
        here.bind((one.address, 0))  # new ports, as what was let through once may be let through again
        there.bind((other.address, 0))
        return _arrives(here, there, _BRIDGE_ANSWER_S) and _arrives(there, here, _BRIDGE_ANSWER_S)


def _open_socket(
    namespace: int, kind: int = socket.SOCK_DGRAM, family: int = socket.AF_INET
) -> socket.socket:
    return call_in_opened(namespace, lambda: socket.socket(family, kind))


def _arrives(source: socket.socket, target: socket.socket, timeout_s: float) -> bool:
    source.settimeout(timeout_s)
    target.settimeout(timeout_s)
    try:
        if target.type == socket.SOCK_STREAM:
            target.listen()
            source.connect(target.getsockname())
            return True
        source.sendto(b"weave", target.getsockname())
        return target.recv(16) == b"weave"
    except OSError:  # a timeout, or what a firewall answers
        return False


class Path(NamedTuple):
    """How packets come: by a device of this host, from an address to one of this host's."""

    device: str
    own: str
    other: str


def find_path(other: str | None, *, ipv6: bool = False) -> Path | None:
    """The one from another host, None for any that the default route leads to.

    Returns None if there is none, or if `--host` has closed that family.
    """
    own = read_mesh_address(find_backend())
    if own is not None and is_ipv6(own) != ipv6:
        return None
    elsewhere = "3fff:fff::1" if ipv6 else "192.0.2.1"
    with open_netlink() as netlink, suppress(HostError), explained("find the way to other hosts"):
        (route,) = netlink.route("get", dst=other or elsewhere)
        source = route.get_attr("RTA_PREFSRC")
        if source is not None and not source.startswith("fe80:"):
            device = dict(socket.if_nameindex())[route.get_attr("RTA_OIF")]
            gateway = None if ipv6 else route.get_attr("RTA_GATEWAY")  # in IPv6 most are link-local
            return Path(
                device, source if own in (None, "0.0.0.0") else str(own), other or gateway or elsewhere
            )
    return None


def try_ports(ports: Sequence[Port], path: Path) -> PortTrial:
    """Which ports packets do not reach. Raises HostError when the firewall cannot be copied."""
    ipv6 = is_ipv6(path.own)
    iptables, nftables = _read_rules(ipv6=ipv6)
    inputs = [*iptables, (["nft", "-f", "-"], nftables)] if nftables else iptables
    # Some rules cannot be made without the devices that they name.
    devices = {name for _, name in socket.if_nameindex()} & set(re.findall(r"[^\s\"',{}]+", nftables))

    def run() -> PortTrial:
        with open_new_namespace() as there:
            _join(path, there, devices)
            for command, text in inputs:
                if (done := run_program(command, stdin=text + "\n")).status != 0:
                    raise HostError(f"the firewall's rules cannot be copied: {done.stderr.strip()}")
            blocked = tuple(filter(None, (_try(port, path, there) for port in ports)))
            return PortTrial(path.device, blocked, ipv6)

    return call_in_new_namespace(run)


def _join(path: Path, there: int, devices: set[str]) -> None:
    """This namespace is the host, with these devices; `there` is another host."""

    def set_up(device: str, own: str, other: str) -> None:
        bits = 128 if is_ipv6(own) else 32
        index = _set_up(device, own, bits)
        with changing(f"set up {device}") as netlink:
            netlink.route("add", dst=f"{other}/{bits}", oif=index)

    with changing("make a path to try ports on") as netlink:
        for name in devices - {path.device, "lo"}:
            netlink.link("add", ifname=name, kind="bridge")
        netlink.link("add", ifname=path.device, kind="veth", peer={"ifname": _OTHER_HOST, "net_ns_fd": there})
        netlink.link("set", index=get_link("lo").index, state="up")
    set_up(path.device, path.own, path.other)
    call_in_opened(there, lambda: set_up(_OTHER_HOST, path.other, path.own))


def _try(port: Port, path: Path, there: int) -> BlockedPort | None:
    protocol, number = port
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    with ExitStack() as opened:
        target = opened.enter_context(socket.socket(family_of(path.own), kind))
        target.bind((path.own, number))
        events = None
        with suppress(OSError):
            events = opened.enter_context(tracing(path.other, path.own))
        if _arrives(opened.enter_context(_open_socket(there, kind, target.family)), target, _PORT_ANSWER_S):
            return None
        return BlockedPort(port, None if events is None else find_dropper(events))


def _read_rules(*, ipv6: bool) -> tuple[list[tuple[list[str], str]], str]:
    """Those for incoming packets: commands of iptables with their input, and the input of `nft -f`."""
    family = "ip6" if ipv6 else "ip"
    tables = dict.fromkeys(
        (chain.family, chain.table)
        for chain in list_base_chains()
        if chain.hook in (PREROUTING, INPUT) and chain.family in ("inet", family) and chain.kind != "nat"
    )
    iptables = []
    for backend, table in itertools.product((NFT, LEGACY), _IPTABLES_TABLES):
        program = for_ipv6(backend) if ipv6 else backend
        # Asking for a table would make it.
        if (backend == LEGACY or (family, table) in tables) and (rules := list_rules(program, table)):
            iptables.append(([f"{program}-restore", "-w"], "\n".join(_as_restorable(table, rules))))
            if backend == NFT:
                del tables[family, table]
    listed = [run_program(["nft", "list", "table", *table]) for table in tables]
    if failed := next((one.stderr.strip() for one in listed if one.status != 0), None):
        raise HostError(f"nft cannot list a table: {failed}")
    return iptables, "\n".join(_without_owner(one.stdout) for one in listed)


def _as_restorable(table: str, rules: list[str]) -> Iterator[str]:
    """What `iptables -S` prints, as `iptables-restore` reads it."""
    yield f"*{table}"
    for rule in rules:
        word, _, rest = rule.partition(" ")
        if word == "-P":
            yield f":{rest} [0:0]"
        elif word == "-N":
            yield f":{rest} - [0:0]"
        elif _NOT_COPIED not in rule:
            yield rule
    yield "COMMIT"


def _without_owner(listing: str) -> str:
    """A table that a program owns would go when `nft` ends."""
    return re.sub(r"^\tflags [^\n]*owner[^\n]*$", "", listing, count=1, flags=re.MULTILINE)
