"""What is wrong with a connection to another host, and what to do about it."""

from __future__ import annotations

import re
from typing import Final

from weave_cli.base.escaping import quote_argument
from weave_cli.net.addresses import split_host_port
from weave_cli.router_api.report.clock_skew import explain_skew
from weave_cli.router_api.report.report_states import KERNEL_OVERLAYS, find_detour
from weave_cli.router_api.report.reports import LocalConnection, Router

_COMMAND: Final = "weave doctor there names the command"
_INCOMPATIBLE: Final = re.compile(
    "clock skew|Incompatible IP allocation range|seeded by different|IP range I own|which I think I own"
    "|where addresses are in use"
)

#: Part of an error message -> its meaning and the fix; the first match counts.
_ERRORS: Final = (
    (
        "refused",
        "no router listens at that address",
        "weave launch (there); or weave forget {address} (here), if there is to be none",
    ),
    (
        "name collision|names collision|same peer name|is a copy of",
        "two hosts have the same peer name: one is a copy of the other",
        "weave rejoin (on the copy)",
    ),
    (
        "IP range I own|which I think I own|where addresses are in use",
        "other hosts own addresses that containers of this host use",
        "weave rejoin",
    ),
    (
        "decrypt|password|unencrypted",
        "the hosts do not have the same password",
        "weave stop; weave launch --password-file ... (the same file on all hosts)",
    ),
    (
        "Incompatible IP allocation range",
        "the hosts were launched with different --ipalloc-range",
        "weave reset; weave launch (on the odd one)",
    ),
    ("seeded by different", "two meshes that grew apart", "weave reset; weave launch (on one side)"),
    (
        "this host has no IPv[46]",
        "the two hosts have no address family in common; frames take a detour through a third one",
        "give one of the two hosts an address of the other family",
    ),
    (
        "timed? ?out|unreachable|No route",
        "nothing answers at that address, or TCP port {port} is filtered",
        "ping {host}; open TCP port {port} there ({command}); or weave forget {address}",
    ),
    (
        "no such host|resolve|Name or service",
        "the name is not known",
        "weave forget {address}; weave connect <address>",
    ),
    (
        "no working forwarders",
        "neither UDP port {port} nor {data_port} passes between the hosts",
        "open UDP ports {port} and {data_port} on both hosts ({command})",
    ),
)  # fmt: skip


def explain_error(error: str, address: str, router: Router) -> tuple[str, str] | None:
    """The meaning of a connection's error, and the fix; None for an unknown one."""
    if skew := explain_skew(error, router):
        return skew
    port = router["Port"]
    words = {
        "address": quote_argument(address),
        "host": quote_argument(split_host_port(address)[0]),
        "port": port,
        "data_port": port + 1,
        "command": _COMMAND,
    }
    for pattern, meaning, fix in _ERRORS:
        if re.search(pattern, error, re.IGNORECASE):
            return meaning.format(**words), fix.format(**words)
    return None


def is_incompatibility(error: str) -> bool:
    """Does the error of a connection mean that the peer runs, and that every further attempt will fail?"""
    return _INCOMPATIBLE.search(error) is not None


def find_error(target: LocalConnection) -> str:
    """Why the last attempt to connect failed, without the time of the next; empty if none did."""
    return re.sub(r"(, retry|^until): [^,]*$", "", target["Info"])


def find_slowdown(connection: LocalConnection) -> str:
    """Why the kernel does not carry its frames although both hosts want that; else the empty text."""
    attributes = connection["Attrs"] or {}
    _, reason = find_detour(attributes) or ("", "")
    is_intended = "not encrypt" in reason or "not offer" in reason
    return "" if is_intended or attributes.get("name") in KERNEL_OVERLAYS else reason


def advise_on_ports(port: int) -> str:
    return f"open UDP ports {port} and {port + 1} on both hosts ({_COMMAND})"


def advise_on_mtu(path_mtu: object = None) -> str:
    fitting = path_mtu if isinstance(path_mtu, int) else "<less>"
    return f"weave stop; WEAVE_MTU={fitting} weave launch ... (on all hosts); then restart containers"


def advise_on_slowdown(reason: str, data_port: int) -> str:
    if "no WireGuard" in reason:
        return "modprobe wireguard; weave stop; weave launch ... (or a kernel from Linux 5.6 on)"
    if "--port" in reason:
        return "--port (the same on all hosts)"
    if "WEAVE_MTU" in reason:
        return advise_on_mtu()
    named = re.search(r"UDP port (\d+)", reason)
    return f"open UDP port {named[1] if named else data_port} on both hosts ({_COMMAND})"
