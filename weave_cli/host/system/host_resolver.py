"""The name servers and search domains of the Docker host, also as seen from our containers.

`weave dns-args` uses this module, so it imports little.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli.base.constants import HOST_PROC_MOUNT
from weave_cli.base.host_files import HOST_FILES, follow_links, read_small_file
from weave_cli.base.json_values import Json
from weave_cli.base.settings import host_root
from weave_cli.host.system.dockerd import CommandLine, parse_command_line, parse_config

_RESOLV_CONF: Final = "/etc/resolv.conf"
_DOCKERD_PID: Final = "/run/docker.pid"

#: Files in which local caches list the servers that they forward to.
_UPSTREAM_FILES: Final = ("/run/systemd/resolve/resolv.conf", "/run/NetworkManager/no-stub-resolv.conf")


def list_name_servers() -> list[str]:
    """Return the host's name servers. A cache on the loopback address is followed by its upstream servers."""
    servers = _list_servers(_RESOLV_CONF)
    if all(server.startswith("127.") or server == "::1" for server in servers):
        servers += next(filter(None, map(_list_servers, _UPSTREAM_FILES)), [])
    return servers


def list_search_domains() -> list[str]:
    """Return the search domains that Docker gives to a container without `--dns-search`."""
    if configured := _read_docker_domains():
        return [text for domain in configured if (text := domain.read_or(Json.text, None)) is not None]
    domains: list[str] = []
    for keyword, values in _read_lines(_RESOLV_CONF):
        if keyword in ("search", "domain"):  # the last of these lines wins
            domains = values if keyword == "search" else values[:1]
    return domains


def list_resolver_options() -> list[str]:
    """Return the options in the host's resolv.conf, which Docker copies into containers."""
    return [
        value for keyword, values in _read_lines(_RESOLV_CONF) if keyword == "options" for value in values
    ]


def parse_resolv_conf(text: str) -> Iterator[tuple[str, list[str]]]:
    """Yield the keyword and the values of each line that has both."""
    for line in text.splitlines():
        words = line.partition("#")[0].partition(";")[0].split()
        if len(words) > 1:
            yield words[0], words[1:]


def _read_docker_domains() -> list[Json]:
    # Only root can find the process behind Docker's socket, but everyone can read these two files.
    process = f"/proc/{os.fsdecode(_read(_DOCKERD_PID)).strip()}"
    arguments = os.fsdecode(_read(f"{process}/cmdline")).split("\0")
    dockerd = parse_command_line(arguments, f"{process}/cwd") or CommandLine()
    with suppress(ValueError):
        return Json({**parse_config(_read(dockerd.config_file)), **dockerd.flags})["dns-search"].elements()
    return []


def _list_servers(path: str) -> list[str]:
    return [values[0] for keyword, values in _read_lines(path) if keyword == "nameserver"]


def _read_lines(path: str) -> Iterator[tuple[str, list[str]]]:
    return parse_resolv_conf(_read(path).decode("utf-8-sig", "replace"))


def _read(path: str) -> bytes:
    """Return the content of a host file; empty if it cannot be read."""
    # The plugin's container, which runs commands for remote users, has /etc, /run and /proc as mounts.
    if not (HOST_FILES / "run").is_dir():
        root = host_root() or "/"
    elif path.startswith("/proc/"):
        root, path = HOST_PROC_MOUNT, path.removeprefix("/proc")
    else:
        root = str(HOST_FILES)
    try:
        return read_small_file(Path(root, follow_links(path, root).lstrip("/")))
    except OSError:
        return b""
