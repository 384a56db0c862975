"""Reads from dockerd's command line, environment and configuration how its TCP ports are protected.

Any doubt is an error, because a proxy with less protection than Docker gives strangers root on this host.
"""

from __future__ import annotations

import json
import os
import time
from collections.abc import Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple
from urllib.parse import urlsplit

from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.settings import Settings
from weave_cli.host.system.socket_server import Server, find_server

_CONFIGURATION: Final = "/etc/docker/daemon.json"
#: Option of dockerd -> the file's name in its certificate directory.
CERTIFICATE_FILES: Final = {"tlscacert": "ca.pem", "tlscert": "cert.pem", "tlskey": "key.pem"}
_SWITCHES: Final = ("tls", "tlsverify")
_TRUE: Final = ("1", "t", "true")  # as in Go's strconv.ParseBool
#: Tolerance for a file that was written right before dockerd started.
_CLOCK_SLACK_S: Final = 2.0
_OPTIONS: Final = (
    "-H says where the proxy listens; --tls or --tlsverify with their files, or --no-detect-tls, how."
)
_HINT: Final = f"Say it yourself: {_OPTIONS}"


class DaemonApi(NamedTuple):
    """Docker's own TCP ports."""

    has_tls: bool
    verifies: bool
    """Whether clients need a certificate."""
    files: Mapping[str, str | None]
    """Option of dockerd -> absolute path on the host, or None."""
    addresses: tuple[str, ...]
    """Of the TCP ports; empty if it only has unix sockets."""


def read_daemon(settings: Settings) -> DaemonApi:
    """Ask about the daemon behind our Docker socket; raises HostError in doubt."""
    server = find_server(settings.docker_socket)
    program = server.arguments[0].rpartition("/")[2] if server else ""
    if server is None or program != "dockerd":
        who = f"{program!r} (pid {server.pid})" if server else "a process that cannot be seen"
        raise HostError(
            f"cannot tell how Docker protects its TCP ports: {who} answers at {settings.docker_socket},"
            " not dockerd",
            hint=_HINT,
        )
    return interpret(server)


def interpret(server: Server) -> DaemonApi:
    """Interpret options as dockerd does; raises HostError in doubt."""
    words = read_words(server.arguments[1:])
    configured = _read_configuration(words.get("config-file") or _CONFIGURATION, server)
    has_tls, verifies = read_tls(words, configured, server.environment)
    # dockerd looks into this directory only when command line or environment ask for TLS.
    has_usual_files = any(map(words.get, _SWITCHES)) or bool(server.environment.get("DOCKER_TLS_VERIFY"))
    usual = _certificate_directory(server.environment) if has_usual_files else None
    files = {
        option: words.get(option) or configured.get(option) or (f"{usual}/{name}" if usual else None)
        for option, name in CERTIFICATE_FILES.items()
    }
    return DaemonApi(
        has_tls=has_tls,
        verifies=verifies,
        files={option: path and os.path.join(server.directory, path) for option, path in files.items()},
        addresses=tuple(_read_addresses([*words["hosts"], *(configured.get("hosts") or ())])),
    )


def read_tls(
    words: Mapping[str, Any], configured: Mapping[str, Any], environment: Mapping[str, str]
) -> tuple[bool, bool]:
    """Whether there is TLS, and whether clients need a certificate.

    As observed with Docker 20.10 and 29.7: `tlsverify` enables TLS even if it is false. `tls` alone also
    requires certificates. DOCKER_TLS_VERIFY counts only together with `--tls`, even `--tls=false`. dockerd
    does not start if an option is both on the command line and in the file.
    """
    for given in (words, configured):
        if "tlsverify" in given:
            return True, bool(given["tlsverify"])
    if "tls" in words:
        has_tls = words["tls"] or bool(environment.get("DOCKER_TLS_VERIFY"))
    else:
        has_tls = bool(configured.get("tls"))
    return has_tls, has_tls


def read_words(words: Sequence[str]) -> dict[str, Any]:
    """Parse the options of dockerd that matter here; `hosts` is always present."""
    found: dict[str, Any] = {"hosts": []}
    rest = iter(words)
    for word in rest:
        if word.startswith("-H"):
            word = f"--host={word[2:].removeprefix('=')}" if word != "-H" else "--host"
        if not word.startswith("--"):
            continue
        option, equals, value = word[2:].partition("=")
        if option in _SWITCHES:
            found[option] = not equals or value.lower() in _TRUE
        elif option == "host":
            found["hosts"].append(value if equals else next(rest, ""))
        elif option in CERTIFICATE_FILES or option == "config-file":
            found[option] = value if equals else next(rest, "")
    return found


def _read_configuration(path: str, server: Server) -> Mapping[str, Any]:
    """Empty if there is no such file."""
    file = on_host(os.path.join(server.directory, path))
    try:
        data = file.read_bytes()
        configured = json.loads(data) if data.strip() else {}
        changed_at = file.stat().st_ctime
    except FileNotFoundError:
        return {}
    except (OSError, ValueError) as error:
        reason = (error.strerror if isinstance(error, OSError) else None) or f"it is no JSON: {error}"
        raise HostError(
            f"cannot read {path}, which says how Docker protects its TCP ports: {reason}", hint=_HINT
        ) from error
    if time.time() - changed_at < server.age_s - _CLOCK_SLACK_S:
        raise HostError(
            f"{path} was changed after Docker had started, so its TCP ports may be protected in another way",
            hint=f"Restart Docker, or say it yourself: {_OPTIONS}",
        )
    return configured if isinstance(configured, dict) else {}


def _read_addresses(hosts: Sequence[str]) -> Iterator[str]:
    """Addresses of TCP ports. As in dockerd, a port without address is on loopback."""
    for host in hosts:
        scheme, has_scheme, rest = host.strip().rpartition("://")
        if rest and (scheme == "tcp" or not has_scheme):
            yield urlsplit(f"tcp://{rest}").hostname or "127.0.0.1"
        elif scheme == "tcp":
            yield "127.0.0.1"


def _certificate_directory(environment: Mapping[str, str]) -> str:
    """The directory of the docker command, for dockerd's user."""
    named = environment.get("DOCKER_CERT_PATH") or environment.get("DOCKER_CONFIG")
    return named or f"{environment.get('HOME') or '/root'}/.docker"
