"""Decides which containers the proxy attaches, and parses their inspect output. No I/O."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from weave_cli.attach.hosts_file import ExtraHost, parse_extra_host
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.engine.container_values import uses_other_namespace
from weave_cli.net.addresses import AddressSpec, check_assignable, split_address_specs
from weave_cli.proxy.rewriting.documents import Document, find_variable, get_object, get_text, get_texts
from weave_cli.proxy.rewriting.entrypoint import has_wrapper


class ProxiedContainer(NamedTuple):
    """A container created through the proxy."""

    id: str
    pid: int
    """The PID of its init process; 0 if it is not running."""
    network_mode: str
    environment: tuple[str, ...]
    extra_hosts: tuple[str, ...]
    has_own_hosts_file: bool
    """Whether Docker created its /etc/hosts; otherwise it is the user's, and stays unchanged."""
    program: str
    """Its own program, without arguments."""
    directory: str
    """Where the entrypoint wrapper is mounted."""
    hostname: str

    def decide(self, *, wants_default_ipalloc: bool) -> Attachment | Skipped:
        return decide(self.network_mode, self.environment, wants_default_ipalloc=wants_default_ipalloc)


def read_proxied(details: Document) -> ProxiedContainer | None:
    """Parse a container's inspect output; None if it was not created through the proxy."""
    if not has_wrapper(details):
        return None
    state, config, host_config = (get_object(details, name) for name in ("State", "Config", "HostConfig"))
    container_id = get_text(details, "Id")
    arguments = get_texts(details, "Args") or []
    entrypoint = get_texts(config, "Entrypoint") or []
    return ProxiedContainer(
        id=container_id,
        pid=int(state.get("Pid") or 0) if state.get("Running") else 0,
        network_mode=get_text(host_config, "NetworkMode"),
        environment=tuple(get_texts(config, "Env") or ()),
        extra_hosts=tuple(get_texts(host_config, "ExtraHosts") or ()),
        has_own_hosts_file=get_text(details, "HostsPath").endswith(f"/{container_id}/hosts"),
        program=arguments[0] if arguments else "",
        directory=entrypoint[0].rpartition("/")[0],
        hostname=get_text(config, "Hostname"),
    )


def read_extra_hosts(lines: Sequence[str]) -> tuple[ExtraHost, ...]:
    """Parse a container's ExtraHosts. Invalid entries are skipped, because Docker has already started it."""
    hosts: list[ExtraHost] = []
    for line in lines:
        with suppress(UsageError):
            hosts.append(parse_extra_host(line))
    return tuple(hosts)


def explain_exit(status: int | None, program: str) -> str | None:
    """Docker's error for a program that cannot be started, if that was the reason.

    Docker's clients choose their exit status by this text.
    """
    match status:
        case 127 if "/" not in program:
            return f'exec: "{program}": executable file not found in $PATH'
        case 127:
            return f'exec: "{program}": no such file or directory'
        case 126:
            return f'exec: "{program}": permission denied'
    return None


#: The environment variable with a container's addresses, or `none`.
VARIABLE: Final = "WEAVE_CIDR"
NONE: Final = "none"

#: Modes with a network namespace of its own and no network driver.
_ATTACHED_MODES: Final = frozenset({"", "none", "default", "bridge"})


class Attachment(NamedTuple):
    """The decision to attach a container, with these addresses."""

    specs: tuple[AddressSpec, ...]


class Skipped(NamedTuple):
    """The decision not to attach a container."""

    reason: str


def decide(
    network_mode: str, environment: Sequence[str], *, wants_default_ipalloc: bool
) -> Attachment | Skipped:
    """Decide whether to attach a container, and with which addresses.

    Raises UsageError for an invalid WEAVE_CIDR.

    A container on another Docker network is attached only if the variable has a value.
    """
    text = find_variable(environment, VARIABLE)
    if uses_other_namespace(network_mode) or (is_named_network(network_mode) and not (text or "").strip()):
        return Skipped(reason=f"the container has '--net={network_mode}'")
    if text == NONE:
        return Skipped(reason="the container was created with the '-e WEAVE_CIDR=none' option")
    if text is None and not wants_default_ipalloc:
        return Skipped(
            reason="the container was created without specifying an IP address with '-e WEAVE_CIDR=...'"
            " and the proxy was started with the '--no-default-ipalloc' option"
        )
    return Attachment(specs=_read_specs(text or ""))


def is_named_network(network_mode: str) -> bool:
    """Whether the mode names a user-defined network."""
    return network_mode not in _ATTACHED_MODES and not uses_other_namespace(network_mode)


def _read_specs(text: str) -> tuple[AddressSpec, ...]:
    try:
        specs, others = split_address_specs(text.split())
        check_assignable(specs)
    except UsageError as error:
        raise _invalid_cidr(error.message) from None
    if others:
        raise _invalid_cidr(f"invalid CIDR address: {others[0]}")
    return specs


def _invalid_cidr(reason: str) -> UsageError:
    return UsageError(
        f"{VARIABLE}: {reason}",
        hint="Use A.B.C.D/N, net:A.B.C.D/N or net:default (separate several with spaces), or none.",
        code=Code.BAD_ADDRESS,
    )
