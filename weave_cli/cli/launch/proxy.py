"""Chooses where the Docker API proxy listens, and its certificates: by default like Docker's own."""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Final
from urllib.parse import urlsplit

from weave_cli.base.errors import UsageError
from weave_cli.base.host_files import on_host
from weave_cli.base.names import PROXY_PORT, PROXY_SOCKET
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings, host_root
from weave_cli.cli.launch.proxy_daemon import CERTIFICATE_FILES, DaemonApi, read_daemon
from weave_cli.deploy.launch_options import Daemon, LaunchOptions, make_daemon
from weave_cli.deploy.preflight import NeededPort, check_port
from weave_cli.engine.client import Docker, read_engine_facts
from weave_cli.net.addresses import is_loopback
from weave_cli.net.proxy_listeners import ANYWHERE, Place, parse_place

_LOOPBACK: Final = "127.0.0.1"


def plan_proxy(client: Docker, options: LaunchOptions, settings: Settings, reporter: Reporter) -> Daemon:
    """Raises UsageError or HostError if the proxy cannot listen as it should."""
    places = _choose_places(client, options, settings, reporter)
    ports = [place for place in places if place.path is None]
    for place in ports:
        address = place.address or ANYWHERE
        check_port(NeededPort("tcp", place.port, address, "the proxy", "choose another port with -H"))
    proxy = make_daemon("proxy", options, settings)
    arguments = (*(f"-H={place}" for place in places), *proxy.arguments)
    return replace(proxy, arguments=arguments, certificates=choose_tls(options, settings) if ports else {})


def _choose_places(
    client: Docker, options: LaunchOptions, settings: Settings, reporter: Reporter
) -> list[Place]:
    places = [parse_place(text) for text in options.listen]
    wants_port = any(place.path is None for place in places) if places else not _uses_socket(settings)
    if wants_port and (plugins := read_engine_facts(client).authorization_plugins):
        # Docker takes a user's name from the TLS certificate only, and the proxy reaches it by its socket.
        reason = f"Docker's authorization plugin {plugins[0]} cannot tell who uses the proxy"
        if not places:
            reporter.notice(
                f"The proxy listens at unix://{PROXY_SOCKET} only, as {reason}."
                f" To open a port anyway: weave launch-proxy -H tcp://{ANYWHERE}:{PROXY_PORT}"
            )
            return [Place(path=PROXY_SOCKET)]
        reporter.notice(f"WARNING: {reason}: its clients may do what users of Docker's socket may.")
    return places or find_usual_places(settings, reporter)


def find_usual_places(
    settings: Settings, reporter: Reporter, *, read: Callable[[Settings], DaemonApi] = read_daemon
) -> list[Place]:
    """Where the user reaches Docker, and nowhere else than Docker. Raises the errors of read_daemon."""
    if _uses_socket(settings):
        return [Place(path=PROXY_SOCKET)]
    docker = read(settings).addresses
    if not docker:
        reporter.notice(
            f"The proxy listens at unix://{PROXY_SOCKET} only, as Docker has no TCP port of its own."
            f" To open one: weave launch-proxy -H tcp://{_LOOPBACK}:{PROXY_PORT}"
        )
        return [Place(path=PROXY_SOCKET)]
    places = [
        Place(address=address, port=PROXY_PORT)
        for address in choose_addresses(urlsplit(settings.client_host).hostname or "", docker)
    ]
    if places[0].address != ANYWHERE:
        reporter.notice(
            f"The proxy listens at {' and '.join(map(str, places))} only, as you reach Docker."
            f" For all addresses of the host: weave launch-proxy -H tcp://{ANYWHERE}:{PROXY_PORT}"
        )
    return places


def _uses_socket(settings: Settings) -> bool:
    """Whether the user reaches Docker by a unix socket."""
    return settings.endpoint.is_socket and settings.client_host.partition("://")[0] in ("", "unix")


def choose_addresses(client: str, docker: Sequence[str]) -> list[str]:
    """client: where the user reaches Docker; docker: where it listens."""
    if is_loopback(client):  # on this host, or through a tunnel
        return [_LOOPBACK]
    if any(_is_any(address) for address in docker):
        return [ANYWHERE]
    return sorted(dict.fromkeys(docker), key=is_loopback)  # the first one is shown to clients


def _is_any(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_unspecified
    except ValueError:
        return False


def choose_tls(
    options: LaunchOptions, settings: Settings, *, read: Callable[[Settings], DaemonApi] = read_daemon
) -> dict[str, str]:
    """The given certificates, else those of Docker's own ports; empty for no TLS.

    If Docker requires client certificates, so does the proxy. Raises UsageError for missing files, and the
    errors of read_daemon.
    """
    given = {"tlscert": options.tlscert, "tlskey": options.tlskey, "tlscacert": options.tlscacert}
    directory = settings.certificate_directory
    usual: Mapping[str, str | None] = {
        option: directory and f"{directory}/{name}" for option, name in CERTIFICATE_FILES.items()
    }
    has_tls = options.tls or options.tlsverify
    verifies = options.tlsverify
    if not has_tls and not options.no_detect_tls:
        daemon = read(settings)
        has_tls, verifies = daemon.has_tls, daemon.verifies
        usual = daemon.files if has_tls else usual
    if not has_tls and not any(given.values()):
        return {}
    # --tlscacert alone means that client certificates are to be checked.
    if not verifies and (options.tlscacert is None or options.tls):
        del given["tlscacert"]
    return {option: _checked(option, path or usual[option]) for option, path in given.items()}


def _checked(option: str, path: str | None) -> str:
    """Return the absolute path; raises UsageError if there is no file."""
    if path is None:
        raise UsageError(f"TLS needs a file for --{option}", hint=f"Give --{option}.")
    whole = path if host_root() is not None else os.path.abspath(path)
    if not whole.startswith("/") or not on_host(whole).is_file():
        raise UsageError(
            f"there is no file {whole}, which TLS needs as --{option}",
            hint=f"Give it with --{option}, as a path of the host that Docker is on.",
        )
    return whole
