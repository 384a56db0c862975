"""The commands dns-args, dns-add, dns-remove and dns-lookup."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

import click

from weave_cli.base.error_codes import Code, ExitStatus, NoticeCode
from weave_cli.base.errors import HostError, RouterError, UsageError
from weave_cli.base.names import DEFAULT_DOMAIN, EXTERN_OWNER
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.output_options import get_output, report_no_effect
from weave_cli.cli.framework.suggestions import ips_then_container, known_names, one_of, whole_names
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy.router_call import RouterStopped, call_router
from weave_cli.net.addresses import Address, format_address, split_addresses

if TYPE_CHECKING:
    from weave_cli.engine.facts import RunningContainer
    from weave_cli.router_api.sync import RouterClient

_LOOKUP_TIMEOUT_S: Final = 5.0


@command(
    "dns-args",
    needs=Needs.ROUTER,
    context_settings={"ignore_unknown_options": True, "allow_interspersed_args": False},
)
@click.argument("arguments", nargs=-1, metavar="[DOCKER-RUN-ARGUMENT]...", type=click.UNPROCESSED)
def dns_args(*, arguments: tuple[str, ...]) -> None:
    """Print the 'docker run' options that enable weaveDNS.

    Example: docker run --net=weave -h web.weave.local $(weave dns-args) IMAGE. If you also pass the other
    'docker run' arguments, the hostname is derived from --name. Prints no final newline, and nothing if
    weaveDNS is disabled.
    """
    from weave_cli.attach.dns import make_dns_arguments

    output = get_output()
    with Progress(output.tell) as progress:
        text = make_dns_arguments(arguments, read_settings(), progress)
    output.answer("DockerArguments", {"arguments": text.split()}, text=text)


_NAMED = click.argument(
    "arguments", nargs=-1, metavar="[ADDRESS]... [CONTAINER]", shell_complete=ips_then_container
)


@command("dns-add")
@click.option("-h", "fqdn", metavar="FQDN", help="Name to add (default: the container's hostname)")
@_NAMED
def dns_add(*, arguments: tuple[str, ...], fqdn: str | None) -> int:
    """Add a name to weaveDNS.

    The name points to each ADDRESS, or to CONTAINER's weave addresses if there is none. It is removed when
    the container stops; without CONTAINER, it stays until 'weave dns-remove'.
    """
    from weave_cli.router_api.dns_question import BadName, make_question

    addresses, container = _split_named(arguments, fqdn)
    api, domain = _get_router()
    found = _find_container(container)
    fqdn = found.fqdn if fqdn is None and found is not None else fqdn
    suffix = (domain or DEFAULT_DOMAIN).strip(".")
    if fqdn is None:
        return report_no_effect(
            f"the hostname of {container} has no domain, so no name was added.\nUse -h NAME.{suffix}."
        )
    if domain is not None and not _is_in_domain(fqdn, domain):
        meant = f"{fqdn.partition('.')[0]}.{suffix}"
        return report_no_effect(
            f"{fqdn} is not in the domain {suffix}, so it was not added.\nUse -h {meant}."
        )
    try:
        make_question(fqdn, 0)
    except BadName as error:
        get_output().tell(f"WARNING: most programs cannot look up {fqdn}: {error}.")
    named = addresses or _list_addresses(found)
    if not named:
        return report_no_effect(f"{container} has no weave address, so the name was not added.")
    owner, refusals = found.id if found else EXTERN_OWNER, []
    for address in named:
        try:
            api.add_name(owner, address, fqdn, check_alive=found is not None, keep=found is not None)
        except RouterError as error:
            refusals.append(f"cannot add {fqdn} for {format_address(address)}: {error.message}")
    if refusals and domain is not None:  # a disabled weaveDNS was reported above
        return report_no_effect("\n".join(refusals))
    return ExitStatus.SUCCESS


@command("dns-remove")
@click.option(
    "-h", "fqdn", metavar="FQDN", shell_complete=one_of(whole_names), help="Name to remove (default: all)"
)
@_NAMED
def dns_remove(*, arguments: tuple[str, ...], fqdn: str | None) -> None:
    """Remove names from weaveDNS.

    Use the same arguments as for 'weave dns-add'.
    """
    addresses, container = _split_named(arguments, fqdn)
    api, _ = _get_router()
    found = _find_container(container)
    for address in addresses or _list_addresses(found):
        with suppress(RouterError):
            api.remove_names(found.id if found else EXTERN_OWNER, address, fqdn=fqdn)


@command("dns-lookup", needs=Needs.ROUTER)
@click.argument("name", shell_complete=one_of(known_names))
def dns_lookup(*, name: str) -> None:
    """Look up a name in weaveDNS.

    Prints one address per line, nothing for an unknown name. The domain of weaveDNS may be left out.
    """
    addresses = look_up_name(name, read_settings())
    if not addresses:
        get_output().tell(
            f"weaveDNS does not know {name}; 'weave status dns' lists all names.", NoticeCode.NOTHING_TO_DO
        )
    text = "".join(f"{address}\n" for address in addresses)
    get_output().answer("Lookup", {"name": name, "addresses": list(addresses)}, text=text)


def look_up_name(name: str, settings: Settings) -> Sequence[str]:
    """Addresses of a name. The domain may be left out, as `weave status dns` does."""
    from weave_cli.attach.dns import find_dns_server
    from weave_cli.router_api.dns_question import BadAnswer, BadName, ask_addresses
    from weave_cli.router_api.responses import NoDns

    domain = call_router(lambda api: api.find_domain(), settings)
    if domain is None:
        raise NoDns
    server, port = find_dns_server(settings)

    def ask(asked: str) -> list[str]:
        """Other servers are asked for IPv4 only."""
        is_ours = "." not in asked.strip(".") or _is_in_domain(asked, domain)
        ask_for = partial(ask_addresses, asked, server, timeout_s=_LOOKUP_TIMEOUT_S, port=port)
        return [*ask_for(), *(ask_for(ipv6=True) if is_ours else ())]

    try:
        found = ask(name)
        if not found and "." in name.strip(".") and not name.endswith("."):
            # The router adds the domain only to names without a dot.
            found = ask(f"{name}.{domain}")
        return found
    except BadName as error:
        raise UsageError(f"cannot look up {name!r}: {error}") from error
    except (OSError, BadAnswer) as error:
        reason = f": {getattr(error, 'strerror', None) or error}"
        raise RouterError(
            f"weaveDNS does not answer at {server}{'' if isinstance(error, TimeoutError) else reason}",
            hint="See 'weave status', and 'docker logs weave'.",
            code=Code.DNS_UNREACHABLE,
        ) from error


def warn_if_not_added(fqdn: str) -> None:
    """Say why weaveDNS does not answer to a name that `weave expose` gave it, if that is so."""
    tell = partial(get_output().tell, code=NoticeCode.NOTHING_TO_DO)
    try:
        _, domain = _get_router()
    except RouterError as error:
        tell(f"{fqdn} was not added to weaveDNS: {error.message}")
    else:
        if domain is not None and not _is_in_domain(fqdn, domain):
            tell(f"{fqdn} is not in the domain {domain}, so weaveDNS ignores it.")


def _get_router() -> tuple[RouterClient, str | None]:
    """The router and its DNS domain, None if weaveDNS is disabled; raises RouterError without answer."""
    try:
        api, domain = call_router(lambda api: (api, api.find_domain()), read_settings())
    except RouterStopped as error:
        error.exit_status = ExitStatus.NOT_RUNNING
        raise
    if domain is None:
        get_output().tell("WARNING: weaveDNS is disabled, so the name has no effect.", NoticeCode.DNS_OFF)
    return api, domain


def _find_container(name: str | None) -> RunningContainer | None:
    if name is None:
        return None
    from weave_cli.engine import fast_lookup

    return fast_lookup.get_running(read_settings(), name)


def _list_addresses(found: RunningContainer | None) -> list[int]:
    """Weave addresses of a container, however it was attached."""
    from weave_cli.host.netlink.netns import read_guest_addresses

    if found is None or found.is_on_host:
        return []
    try:
        return [cidr.address for cidr in read_guest_addresses(found.pid)]
    except ProcessLookupError as error:
        raise HostError(
            f"Container {found.name} died", hint=f"See 'docker logs {found.name}'.", code=Code.CONTAINER_DIED
        ) from error


def _is_in_domain(fqdn: str, domain: str) -> bool:
    return f".{fqdn.rstrip('.')}".lower().endswith(f".{domain.strip('.')}".lower())


def _split_named(arguments: tuple[str, ...], fqdn: str | None) -> tuple[tuple[Address, ...], str | None]:
    """Split into addresses and container; the container may be missing if there are addresses and a name."""
    addresses, rest = split_addresses(arguments)
    if len(rest) > 1:
        raise click.UsageError(f"more than one container: {' '.join(rest)}")
    if not rest and not (addresses and fqdn):
        raise click.UsageError("missing container, or addresses and -h FQDN")
    return addresses, rest[0] if rest else None
