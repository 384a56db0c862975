"""Predicts from its .network files whether systemd-networkd would manage our devices. See systemd.network(5).

networkd cannot be asked about a device that does not exist yet.
"""

from __future__ import annotations

import re
from collections.abc import Iterable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from fnmatch import fnmatchcase
from typing import Final

from weave_cli.base.constants import TUNNEL_DEVICE, host_link
from weave_cli.base.host_files import on_host, real_host_path
from weave_cli.base.host_text import read_host_text
from weave_cli.net.networks import AUTOMATIC, Network

#: A file hides those of the same name in later directories.
_DIRECTORIES: Final = tuple(
    f"{prefix}/systemd/network" for prefix in ("/etc", "/run", "/usr/local/lib", "/usr/lib", "/lib")
)
#: Our devices have no value that the operator could have listed for these keys of [Match].
_HARDWARE_KEYS: Final = ("MACAddress", "PermanentMACAddress", "Path", "WLANInterfaceType", "SSID", "BSSID")
#: Present in systemd before 251, which ignores `Kind=`. A helper container cannot run the host's systemctl.
_OLD_LIBRARIES: Final = ("libsystemd-shared-2[0-4][0-9]*.so", "libsystemd-shared-250*.so")

#: A device's values for the keys of [Match].
_Device = Mapping[str, str | None]


@dataclass(slots=True, kw_only=True)
class _NetworkFile:
    path: str
    patterns: dict[str, list[str]] = field(default_factory=dict)
    """By the key in [Match]. A pattern that starts with `!` excludes devices."""
    is_unmanaged: bool = False


def find_overridden_file(our_file: str) -> str | None:
    """Return a file that would make networkd manage one of our devices, if `our_file` did not prevent it."""
    files = [_read_network_file(path) for path in _list_files(_DIRECTORIES, "*.network")]
    if any(_list_files(("/usr/lib/systemd", "/lib/systemd"), name) for name in _OLD_LIBRARIES):
        for file in files:
            file.patterns.pop("Kind", None)
    others = [file for file in files if file.path != our_file]
    for device in _list_sample_devices():
        path = _find_managing_file(others, device)
        if path and not _find_managing_file(files, device):
            return path
    return None


def _list_sample_devices() -> list[_Device]:
    devices = [
        _describe(TUNNEL_DEVICE, kind="wireguard", device_type="wireguard"),
        _describe(host_link("0123456789"), kind="veth", device_type="ether"),
        _describe(Network(1).exposure, kind="veth", device_type="ether"),
    ]
    for network in (AUTOMATIC, Network(1)):
        devices += [
            _describe(network.bridge, kind="bridge", device_type="bridge"),
            _describe(network.vxlan, kind="vxlan", device_type="vxlan"),
            _describe(network.tap, kind="tun", device_type="ether"),
        ]
    return devices


def _describe(name: str, *, kind: str, device_type: str) -> _Device:
    return {"Name": name, "Kind": kind, "Driver": kind, "Type": device_type, **dict.fromkeys(_HARDWARE_KEYS)}


def _find_managing_file(files: Iterable[_NetworkFile], device: _Device) -> str | None:
    """The first matching file applies. Other conditions, such as `Host=`, count as the worse outcome."""
    for file in files:
        known = file.patterns.keys() & device.keys()
        if file.patterns and all(_matches(file.patterns[key], device[key]) for key in known):
            if not file.is_unmanaged:
                return file.path
            if known == file.patterns.keys():
                return None
    return None


def _matches(patterns: Sequence[str], value: str | None) -> bool:
    included = [pattern for pattern in patterns if not pattern.startswith("!")]
    excluded = [pattern[1:] for pattern in patterns if pattern.startswith("!")]
    if value is None:
        return not included
    if any(fnmatchcase(value, pattern) for pattern in excluded):
        return False
    return not included or any(fnmatchcase(value, pattern) for pattern in included)


def _list_files(directories: Sequence[str], pattern: str) -> list[str]:
    """Return the files in the order in which networkd reads them."""
    paths: dict[str, str] = {}
    for directory in directories:
        for path in on_host(real_host_path(directory)).glob(pattern):
            paths.setdefault(path.name, f"{directory}/{path.name}")
    return [paths[name] for name in sorted(paths)]


def _read_network_file(path: str) -> _NetworkFile:
    file = _NetworkFile(path=path)
    name = path.rpartition("/")[2]
    drop_ins = _list_files([f"{directory}/{name}.d" for directory in _DIRECTORIES], "*.conf")
    for source in (path, *drop_ins):
        for section, key, value in _read_settings(source):
            if section == "Match" and value:
                negation = "!" if value.startswith("!") else ""  # applies to the whole line
                words = value.removeprefix("!").split()
                file.patterns.setdefault(key, []).extend(negation + word.strip("\"'") for word in words)
            elif section == "Match":
                file.patterns.pop(key, None)
            elif (section, key) == ("Link", "Unmanaged"):
                file.is_unmanaged = value.lower() in ("1", "yes", "y", "true", "t", "on")
    return file


def _read_settings(path: str) -> list[tuple[str, str, str]]:
    """Return the section, key and value of each setting. networkd also skips a file that it cannot read."""
    text = ""
    with suppress(OSError):
        text = read_host_text(on_host(real_host_path(path)))
    text = re.sub(r"(?m)^[ \t]*[#;].*\n?", "", text).replace("\\\n", " ")
    settings = []
    section = ""
    for line in map(str.strip, text.splitlines()):
        if line.startswith("["):
            section = line.strip("[]")
        elif "=" in line:
            key, _, value = line.partition("=")
            settings.append((section, key.strip(), value.strip()))
    return settings
