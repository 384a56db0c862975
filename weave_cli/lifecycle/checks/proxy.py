"""Chooses the addresses and certificates of the Docker API proxy. By default they match Docker's own."""

from __future__ import annotations

import ipaddress
import os
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from typing import Final
from urllib.parse import urlsplit

from weave_cli.base.constants import PROXY_PORT, PROXY_SOCKET
from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.host_files import on_host, read_small_file
from weave_cli.base.host_port import WILDCARDS
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings, host_root
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.deploy.config.values import Values, expand_values
from weave_cli.engine.connection.client import Docker
from weave_cli.lifecycle.checks.dockerd_config import CERTIFICATE_FILES, DockerdConfig, read_dockerd_config
from weave_cli.lifecycle.checks.ports import NeededPort
from weave_cli.net.addresses import is_ipv6, is_loopback
from weave_cli.net.proxy_listeners import ANY_ADDRESS, ListenAddress, parse_listen_address

_LOOPBACK: Final = "127.0.0.1"
#: The processors for which proxy/wrapper has a binary.
PROCESSORS: Final = ("x86_64", "aarch64")


def find_proxy_obstacle(client: Docker) -> str | None:
    """Return why the proxy cannot run on this engine, or None."""
    if (processor := client.facts.architecture) and processor not in PROCESSORS:
        return f"the proxy has no entrypoint wrapper for {processor} processors"
    return None


def resolve_proxy(client: Docker, values: Values, settings: Settings, reporter: Reporter) -> Values:
    """Return the proxy's values with its addresses and certificates. Raises UsageError or HostError.

    The defaults depend on how the user reaches Docker, so they are stored like options.
    """
    options, settings = expand_values(values, settings)
    listeners = _choose_listeners(client, options, settings, reporter)
    if all(listener.path for listener in listeners):  # the certificates stay, to protect a later port
        return {**values, "-H": [*map(str, listeners)]}
    files = choose_tls(options, settings)
    if options.tls and "tlscacert" not in files:
        _warn_if_open(listeners, reporter)
    return {
        **{name: value for name, value in values.items() if name[2:] not in CERTIFICATE_FILES},
        **{f"--{option}": path for option, path in files.items()},
        "-H": [*map(str, listeners)],
    }


def _warn_if_open(listeners: Sequence[ListenAddress], reporter: Reporter) -> None:
    """Warn about --tls without a CA, which may be intended. 0.11.0 stored the same after dropping a CA."""
    if exposed := [each for each in listeners if each.is_exposed]:
        reporter.notice(
            "WARNING: the proxy has --tls but no CA, so any client that can reach"
            f" {' or '.join(map(str, exposed))} has root access to this host.\n"
            "To require client certificates, run 'weave relaunch --tlscacert FILE'."
        )


def list_proxy_ports(options: LaunchOptions) -> Iterator[NeededPort]:
    for listener in map(parse_listen_address, options.listen):
        if listener.path is None:
            address = listener.address or ANY_ADDRESS
            yield NeededPort("tcp", listener.port, address, "the proxy", "choose another port with -H")


def _choose_listeners(
    client: Docker, options: LaunchOptions, settings: Settings, reporter: Reporter
) -> list[ListenAddress]:
    listeners = [parse_listen_address(text) for text in options.listen]
    if listeners and not any(listener.is_plain for listener in listeners):
        raise UsageError(
            f"cannot use {options.listen[0]!r} for the proxy: 'weave env' could not pass it to a shell",
            hint="Give -H a path without spaces or special characters.",
        )
    wants_port = (
        any(listener.path is None for listener in listeners) if listeners else not _uses_socket(settings)
    )
    if wants_port and (plugins := client.facts.authorization_plugins):
        # Docker takes a user's name from the TLS certificate only, and the proxy uses Docker's socket.
        reason = f"Docker's authorization plugin {plugins[0]} cannot identify the proxy's clients"
        if not listeners:
            reporter.notice(
                f"The proxy listens at unix://{PROXY_SOCKET} only, as {reason}."
                f" To open a port anyway: weave relaunch -H tcp://{ANY_ADDRESS}:{PROXY_PORT}"
            )
            return [ListenAddress(path=PROXY_SOCKET)]
        reporter.notice(f"WARNING: {reason}: they get the same access as users of Docker's socket.")
    return listeners or find_default_listeners(settings, reporter)


def find_default_listeners(
    settings: Settings, reporter: Reporter, *, read: Callable[[Settings], DockerdConfig] = read_dockerd_config
) -> list[ListenAddress]:
    """Choose where the proxy listens by default. Raises HostError.

    It listens the way the user reaches Docker, but on no more addresses than Docker.
    """
    if _uses_socket(settings):
        return [ListenAddress(path=PROXY_SOCKET)]
    docker = read(settings).addresses
    if not docker:
        reporter.notice(
            f"The proxy listens at unix://{PROXY_SOCKET} only, as Docker has no TCP port of its own."
            f" To open one: weave relaunch -H tcp://{_LOOPBACK}:{PROXY_PORT}"
        )
        return [ListenAddress(path=PROXY_SOCKET)]
    listeners = [
        ListenAddress(address=address, port=PROXY_PORT)
        for address in choose_addresses(urlsplit(settings.client_host).hostname or "", docker)
    ]
    if listeners[0].address not in WILDCARDS:
        reporter.notice(
            f"The proxy listens at {' and '.join(map(str, listeners))} only, to match how you reach"
            f" Docker. For all addresses of the host: weave relaunch -H tcp://{ANY_ADDRESS}:{PROXY_PORT}"
        )
    return listeners


def _uses_socket(settings: Settings) -> bool:
    """Return whether the user reaches Docker through a unix socket."""
    return settings.endpoint.is_socket and settings.client_host.partition("://")[0] in ("", "unix")


def choose_addresses(client: str, docker: Sequence[str]) -> list[str]:
    """Choose the proxy's TCP addresses. client: the address that the user connects to; docker: Docker's."""
    if is_loopback(client):  # on this host, or through a tunnel
        return [_LOOPBACK]
    if any(_is_any(address) for address in docker):
        return ["::" if is_ipv6(client) else ANY_ADDRESS]
    return sorted(dict.fromkeys(docker), key=is_loopback)  # the first one is shown to clients


def _is_any(address: str) -> bool:
    try:
        return ipaddress.ip_address(address).is_unspecified
    except ValueError:
        return False


def choose_tls(
    options: LaunchOptions,
    settings: Settings,
    *,
    read: Callable[[Settings], DockerdConfig] = read_dockerd_config,
) -> dict[str, str]:
    """Return the given certificates, or else those of Docker's own ports; empty for no TLS.

    Clients need a certificate if there is a CA, or if Docker requires one. No option takes that away, so it
    does not matter which options were given and which were kept. Raises UsageError for missing files, and
    HostError if Docker's configuration is unknown.
    """
    given = {"tlscert": options.tlscert, "tlskey": options.tlskey, "tlscacert": options.tlscacert}
    directory = settings.certificate_directory
    defaults: Mapping[str, str | None] = {
        option: directory and f"{directory}/{name}" for option, name in CERTIFICATE_FILES.items()
    }
    has_tls = options.tls or options.tlsverify
    verifies = options.tlsverify
    if _follows_docker(options) and not all(given.values()) and (dockerd := read(settings)).has_tls:
        # With --tls, only the CA is Docker's.
        defaults = {**defaults, "tlscacert": dockerd.files["tlscacert"]} if options.tls else dockerd.files
        has_tls = True
        verifies = dockerd.verifies
    if not has_tls and not any(given.values()):
        return {}
    if not verifies and options.tlscacert is None:
        del given["tlscacert"]
    return {option: _check_file(option, path or defaults[option]) for option, path in given.items()}


def _follows_docker(options: LaunchOptions) -> bool:
    return not (options.tlsverify or options.no_detect_tls)


def is_weaker_than_docker(values: Values, settings: Settings) -> bool:
    """Whether Docker's ports have got a protection that the proxy's lack, and that it would now adopt."""
    options, settings = expand_values(values, settings)
    if (dockerd := _read_followed(options, settings)) is None:
        return False
    if dockerd.verifies:
        return options.tlscacert is None or _find_other_ca(options, dockerd) is not None
    return dockerd.has_tls and options.tlscert is None


def confirm_ca(values: Values, settings: Settings, *, is_given: bool) -> Values:
    """Return the proxy's values, with --tlsverify if the user has chosen another CA than Docker's.

    Raises UsageError if such a CA was only kept. It may be one that Docker has since replaced, and then it
    would admit clients that Docker refuses.
    """
    options, settings = expand_values(values, settings)
    dockerd = _read_followed(options, settings)
    if dockerd is None or (other := _find_other_ca(options, dockerd)) is None:
        return values
    if not is_given:
        raise UsageError(
            f"the proxy's stored CA {options.tlscacert} differs from Docker's, {other}",
            hint="Repeat the command with --tlscacert and the CA whose clients the proxy is to admit.",
        )
    # --tlsverify ends the detection, which has supplied the other files.
    files = choose_tls(options, settings)
    return {**values, **{f"--{option}": path for option, path in files.items()}, flags.TLSVERIFY: True}


def _read_followed(options: LaunchOptions, settings: Settings) -> DockerdConfig | None:
    """Return Docker's configuration if it is known, and applies to a port of the proxy."""
    has_port = any(list_proxy_ports(options)) if options.listen else not _uses_socket(settings)
    if has_port and _follows_docker(options):
        with suppress(HostError):  # `choose_tls` refuses a new proxy that depends on it
            return read_dockerd_config(settings)
    return None


def _find_other_ca(options: LaunchOptions, dockerd: DockerdConfig) -> str | None:
    """Return the CA with which Docker verifies clients, if the proxy has a different one."""
    own, other = options.tlscacert, dockerd.files.get("tlscacert")
    if own and other and dockerd.verifies:
        with suppress(OSError):  # `choose_tls` reports a missing file
            if read_small_file(on_host(os.path.abspath(own))) != read_small_file(on_host(other)):
                return other
    return None


def _check_file(option: str, path: str | None) -> str:
    """Return the absolute path; raises UsageError if there is no file."""
    if path is None:
        raise UsageError(f"TLS needs a file for --{option}", hint=f"Give --{option}.")
    absolute = path if host_root() is not None else os.path.abspath(path)
    if not absolute.startswith("/") or not on_host(absolute).is_file():
        raise UsageError(
            f"there is no file {absolute}, which TLS needs as --{option}",
            hint=f"Give it with --{option}, as a path on the Docker host.",
        )
    return absolute
