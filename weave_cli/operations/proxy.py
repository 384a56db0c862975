"""Starts the Docker API proxy, by default with ports and certificates like those of Docker."""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import AbstractContextManager
from dataclasses import replace
from functools import partial
from typing import Final
from urllib.parse import urlsplit

from weave_cli.containers import lookup
from weave_cli.containers.client import Docker, read_engine_facts
from weave_cli.containers.facts import OurContainer
from weave_cli.containers.proxy_spec import ProxyOptions, ProxyTls, make_proxy_spec
from weave_cli.contracts.host_files import on_host, real_host_path
from weave_cli.contracts.proxy_listeners import ANYWHERE, Place, parse_place
from weave_cli.errors import UsageProblem
from weave_cli.names import PROXY_CONTAINER, PROXY_PORT, PROXY_SOCKET, image_name
from weave_cli.operations import preflight
from weave_cli.operations.launch_steps import (
    check_not_running,
    end_container,
    ensure_image,
    start_container,
    undo_on_failure,
    wait_until,
)
from weave_cli.operations.proxy_beacon import find_proxy
from weave_cli.operations.proxy_daemon import CERTIFICATE_FILES, DaemonApi, read_daemon
from weave_cli.operations.reporter import Reporter
from weave_cli.settings import Settings, host_root

_LOOPBACK: Final = "127.0.0.1"


def launch_proxy(client: Docker, settings: Settings, options: ProxyOptions, reporter: Reporter) -> str:
    """Start the proxy and wait until it listens; returns the container ID."""
    check_not_running(client, PROXY_CONTAINER, "proxy")
    places = check_places(client, options, settings, reporter)
    ensure_image(client, reporter)
    return serve_proxy(client, settings, options, places, reporter)


def check_places(
    client: Docker, options: ProxyOptions, settings: Settings, reporter: Reporter
) -> list[Place]:
    """Where it will listen; raises UsageProblem or HostProblem if it cannot."""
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
    places = places or find_usual_places(settings, reporter)
    for place in places:
        if place.path is None:
            preflight.check_proxy_port(place.port, place.address or ANYWHERE)
    return places


def serve_proxy(
    client: Docker, settings: Settings, options: ProxyOptions, places: list[Place], reporter: Reporter
) -> str:
    """Start the container and wait until it listens. The image must exist, and the name be free."""
    tls = choose_tls(options, settings) if any(place.path is None for place in places) else None
    wanted = replace(options, listen=tuple(map(str, places)))
    docker_socket = real_host_path(settings.docker_socket)
    spec = make_proxy_spec(wanted, settings, image=image_name(), tls=tls, docker_socket=docker_socket)
    with undo_proxy_on_failure(client):
        container_id = start_container(client, spec, reporter)
        wait_until(lambda: find_proxy() is not None, client, container_id, PROXY_CONTAINER, reporter)
    return container_id


def find_running_proxy(client: Docker) -> OurContainer | None:
    """The proxy, if it runs; raises an error if its name is taken or if Docker keeps restarting it."""
    found = lookup.find_our_container(client, PROXY_CONTAINER)
    if found is not None and found.is_ours and found.is_running:
        return found
    check_not_running(client, PROXY_CONTAINER, "proxy")
    return None


def undo_proxy_on_failure(client: Docker) -> AbstractContextManager[None]:
    """On errors and interrupts, remove the container that this launch made."""
    return undo_on_failure(client, PROXY_CONTAINER, partial(end_container, client))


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
    if _is_loopback(client):  # on this host, or through a tunnel
        return [_LOOPBACK]
    if any(_is_any(address) for address in docker):
        return [ANYWHERE]
    return sorted(dict.fromkeys(docker), key=_is_loopback)  # the first one is shown to clients


def _is_loopback(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_loopback
    except ValueError:
        return address == "localhost"


def _is_any(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_unspecified
    except ValueError:
        return False


def choose_tls(
    options: ProxyOptions, settings: Settings, *, read: Callable[[Settings], DaemonApi] = read_daemon
) -> ProxyTls | None:
    """The given certificates, else those of Docker's own ports; None for no TLS.

    If Docker requires client certificates, so does the proxy. Raises UsageProblem for missing files, and the
    errors of read_daemon.
    """
    given = {
        "tlscacert": options.tls_ca,
        "tlscert": options.tls_certificate,
        "tlskey": options.tls_key,
    }
    usual: Mapping[str, str | None] = {
        option: _usual(name, settings) for option, name in CERTIFICATE_FILES.items()
    }
    has_tls = options.wants_tls or options.verifies
    verifies = options.verifies
    if not has_tls and options.detects_tls:
        daemon = read(settings)
        has_tls, verifies = daemon.has_tls, daemon.verifies
        usual = daemon.files if has_tls else usual
    if not has_tls and not any(given.values()):
        return None
    paths = {option: given[option] or usual[option] for option in CERTIFICATE_FILES}
    # --tlscacert alone means that client certificates are to be checked.
    verifies = verifies or (options.tls_ca is not None and not options.wants_tls)
    return ProxyTls(
        certificate=_checked("tlscert", paths["tlscert"]),
        key=_checked("tlskey", paths["tlskey"]),
        ca=_checked("tlscacert", paths["tlscacert"]) if verifies else None,
    )


def _usual(file: str, settings: Settings) -> str | None:
    directory = settings.certificate_directory
    return None if directory is None else f"{directory}/{file}"


def _checked(option: str, path: str | None) -> str:
    """Return the absolute path; raises UsageProblem if there is no file."""
    if path is None:
        raise UsageProblem(f"TLS needs a file for --{option}", hint=f"Give --{option}.")
    whole = path if host_root() is not None else os.path.abspath(path)
    if not whole.startswith("/") or not on_host(whole).is_file():
        raise UsageProblem(
            f"there is no file {whole}, which TLS needs as --{option}",
            hint=f"Give it with --{option}, as a path of the host that Docker is on.",
        )
    return whole
