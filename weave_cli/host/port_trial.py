"""Do others reach ports of this host, as far as its firewall goes?

Tried with packets, on a copy of the firewall in a network namespace: whatever the firewall is, the kernel
says what it does with them, and nobody else hears of it.
"""

from __future__ import annotations

import socket
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from typing import Any, Final

from weave_cli.addresses import Cidr, parse_address
from weave_cli.contracts.firewall_advice import BlockedPort, Dropper, Port, PortTrial
from weave_cli.errors import HostProblem
from weave_cli.host.firewall_copy import copy_firewall, make_copy
from weave_cli.host.netlink import add_address, changing, explained, get_link, open_netlink
from weave_cli.host.netns import call_in_new_namespace, call_in_opened, open_new_namespace
from weave_cli.host.packet_trace import find_dropper, tracing

_ANSWER_S: Final = 0.5
_OTHER_HOST: Final = "other"  # what its device is called


@dataclass(frozen=True, slots=True)
class Path:
    """How packets come: by a device of this host, from an address to one of this host's."""

    device: str
    own: str
    other: str


def try_ports(ports: Sequence[Port], path: Path) -> PortTrial:
    """Which ports packets do not reach. Raises HostProblem when the firewall cannot be copied."""
    copy = copy_firewall()
    devices = copy.find_devices()

    def run() -> PortTrial:
        with _joined(path, devices) as there:
            make_copy(copy)
            blocked = [BlockedPort(port, dropper) for port in ports for dropper in _try(port, path, there)]
            return PortTrial(path.device, tuple(blocked))

    return call_in_new_namespace(run)


def find_path(other: str | None) -> Path | None:
    """The one from another host, None for any that the default route leads to; None when there is none."""
    with open_netlink() as netlink, suppress(HostProblem), explained("find the way to other hosts"):
        (route,) = netlink.route("get", dst=other or "192.0.2.1")
        source = route.get_attr("RTA_PREFSRC")
        if source is not None:
            device = dict(socket.if_nameindex())[route.get_attr("RTA_OIF")]
            return Path(device, source, other or route.get_attr("RTA_GATEWAY") or "192.0.2.1")
    return None


@contextmanager
def _joined(path: Path, devices: frozenset[str]) -> Iterator[int]:
    """This namespace is the host, with its devices by name; the one given is another host."""
    with open_new_namespace() as there, open_netlink() as netlink, explained("make a path to try ports on"):
        for name in devices - {path.device, "lo"}:
            netlink.link("add", ifname=name, kind="bridge")
        peer: dict[str, Any] = {"ifname": _OTHER_HOST, "net_ns_fd": there}
        netlink.link("add", ifname=path.device, kind="veth", peer=peer)
        netlink.link("set", index=get_link("lo").index, state="up")
        _set_up(path.device, path.own, path.other)
        call_in_opened(there, lambda: _set_up(_OTHER_HOST, path.other, path.own))
        yield there


def _set_up(device: str, own: str, other: str) -> None:
    with changing(f"set up {device}") as netlink:
        link = get_link(device)
        add_address(link, Cidr(parse_address(own), 32))
        netlink.link("set", index=link.index, state="up")
        netlink.route("add", dst=f"{other}/32", oif=link.index)


def _try(port: Port, path: Path, there: int) -> Iterator[Dropper | None]:
    """Who drops a packet to the port, if it does not arrive."""
    protocol, number = port
    kind = socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM
    with ExitStack() as opened:
        listening = opened.enter_context(socket.socket(socket.AF_INET, kind))
        sending = opened.enter_context(call_in_opened(there, lambda: socket.socket(socket.AF_INET, kind)))
        listening.bind((path.own, number))
        listening.settimeout(_ANSWER_S)
        sending.settimeout(_ANSWER_S)
        if protocol == "tcp":
            listening.listen()
        events = None
        with suppress(OSError):
            events = opened.enter_context(tracing(path.other, path.own))
        try:
            sending.connect((path.own, number))
            if protocol == "udp":
                sending.send(b"weave")
                listening.recv(16)
        except OSError:
            yield None if events is None else find_dropper(events)
