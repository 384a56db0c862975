"""Reads from dockerd's command line, environment and configuration how its TCP ports are protected.

Any uncertainty is an error: a proxy with less protection than Docker would give its clients root access.
"""

from __future__ import annotations

import os
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from weave_cli.base.docker_service import RESTART_COST
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host, read_small_file
from weave_cli.base.settings import Settings
from weave_cli.host.system.dockerd import PROGRAM, parse_command_line, parse_config
from weave_cli.host.system.unix_sockets import Server, find_server

#: Option of dockerd -> the file's name in its certificate directory.
CERTIFICATE_FILES: Final = {"tlscacert": "ca.pem", "tlscert": "cert.pem", "tlskey": "key.pem"}
_SWITCHES: Final = ("tls", "tlsverify")
#: Tolerance for a file that was written right before dockerd started.
_CLOCK_SLACK_S: Final = 2.0
_OPTIONS: Final = (
    "-H for the address, and --tlsverify with its files. --no-detect-tls needs no files, but without"
    " --tlscacert it admits any client."
)
_HINT: Final = f"Configure the proxy explicitly: {_OPTIONS}"


class DockerdConfig(NamedTuple):
    """The configuration of Docker's own TCP ports."""

    has_tls: bool
    verifies: bool
    """Whether clients need a certificate."""
    files: Mapping[str, str | None]
    """Option of dockerd -> absolute path on the host, or None."""
    addresses: tuple[str, ...]
    """The addresses of the TCP ports; empty if Docker only has unix sockets."""


def read_dockerd_config(settings: Settings) -> DockerdConfig:
    """Read the configuration of the process behind Docker's socket. Raises HostError if it is unknown."""
    server = find_server(settings.docker_socket)
    config = derive_config(server) if server else None
    if config is None:
        process = "an unknown process"
        if server:
            process = f"{os.path.basename(server.arguments[0])!r} (pid {server.pid})"
        raise HostError(
            f"cannot determine how Docker protects its TCP ports: {process} listens on"
            f" {settings.docker_socket}, not dockerd",
            hint=_HINT,
        )
    return config


def derive_config(server: Server) -> DockerdConfig | None:
    """Interpret options as dockerd does; None for another program. Raises HostError if it is uncertain."""
    dockerd = parse_command_line(server.arguments, server.directory)
    # A program with a similar name may be a relay, whose options say nothing about Docker's ports.
    if dockerd is None or os.path.basename(server.arguments[0]) != PROGRAM:
        return None
    arguments = dockerd.flags
    configured = _read_configuration(dockerd.config_file, server)
    has_tls, verifies = _derive_tls(arguments, configured, server.environment)
    # dockerd uses its default directory only if the command line or the environment enables TLS.
    uses_defaults = any(map(arguments.get, _SWITCHES)) or bool(server.environment.get("DOCKER_TLS_VERIFY"))
    directory = _certificate_directory(server.environment) if uses_defaults else None
    files = {
        option: arguments.get(option)
        or configured.get(option)
        or (f"{directory}/{name}" if directory else None)
        for option, name in CERTIFICATE_FILES.items()
    }
    return DockerdConfig(
        has_tls=has_tls,
        verifies=verifies,
        files={option: path and os.path.join(server.directory, path) for option, path in files.items()},
        addresses=tuple(_read_addresses([*arguments.get("hosts", ()), *(configured.get("hosts") or ())])),
    )


def _derive_tls(
    arguments: Mapping[str, Any], configured: Mapping[str, Any], environment: Mapping[str, str]
) -> tuple[bool, bool]:
    """Return whether TLS is enabled, and whether clients need a certificate.

    As observed with Docker 20.10 and 29.7: `tlsverify` enables TLS even if it is false. `tls` alone also
    requires certificates. DOCKER_TLS_VERIFY counts only together with `--tls`, even `--tls=false`. dockerd
    does not start if an option is both on the command line and in the file.
    """
    for given in (arguments, configured):
        if "tlsverify" in given:
            return True, bool(given["tlsverify"])
    if "tls" in arguments:
        has_tls = arguments["tls"] or bool(environment.get("DOCKER_TLS_VERIFY"))
    else:
        has_tls = bool(configured.get("tls"))
    return has_tls, has_tls


def _read_configuration(path: str, server: Server) -> Mapping[str, Any]:
    """Read daemon.json; empty if it does not exist."""
    file = on_host(path)
    try:
        configured = parse_config(read_small_file(file))
        changed_at = file.stat().st_ctime
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        reason = (error.strerror if isinstance(error, OSError) else None) or f"invalid JSON: {error}"
        raise HostError(
            f"cannot read {path}, which configures Docker's TCP ports: {reason}", hint=_HINT
        ) from error
    if time.time() - changed_at < server.age_s - _CLOCK_SLACK_S:
        raise HostError(
            f"{path} was changed after Docker had started, so its TCP ports may be protected differently",
            hint=f"{_HINT}\n{RESTART_COST}. To accept that instead, restart Docker.",
        )
    return configured


def _read_addresses(hosts: Sequence[str]) -> Iterator[str]:
    """Yield the addresses of TCP ports. As in dockerd, a port without an address is on loopback."""
    for host in hosts:
        scheme, has_scheme, rest = host.strip().rpartition("://")
        if rest and (scheme == "tcp" or not has_scheme):
            yield urlsplit(f"tcp://{rest}").hostname or "127.0.0.1"
        elif scheme == "tcp":
            yield "127.0.0.1"


def _certificate_directory(environment: Mapping[str, str]) -> str:
    """Return the docker CLI's certificate directory for dockerd's user."""
    directory = environment.get("DOCKER_CERT_PATH") or environment.get("DOCKER_CONFIG")
    return directory or f"{environment.get('HOME') or '/root'}/.docker"
