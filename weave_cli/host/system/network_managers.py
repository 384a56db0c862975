"""systemd-networkd and NetworkManager: configuration that makes them leave our interfaces alone.

An operator's configuration is often for all interfaces (`Name=*`). networkd then takes the interfaces of
containers out of their bridges whenever it starts, and asks for addresses on the bridges themselves.

Only the bridge `weave` stays theirs if the operator has configured it there by name, as for Docker with
`--bridge=weave`.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host

_HEAD: Final = "# Written by 'weave launch', removed by 'weave reset'.\n"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Manager:
    """`trace` is there when it has run since the boot. call: object, interface, method, arguments.

    configured_in, bridge_line: files of the operator's, and the line in them that is about our bridge.
    """

    trace: str
    file: str
    text: str
    service: str
    call: tuple[str, str, str, tuple[int, ...]]
    reload: str
    configured_in: tuple[str, ...]
    bridge_line: str


_MANAGERS: Final = (
    _Manager(
        trace="/run/systemd/netif",
        file="/etc/systemd/network/00-weave.network",  # the first file that matches counts
        text=f"{_HEAD}[Match]\nName=weave* vethw*\n\n[Link]\nUnmanaged=yes\n",
        service="org.freedesktop.network1",
        call=("/org/freedesktop/network1", "org.freedesktop.network1.Manager", "Reload", ()),
        reload="networkctl reload",
        configured_in=("etc/systemd/network/*.network", "run/systemd/network/*.network"),
        bridge_line=r"^Name=(.*\s)?weave\*?(\s|$)",
    ),
    _Manager(
        trace="/run/NetworkManager",
        file="/etc/NetworkManager/conf.d/weave.conf",
        text=f"{_HEAD}[keyfile]\nunmanaged-devices+=interface-name:weave*;interface-name:vethw*\n",
        service="org.freedesktop.NetworkManager",
        call=("/org/freedesktop/NetworkManager", "org.freedesktop.NetworkManager", "Reload", (1,)),
        reload="nmcli general reload conf",
        configured_in=(
            "etc/NetworkManager/system-connections/*",
            "etc/sysconfig/network-scripts/ifcfg-*",
        ),
        bridge_line=r"^(interface-name|DEVICE)=[\"']?weave[\"']?\s*$",
    ),
)


def configure() -> None:
    """Tell those that this host has, now and for good. A file that is there stays as it is.

    Raises HostError that says how to do it by hand.
    """
    for manager in _MANAGERS:
        path = on_host(manager.file)
        if path.exists() or not on_host(manager.trace).exists():
            continue
        try:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(_make_text(manager))
        except OSError as error:
            raise HostError(
                f"cannot keep {manager.service} away from weave's interfaces: {error}",
                hint=f"Write {manager.file} by hand, then: {manager.reload}\n{manager.text}",
                code=Code.HOST,
            ) from error
        _reload(manager)


def _make_text(manager: _Manager) -> str:
    """For all devices of ours, or for all but the bridge."""
    line = re.compile(manager.bridge_line, re.MULTILINE)
    files = (path for pattern in manager.configured_in for path in on_host("/").glob(pattern))
    is_configured = any(line.search(path.read_text(errors="replace")) for path in files if path.is_file())
    return manager.text.replace("weave*", "weave?*") if is_configured else manager.text


def list_files() -> Sequence[str]:
    """What `remove_files` removes."""
    return [manager.file for manager in _MANAGERS if on_host(manager.file).exists()]


def remove_files() -> None:
    """Undo `configure`. Raises HostError likewise."""
    for manager in _MANAGERS:
        try:
            on_host(manager.file).unlink()
        except FileNotFoundError:
            continue
        except OSError as error:
            raise HostError(
                f"cannot remove {manager.file}: {error}",
                hint=f"Do it by hand, then: {manager.reload}",
                code=Code.HOST,
            ) from error
        _reload(manager)


def _reload(manager: _Manager) -> None:
    """Raises HostError when it runs, but cannot be told."""
    from weave_cli.host.system.system_bus import BusError, open_object

    path, interface, method, arguments = manager.call
    try:
        with open_object(manager.service, path) as found:
            if found is not None:
                found.call(interface, method, *arguments)
    except BusError as error:
        raise HostError(
            f"cannot tell {manager.service} of {manager.file}: {error}",
            hint=f"Do it by hand: {manager.reload}",
            code=Code.HOST,
        ) from error
