"""weaveDNS: options for `docker run`, look-ups, and names of containers and external addresses.

Some users run `dns-args` with every `docker run`, so this module imports little at the start.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from weave_cli.addresses import Address, Cidr, format_address
from weave_cli.api.answers import NoDns
from weave_cli.api.endpoints import get_dns_listener
from weave_cli.api.sync import RouterClient, RouterUnreachable
from weave_cli.error_codes import Code, ExitStatus, NoticeCode
from weave_cli.errors import HostProblem, RouterProblem, UsageProblem
from weave_cli.host.interfaces import find_dns_address
from weave_cli.names import DEFAULT_DOMAIN, EXTERN_OWNER
from weave_cli.operations.reporter import Reporter
from weave_cli.operations.router_call import RouterStopped, call_router, explain_unreachable
from weave_cli.settings import Settings

if TYPE_CHECKING:
    from weave_cli.containers.facts import RunningContainer

#: The kernel's limit.
_LONGEST_HOSTNAME: Final = 64

_LOOKUP_TIMEOUT_S: Final = 5.0
_DNS_PORT: Final = 53
_NOT_THERE: Final = "See 'weave status', and 'docker logs weave'."


class NameNotAdded(UsageProblem):
    """`dns-add` had no effect, for at least one address."""


def _scan_run_arguments(words: Sequence[str]) -> dict[str, str]:
    """The options of a `docker run` that concern names, with their values; the last of a kind wins."""
    found = {}
    rest = iter(words)
    for word in rest:
        option, equals, value = word.partition("=")
        if option in ("--name", "--hostname", "-h", "--dns-search"):
            found["--hostname" if option == "-h" else option] = value if equals else next(rest, "")
        elif option == "--without-dns":
            found[option] = ""
    return found


def make_dns_arguments(words: Sequence[str], settings: Settings, reporter: Reporter) -> str:
    """Options such as `--dns=A --dns-search=D` for `docker run`; empty if weaveDNS is disabled.

    words: other arguments of the same `docker run`, if the caller passes them.
    """
    given = _scan_run_arguments(words)
    domain = None if "--without-dns" in given else _find_domain(settings)
    if domain is None:
        return ""
    arguments = [f"--dns={get_dns_address(settings)}"]
    is_named = "--hostname" in given
    name = given.get("--name")
    if name and not is_named:
        hostname = f"{name}.{domain.rstrip('.')}"
        if len(hostname) > _LONGEST_HOSTNAME:
            reporter.notice(
                f"Container name too long to be used as hostname: {name}", NoticeCode.NAME_TOO_LONG
            )
        else:
            arguments.append(f"--hostname={hostname}")
            is_named = True
    if "--dns-search" not in given:
        arguments.append("--dns-search=." if is_named else f"--dns-search={domain}")
    return " ".join(arguments)


def look_up_name(name: str, settings: Settings) -> Sequence[str]:
    """Addresses of a name. The domain may be left out, as `weave status dns` does."""
    from weave_cli.api.dns_question import (  # imported late: only look-ups need it
        BadAnswer,
        BadName,
        ask_addresses,
    )

    domain = call_router(lambda api: api.find_domain(), settings)
    if domain is None:
        raise NoDns
    server, port = _find_server(settings)
    ask = partial(ask_addresses, timeout_s=_LOOKUP_TIMEOUT_S, port=port)
    try:
        found = ask(name, server)
        if not found and "." in name.strip(".") and not name.endswith("."):
            # The router adds the domain only to names without a dot.
            found = ask(f"{name}.{domain}", server)
        return found
    except BadName as problem:
        raise UsageProblem(f"cannot look up {name!r}: {problem}") from problem
    except TimeoutError as problem:
        reason = ""
        cause: Exception = problem
    except (OSError, BadAnswer) as problem:
        reason = f": {getattr(problem, 'strerror', None) or problem}"
        cause = problem
    raise RouterProblem(
        f"weaveDNS does not answer at {server}{reason}", hint=_NOT_THERE, code=Code.DNS_UNREACHABLE
    ) from cause


def get_dns_address(settings: Settings) -> str:
    """Where containers reach weaveDNS; raises HostProblem if Docker's bridge has no address."""
    return _find_server(settings)[0]


def _find_server(settings: Settings) -> tuple[str, int]:
    """Address and port of weaveDNS: the router's answer, or port 53 on Docker's bridge."""
    with suppress(RouterProblem):
        host, _, port = RouterClient(settings.http_address).send(get_dns_listener()).rpartition(":")
        if host != "0.0.0.0":
            return host, int(port)
    address = find_dns_address(settings.docker_bridge)
    if address is None:
        raise HostProblem(
            f"the bridge {settings.docker_bridge} has no address",
            hint="Is Docker running? Name its bridge in DOCKER_BRIDGE if it is another one.",
            code=Code.BRIDGE_MISSING,
        )
    return address, _DNS_PORT


def _find_domain(settings: Settings) -> str | None:
    """The router's domain, the default one if it does not answer, or None if weaveDNS is disabled."""
    try:
        return RouterClient(settings.http_address).find_domain()
    except RouterUnreachable:
        return DEFAULT_DOMAIN


def add_container_names(api: RouterClient, found: RunningContainer, cidrs: Sequence[Cidr]) -> None:
    """Register the container's names for the addresses, unless there is no router or no weaveDNS."""
    for fqdn in list_names(api, found):
        for cidr in cidrs:
            with suppress(RouterProblem):
                api.add_name(found.id, cidr.address, fqdn, check_alive=True, is_hostname=fqdn == found.fqdn)


def remove_container_names(api: RouterClient, container_id: str, cidrs: Sequence[Cidr]) -> None:
    """Remove all of its names for the addresses, which other containers may get now."""
    for cidr in cidrs:
        with suppress(RouterProblem):
            api.remove_names(container_id, cidr.address)


def list_names(api: RouterClient, found: RunningContainer) -> tuple[str, ...]:
    domain = None
    if found.is_proxied:
        with suppress(RouterProblem):
            domain = api.find_domain()
    return found.list_names(domain)


def add_names(
    settings: Settings, addresses: Sequence[Address], name: str | None, fqdn: str | None, reporter: Reporter
) -> None:
    """`dns-add`: the default name is the container's own, the default addresses are all it has."""
    api, domain = _get_router(settings, reporter)
    found = None if name is None else _find_container(settings, name)
    fqdn = found.fqdn if fqdn is None and found is not None else fqdn
    if fqdn is None:
        example = _qualify("NAME", domain or DEFAULT_DOMAIN)
        raise NameNotAdded(f"the hostname of {name} has no domain, so no name was added.\nUse -h {example}.")
    if domain is not None and not _is_in_domain(fqdn, domain):
        raise NameNotAdded(
            f"{fqdn} is not in the domain {domain.strip('.')}, so it was not added.\n"
            f"Use -h {_qualify(fqdn.partition('.')[0], domain)}."
        )
    _warn_if_invalid(fqdn, reporter)
    owner = EXTERN_OWNER if found is None else found.id
    named = addresses or _list_addresses(found)
    if not named:
        raise NameNotAdded(f"{name} has no weave address, so the name was not added.")
    refusals = []
    for address in named:
        try:
            api.add_name(owner, address, fqdn, check_alive=found is not None, keep=found is not None)
        except RouterProblem as problem:
            refusals.append(f"cannot add {fqdn} for {format_address(address)}: {problem.message}")
    if refusals and domain is not None:  # a disabled weaveDNS was reported above
        raise NameNotAdded("\n".join(refusals))


def remove_names(
    settings: Settings, addresses: Sequence[Address], name: str | None, fqdn: str | None, reporter: Reporter
) -> None:
    """`dns-remove`: without a name, removes all names of these addresses."""
    api, _ = _get_router(settings, reporter)
    found = None if name is None else _find_container(settings, name)
    owner = EXTERN_OWNER if found is None else found.id
    for address in addresses or _list_addresses(found):
        with suppress(RouterProblem):
            api.remove_names(owner, address, fqdn=fqdn)


def warn_if_not_added(settings: Settings, fqdn: str, reporter: Reporter) -> None:
    """Say why weaveDNS does not answer to a name that `weave expose` gave it, if that is so."""
    try:
        _, domain = _get_router(settings, reporter)
    except RouterProblem as problem:
        reporter.notice(f"{fqdn} was not added to weaveDNS: {problem.message}", NoticeCode.NOTHING_TO_DO)
    else:
        if domain is not None and not _is_in_domain(fqdn, domain):
            reporter.notice(
                f"{fqdn} is not in the domain {domain}, so weaveDNS ignores it.", NoticeCode.NOTHING_TO_DO
            )


def _is_in_domain(fqdn: str, domain: str) -> bool:
    return f".{fqdn.rstrip('.')}".lower().endswith(f".{domain.strip('.')}".lower())


def _qualify(label: str, domain: str) -> str:
    return f"{label}.{domain.strip('.')}"


def _warn_if_invalid(fqdn: str, reporter: Reporter) -> None:
    from weave_cli.api.dns_question import BadName, make_question

    try:
        make_question(fqdn, 0)
    except BadName as problem:
        reporter.notice(f"WARNING: most programs cannot look up {fqdn}: {problem}.", NoticeCode.NOTE)


def _get_router(settings: Settings, reporter: Reporter) -> tuple[RouterClient, str | None]:
    """The router and its DNS domain, None if weaveDNS is disabled; raises RouterProblem without answer."""
    api = RouterClient(settings.http_address)
    try:
        domain = api.find_domain()
        if domain is None:
            reporter.notice("WARNING: weaveDNS is disabled, so the name has no effect.", NoticeCode.DNS_OFF)
    except RouterUnreachable as problem:
        reason = explain_unreachable(problem, settings)
        if isinstance(reason, RouterStopped):
            reason.exit_status = ExitStatus.NOT_RUNNING
        raise reason from problem
    return api, domain


def _find_container(settings: Settings, name: str) -> RunningContainer:
    from weave_cli.containers import fast_lookup

    return fast_lookup.get_running(settings, name)


def _list_addresses(found: RunningContainer | None) -> list[int]:
    """Weave addresses of a container, however it was attached."""
    from weave_cli.host.netns import read_guest_addresses

    if found is None or found.is_on_host:
        return []
    try:
        return [cidr.address for cidr in read_guest_addresses(found.pid)]
    except ProcessLookupError as problem:
        raise HostProblem(
            f"Container {found.name} died", hint=f"See 'docker logs {found.name}'.", code=Code.CONTAINER_DIED
        ) from problem
