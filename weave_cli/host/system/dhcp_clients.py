"""Finds a running dhcpcd or ConnMan that configures every new interface, including ours.

Unlike the programs in network_managers.py, they read only one file, which is the operator's to edit.
"""

from __future__ import annotations

import re
import socket
import time
from collections.abc import Iterator, Sequence
from contextlib import suppress
from fnmatch import fnmatchcase
from pathlib import Path
from typing import Final, NamedTuple

from weave_cli.base.constants import VXLAN_DEVICE, host_link
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.escaping import quote_argument
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.base.host_text import read_host_text, read_rows
from weave_cli.base.processes import PROC, list_open_files, list_processes, read_name
from weave_cli.base.reporter import Reporter
from weave_cli.net.networks import Network

CONSEQUENCE: Final = "this host can lose its default route, or take routes from a container's DHCP server"

_SAMPLE_DEVICES: Final = (VXLAN_DEVICE, Network(1).vxlan, Network(1).exposure, host_link("0123456789"))

_DHCPCD_FILE: Final = "/etc/dhcpcd.conf"
#: A dhcpcd that serves one named interface has that name in the name of its file.
_DHCPCD_PID_FILES: Final = ("/run/dhcpcd/pid", "/run/dhcpcd.pid")
#: dhcpcd waits up to this long before its first request on a new device.
_DHCPCD_DELAY_S: Final = 2.0
_DEVICE_COLUMN: Final = 4  # in /proc/net/packet

_CONNMAN_FILE: Final = "/etc/connman/main.conf"
_CONNMAN_KEY: Final = "NetworkInterfaceBlacklist"
_CONNMAN_DEFAULT: Final = ("vmnet", "vboxnet", "virbr", "ifb", "ve-", "vb-")


class DhcpClient(NamedTuple):
    service: str
    edit: str
    """A command that excludes our devices in its configuration."""
    needs_reboot: bool = False
    """A restart would remove the addresses of other devices, such as Docker's bridges or a VPN."""


def warn_about_connman(reporter: Reporter) -> None:
    """Call this before our devices exist: afterwards, a remote user may be cut off."""
    for client in _list_connman("vethw"):
        _warn(client.service, reporter)


def warn_about_dhcpcd(reporter: Reporter) -> None:
    """Call this once our devices exist."""
    if not _dhcpcd_may_take_devices():
        return
    if not _dhcpcd_listens():
        time.sleep(_DHCPCD_DELAY_S)
    if _dhcpcd_listens():
        _warn("dhcpcd", reporter)


def _warn(service: str, reporter: Reporter) -> None:
    problem = f"{service} is not configured to ignore weave's devices"
    reporter.notice(f"WARNING: {problem}, so {CONSEQUENCE}. See 'weave doctor'.", NoticeCode.NOTE)


def list_dhcp_clients(veth_prefix: str = "vethw") -> Iterator[DhcpClient]:
    """Yield the programs that configure our devices. veth_prefix: the veth devices to exclude."""
    if _dhcpcd_may_take_devices() and _dhcpcd_listens():
        # After an `interface` line, the option would have no effect. dhcpcd ignores bridges.
        script = f"1i denyinterfaces weave?* {veth_prefix}*"
        yield DhcpClient("dhcpcd", f"sed -i --follow-symlinks '{script}' {_DHCPCD_FILE}")
    yield from _list_connman(veth_prefix)


def _list_connman(veth_prefix: str) -> Iterator[DhcpClient]:
    lists = re.findall(rf"(?m)^\s*{_CONNMAN_KEY}\s*=(.*)", _read_file(_CONNMAN_FILE))
    prefixes = _split(lists[-1:]) if lists else _CONNMAN_DEFAULT
    if any(_connman_takes_devices(arguments, prefixes) for arguments in _list_command_lines("connmand")):
        # A group may be repeated, and the last value of a key counts.
        line = quote_argument(f"{_CONNMAN_KEY}={','.join((*prefixes, 'weave', veth_prefix))}")
        edit = rf"mkdir -p /etc/connman && printf '\n[General]\n%s\n' {line} >>{_CONNMAN_FILE}"
        yield DhcpClient("connman", edit, needs_reboot=True)


def _dhcpcd_listens() -> bool:
    """Whether it has a packet socket on one of our devices. It erases arguments such as `-z eth0`."""
    ours = {str(index) for index, name in socket.if_nameindex() if name.startswith(("weave", "vethw"))}
    for process in _list_processes("dhcpcd"):
        with suppress(OSError):
            rows = read_rows(process / "net/packet")
            sockets = {f"socket:[{row[-1]}]" for row in rows if row[_DEVICE_COLUMN] in ours}
            if sockets & list_open_files(process):
                return True
    return False


def _dhcpcd_may_take_devices() -> bool:
    pids = filter(str.isdecimal, (_read_file(path).strip() for path in _DHCPCD_PID_FILES))
    config = _read_file(_DHCPCD_FILE)
    if not config or not any(_runs(PROC / pid, "dhcpcd") for pid in pids):
        return False
    return _takes_devices(
        allowed=_split(re.findall(r"(?m)^\s*allowinterfaces[ \t]([^#\n]*)", config)),
        denied=_split(re.findall(r"(?m)^\s*denyinterfaces[ \t]([^#\n]*)", config)),
    )


def _connman_takes_devices(arguments: str, prefixes: Sequence[str]) -> bool:
    def read_option(names: str) -> list[str]:
        return _split(re.findall(rf"\0(?:{names})[=\0]?([^\0]+)", arguments))

    if set(read_option("-c|--config")) - {_CONNMAN_FILE}:
        return False  # neither the prefixes nor the fix would apply
    denied = [*read_option("-I|--nodevice"), *(f"{prefix}*" for prefix in prefixes)]
    return _takes_devices(allowed=read_option("-i|--device"), denied=denied)


def _takes_devices(*, allowed: Sequence[str], denied: Sequence[str]) -> bool:
    def match(patterns: Sequence[str]) -> set[str]:
        return {name for name in _SAMPLE_DEVICES for pattern in patterns if fnmatchcase(name, pattern)}

    return bool(match(allowed or ["*"]) - match(denied))


def _split(lists: Sequence[str]) -> list[str]:
    return re.findall(r'[^\s,"]+', ",".join(lists))


def _list_command_lines(program: str) -> Iterator[str]:
    for process in _list_processes(program):
        with suppress(OSError):
            yield read_host_text(process / "cmdline")


def _list_processes(program: str) -> Iterator[Path]:
    return (process for process in list_processes(PROC) if _runs(process, program))


def _runs(process: Path, program: str) -> bool:
    """Whether the process is this program, and in the host's network namespace."""
    with suppress(OSError):
        return read_name(process) == program and (process / "ns/net").samefile(PROC / "self/ns/net")
    return False


def _read_file(path: str) -> str:
    with suppress(OSError):
        return read_host_text(on_host(real_host_path(path)))
    return ""
