"""Adds, removes and looks up names in weaveDNS."""

from __future__ import annotations

from collections.abc import Sequence
from functools import partial
from typing import Final

import click

from weave_cli.attach.dns import find_dns_server
from weave_cli.base.constants import DEFAULT_DOMAIN, EXTERN_OWNER
from weave_cli.base.error_codes import Code, ExitStatus, NoticeCode
from weave_cli.base.errors import HostError, RouterError, UsageError
from weave_cli.base.escaping import quote_argument
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.output_options import get_output, report_no_effect
from weave_cli.deploy.systemd.services import format_log_command
from weave_cli.diagnosis.limited_names import LimitedNames, read_limited_names
from weave_cli.engine import lookup
from weave_cli.engine.container_values import RunningContainer
from weave_cli.host.netlink.netns import read_guest_addresses
from weave_cli.local.router_call import RouterStoppedError, call_router
from weave_cli.local.status import read_report
from weave_cli.net.addresses import Address, format_address, split_addresses
from weave_cli.router_api.dns_client import (
    InvalidNameError,
    InvalidResponseError,
    encode_query,
    resolve_addresses,
)
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.responses import NoDnsError
from weave_cli.router_api.sync import RouterClient

_LOOKUP_TIMEOUT_S: Final = 5.0


def dns_add(*, arguments: tuple[str, ...], fqdn: str | None) -> int:
    addresses, container = _split_arguments(arguments, fqdn)
    api, domain = _get_router()
    running = _find_container(container)
    fqdn = running.fqdn if fqdn is None and running is not None else fqdn
    suffix = (domain or DEFAULT_DOMAIN).strip(".")
    if fqdn is None:
        return report_no_effect(
            f"the hostname of {container} has no domain, so no name was added.\nUse -h NAME.{suffix}."
        )
    if domain is not None and not _is_in_domain(fqdn, domain):
        suggested = f"{fqdn.partition('.')[0]}.{suffix}"
        return report_no_effect(
            f"{fqdn} is not in the domain {suffix}, so it was not added.\nUse -h {suggested}."
        )
    try:
        encode_query(fqdn, 0)
    except InvalidNameError as error:
        get_output().notice(f"WARNING: most programs cannot look up {fqdn}: {error}.")
    if fqdn.startswith("*.") and domain is not None and "OnlyNetworks" in api.read_report():
        get_output().notice(
            f"WARNING: with --only-networks, {fqdn} resolves on other hosts, but not on this one."
            " Add each name that this host needs."
        )
    targets = addresses or _list_addresses(running)
    if not targets:
        return report_no_effect(f"{container} has no weave address, so the name was not added.")
    owner = running.id if running else EXTERN_OWNER
    errors = []
    for address in targets:
        try:
            api.add_name(owner, address, fqdn, check_alive=running is not None, keep=running is not None)
        except RouterError as error:
            errors.append(_explain_failure(f"add {fqdn}", address, error))
    if errors and domain is not None:  # a disabled weaveDNS was reported above
        return report_no_effect("\n".join(errors))
    return ExitStatus.SUCCESS


def dns_remove(*, arguments: tuple[str, ...], fqdn: str | None) -> None:
    addresses, container = _split_arguments(arguments, fqdn)
    api, domain = _get_router()
    running = _find_container(container)
    owner = running.id if running else EXTERN_OWNER
    for address in addresses or _list_addresses(running):
        try:
            api.remove_names(owner, address, fqdn=fqdn, must_store=running is not None)
        except RouterError as error:
            message = _explain_failure(f"remove {fqdn or 'names'}", address, error)
            if domain is not None:  # a disabled weaveDNS was reported above
                get_output().notice(message, NoticeCode.NOTHING_TO_DO)


def _explain_failure(action: str, address: int, error: RouterError) -> str:
    """Raise RouterError for a failed write. Other errors keep the exit status 0, on which scripts rely."""
    message = f"cannot {action} for {format_address(address)}: {error.message}"
    if isinstance(error, RequestRefusedError) and error.reason is Reason.NAME_NOT_STORED:
        raise RouterError(message, hint=error.hint) from error
    return message


def dns_lookup(*, name: str) -> None:
    settings = read_settings()
    addresses = look_up_name(name, settings)
    report = None if addresses else read_report(settings)
    limited = read_limited_names(report) if report else None
    if limited and "." not in name.strip("."):  # on such a host, weaveDNS forwards every short name
        addresses = look_up_name(limited.qualify(name), settings)
    if report and not addresses:
        explanation = _explain_limit(name, limited) if limited else _suggest_networks(name, report)
        get_output().notice(
            explanation or f"weaveDNS does not know {name}; 'weave status dns' lists all names.",
            NoticeCode.NOTHING_TO_DO,
        )
    text = "".join(f"{address}\n" for address in addresses)
    get_output().emit("Lookup", {"name": name, "addresses": list(addresses)}, text=text)


def _suggest_networks(name: str, report: Report) -> str:
    """Suggest NAME.NETWORK for a name that only containers can resolve; empty if it is no such name."""
    if (dns := report.get("DNS")) is None:
        return ""
    short = name.lower().rstrip(".").removesuffix(f".{dns['Domain'].lower().strip('.')}")
    networks = {
        endpoint["Network"]
        for record in dns.get("Containers", ())
        for endpoint in record["Endpoints"]
        if endpoint["Network"] and short in map(str.lower, endpoint["Names"])
    }
    if not networks:
        return ""
    commands = (f"\n  weave dns-lookup {quote_argument(f'{short}.{each}')}" for each in sorted(networks))
    return f"{short} resolves only in containers on its network. Here, add the network:{''.join(commands)}"


def _explain_limit(name: str, names: LimitedNames) -> str:
    """Say why `--only-networks` keeps a name from resolving on the host; empty if that is not the reason."""
    if meant := names.find_meant(name):
        choices = (
            f"\nIn containers on network {each.network}, {each.name} resolves to {each.address}."
            for each in meant
        )
        return (
            f"Another host has the name {name}. With --only-networks, such a name resolves only in full,"
            f" and only in containers on its network.{''.join(dict.fromkeys(choices))}"
        )
    if names.find_ignored(name):
        return (
            f"{name} is another host's name, and not that of a container on a listed network. With"
            " --only-networks, weaveDNS ignores it.\nConnect its container to a listed network, or add the"
            f" name here: weave dns-add ADDRESS -h {names.qualify(name)}"
        )
    if networks := names.list_own_networks(name):
        return (
            f"{name} is a container of this host. With --only-networks, that name resolves only in"
            f" containers on network {' or '.join(networks)}."
        )
    return ""


def look_up_name(name: str, settings: Settings) -> Sequence[str]:
    """Resolve a name. The domain may be omitted, as in `weave status dns`."""
    domain = call_router(lambda api: api.find_domain(), settings)
    if domain is None:
        raise NoDnsError
    server, port = find_dns_server(settings)

    def query(qname: str) -> list[str]:
        """Query IPv4 addresses, and IPv6 addresses only for names in weaveDNS."""
        is_weave_name = "." not in qname.strip(".") or _is_in_domain(qname, domain)
        resolve = partial(resolve_addresses, qname, server, timeout_s=_LOOKUP_TIMEOUT_S, port=port)
        return [*resolve(), *(resolve(ipv6=True) if is_weave_name else ())]

    try:
        addresses = query(name)
        if not addresses and "." in name.strip(".") and not name.endswith("."):
            # The router adds the domain only to names without a dot.
            addresses = query(f"{name}.{domain}")
        return addresses
    except InvalidNameError as error:
        raise UsageError(f"cannot look up {name!r}: {error}") from error
    except (OSError, InvalidResponseError) as error:
        reason = f": {getattr(error, 'strerror', None) or error}"
        raise RouterError(
            f"weaveDNS does not respond at {server}{'' if isinstance(error, TimeoutError) else reason}",
            hint=f"See 'weave status' and '{format_log_command(settings.router_container)}'.",
            code=Code.DNS_UNREACHABLE,
        ) from error


def warn_if_not_added(fqdn: str) -> None:
    """Warn if weaveDNS will not resolve a name that was passed to `weave expose`."""
    warn = partial(get_output().notice, code=NoticeCode.NOTHING_TO_DO)
    try:
        _, domain = _get_router()
    except RouterError as error:
        warn(f"{fqdn} was not added to weaveDNS: {error.message}")
    else:
        if domain is not None and not _is_in_domain(fqdn, domain):
            warn(f"{fqdn} is not in the domain {domain}, so weaveDNS ignores it.")


def _get_router() -> tuple[RouterClient, str | None]:
    """Return a router client and the DNS domain (None if disabled); raises RouterError if unreachable."""
    try:
        api, domain = call_router(lambda api: (api, api.find_domain()), read_settings())
    except RouterStoppedError as error:
        error.exit_status = ExitStatus.NOT_RUNNING
        raise
    if domain is None:
        get_output().notice("WARNING: weaveDNS is disabled, so the name has no effect.", NoticeCode.DNS_OFF)
    return api, domain


def _find_container(name: str | None) -> RunningContainer | None:
    if name is None:
        return None
    return lookup.get_running(read_settings(), name)


def _list_addresses(container: RunningContainer | None) -> list[int]:
    """Return a container's weave addresses, regardless of how it was attached."""
    if container is None or container.is_on_host:
        return []
    try:
        return [cidr.address for cidr in read_guest_addresses(container.pid)]
    except ProcessLookupError as error:
        raise HostError(
            f"Container {container.name} died",
            hint=f"See 'docker logs {container.name}'.",
            code=Code.CONTAINER_DIED,
        ) from error


def _is_in_domain(fqdn: str, domain: str) -> bool:
    return f".{fqdn.rstrip('.')}".lower().endswith(f".{domain.strip('.')}".lower())


def _split_arguments(arguments: tuple[str, ...], fqdn: str | None) -> tuple[tuple[Address, ...], str | None]:
    """Split into addresses and container; the container may be missing if there are addresses and a name."""
    addresses, rest = split_addresses(arguments)
    if len(rest) > 1:
        raise click.UsageError(f"more than one container: {' '.join(rest)}")
    if not rest and not (addresses and fqdn):
        raise click.UsageError("missing container, or addresses and -h FQDN")
    return addresses, rest[0] if rest else None
