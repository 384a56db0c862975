"""Configure systemd-networkd and NetworkManager to leave our interfaces alone.

An operator's configuration often matches all interfaces (`Name=*`). networkd then removes containers'
interfaces from their bridges whenever it starts, and requests addresses for the bridges.

A reload of networkd reconfigures each interface whose file has changed, and so deletes the addresses, routes
and routing rules of other programs. netplan writes its files again at every `systemctl daemon-reload`. So
networkd is reloaded only if it would otherwise manage our interfaces. NetworkManager's reload reads only its
configuration, and leaves connections alone.

The bridge `weave` stays managed if the operator has configured it by name, as for `dockerd --bridge=weave`.
"""

from __future__ import annotations

import re
import stat
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.reporter import Reporter
from weave_cli.host.system import own_files
from weave_cli.host.system.networkd_files import find_overridden_file
from weave_cli.host.system.own_files import HEADER
from weave_cli.host.system.system_bus import BusError, open_object


@dataclass(frozen=True, slots=True, kw_only=True)
class _Manager:
    """A network manager. `runtime_directory` exists if it has run since boot.

    `call` is the D-Bus object, interface, method and arguments that reload it. `configured_in` matches the
    operator's files, and `bridge_line` matches a line in them that configures our bridge. `explain_reload`
    returns the notice for a reload, or None if the manager needs none.
    """

    runtime_directory: str
    file: str
    text: str
    service: str
    call: tuple[str, str, str, tuple[int, ...]]
    reload: str
    configured_in: tuple[str, ...]
    bridge_line: str
    explain_reload: Callable[[], str | None]


_NETWORKD_FILE: Final = "/etc/systemd/network/00-weave.network"  # the first matching file wins


def _explain_networkd_reload() -> str | None:
    path = find_overridden_file(_NETWORKD_FILE)
    if path is None:
        return None
    return (
        f"Reloading systemd-networkd, because {path} matches weave's interfaces."
        " It may delete addresses, routes and routing rules that other programs have added."
    )


_MANAGERS: Final = (
    _Manager(
        runtime_directory="/run/systemd/netif",
        file=_NETWORKD_FILE,
        text=f"{HEADER}[Match]\nName=weave* vethw*\n\n[Link]\nUnmanaged=yes\n",
        service="org.freedesktop.network1",
        call=("/org/freedesktop/network1", "org.freedesktop.network1.Manager", "Reload", ()),
        reload="networkctl reload",
        configured_in=("etc/systemd/network/*.network", "run/systemd/network/*.network"),
        bridge_line=r"^Name=(.*\s)?weave\*?(\s|$)",
        explain_reload=_explain_networkd_reload,
    ),
    _Manager(
        runtime_directory="/run/NetworkManager",
        file="/etc/NetworkManager/conf.d/weave.conf",
        # Not `unmanaged-devices+=`: a list of only `except:` entries would stop matching all other devices.
        text=f"{HEADER}[device-weave]\nmatch-device=interface-name:weave*;interface-name:vethw*\nmanaged=0\n",
        service="org.freedesktop.NetworkManager",
        call=("/org/freedesktop/NetworkManager", "org.freedesktop.NetworkManager", "Reload", (1,)),
        reload="nmcli general reload conf",
        configured_in=(
            "etc/NetworkManager/system-connections/*",
            "etc/sysconfig/network-scripts/ifcfg-*",
        ),
        bridge_line=r"^(interface-name|DEVICE)=[\"']?weave[\"']?\s*$",
        explain_reload=lambda: "Reloading NetworkManager's configuration to exclude weave's interfaces.",
    ),
)
FILES: Final = tuple(manager.file for manager in _MANAGERS)


def configure(reporter: Reporter) -> None:
    """Write a configuration file for each manager on this host that lacks it, and reload it if necessary.

    Raises HostError with instructions for doing it manually.
    """
    for manager in filter(_lacks_file, _MANAGERS):
        path = on_host(manager.file)
        try:
            if not path.exists():
                own_files.write_public_file(path, _make_text(manager))
            for unreadable in _list_unreadable(manager):
                unreadable.chmod(0o755 if unreadable.is_dir() else 0o644)
        except OSError as error:
            raise HostError(
                f"cannot configure {manager.service} to ignore weave's interfaces: {error}",
                hint=f"Write {manager.file} manually, then run: {manager.reload}\n{manager.text}",
            ) from error
        if notice := manager.explain_reload():
            _reload(manager, notice, reporter)


def list_missing_files() -> list[str]:
    """Return the files that `configure` would write, or make readable."""
    return [manager.file for manager in filter(_lacks_file, _MANAGERS)]


def _lacks_file(manager: _Manager) -> bool:
    if not on_host(manager.runtime_directory).exists() or own_files.is_foreign(manager.file):
        return False
    return not on_host(manager.file).exists() or bool(_list_unreadable(manager))


def _list_unreadable(manager: _Manager) -> list[Path]:
    """Up to 0.10.0, the umask applied to our file and to a new directory. networkd does not run as root."""
    file = on_host(manager.file)
    ours = [file, file.parent] if list(file.parent.iterdir()) == [file] else [file]
    return [path for path in ours if not path.stat().st_mode & stat.S_IROTH]


def _make_text(manager: _Manager) -> str:
    """Return the configuration for all our devices, except the bridge if the operator configures it."""
    line = re.compile(manager.bridge_line, re.MULTILINE)
    files = (path for pattern in manager.configured_in for path in on_host("/").glob(pattern))
    is_configured = any(line.search(path.read_text(errors="replace")) for path in files if path.is_file())
    return manager.text.replace("weave*", "weave?*") if is_configured else manager.text


def list_files() -> Sequence[str]:
    """Return the files that `remove_files` removes."""
    return list(filter(own_files.is_ours, FILES))


def remove_files() -> None:
    """Remove the files that `configure` wrote. Raises HostError with instructions for doing it manually.

    No manager is reloaded: the loaded setting matches only devices that are gone.
    """
    for file in list_files():
        try:
            on_host(file).unlink()
        except OSError as error:
            raise HostError(f"cannot remove {file}: {error}", hint="Remove it manually.") from error


def _reload(manager: _Manager, notice: str, reporter: Reporter) -> None:
    """Reload the manager if it is running. Raises HostError if that fails."""
    path, interface, method, arguments = manager.call
    try:
        with open_object(manager.service, path) as service_object:
            if service_object is not None:
                reporter.notice(notice)
                service_object.call(interface, method, *arguments)
    except BusError as error:
        raise HostError(
            f"cannot reload {manager.service} after changing {manager.file}: {error}",
            hint=f"Run: {manager.reload}",
        ) from error
