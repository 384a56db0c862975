"""Finds weaveDNS, and builds the options with which `docker run` uses it.

Some users run `dns-args` with every `docker run`, so this module imports little.
"""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from weave_cli.base.constants import DEFAULT_DOMAIN, DNS_PORT
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError, RouterError
from weave_cli.base.host_port import WILDCARDS, parse_host_port
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.host.netlink.interfaces import find_dns_address
from weave_cli.host.system.host_resolver import list_search_domains
from weave_cli.net.search_domains import make_search_list
from weave_cli.router_api.endpoints import get_dns_listener
from weave_cli.router_api.sync import RouterClient, RouterHangsError, RouterUnreachableError

#: The kernel's limit.
_MAX_HOSTNAME_LENGTH: Final = 64


def _scan_run_arguments(run_arguments: Sequence[str]) -> dict[str, str]:
    """The options of a `docker run` that concern names, with their values; the last occurrence wins."""
    options = {}
    rest = iter(run_arguments)
    for argument in rest:
        option, equals, value = argument.partition("=")
        if option in ("--name", "--hostname", "-h", "--dns-search"):
            options["--hostname" if option == "-h" else option] = value if equals else next(rest, "")
        elif option == "--without-dns":
            options[option] = ""
    return options


def make_dns_arguments(run_arguments: Sequence[str], settings: Settings, reporter: Reporter) -> str:
    """Options such as `--dns=A --dns-search=D` for `docker run`; empty if weaveDNS is disabled.

    run_arguments: other arguments of the same `docker run`, if the caller passes them.
    """
    given = _scan_run_arguments(run_arguments)
    domain = None if "--without-dns" in given else find_domain(settings, waits=True)
    if domain is None:
        return ""
    arguments = [f"--dns={get_dns_address(settings)}"]
    name = given.get("--name")
    hostname = given.get("--hostname")
    if name and hostname is None:
        derived = f"{name}.{domain.rstrip('.')}"
        if len(derived) > _MAX_HOSTNAME_LENGTH:
            reporter.notice(
                f"Container name too long to be used as hostname: {name}", NoticeCode.NAME_TOO_LONG
            )
        else:
            hostname = derived
            arguments.append(f"--hostname={hostname}")
    if "--dns-search" not in given:
        searched = make_search_list(domain, hostname, list_search_domains())
        arguments += (f"--dns-search={entry}" for entry in searched)
    return " ".join(arguments)


def get_dns_address(settings: Settings) -> str:
    """Where containers reach weaveDNS; raises HostError if Docker's bridge has no address."""
    return find_dns_server(settings)[0]


def find_dns_server(settings: Settings) -> tuple[str, int]:
    """Return the address and port of weaveDNS as the router reports them, by default Docker's bridge."""
    port = DNS_PORT
    with suppress(RouterError):
        host, port = parse_host_port(RouterClient(settings.http_address).send(get_dns_listener()))
        if host not in WILDCARDS:
            return host, port
    address = find_dns_address(settings.docker_bridge)
    if address is None:
        raise HostError(
            f"the bridge {settings.docker_bridge} has no address",
            hint="Is Docker running? Set DOCKER_BRIDGE if it uses a different bridge.",
            code=Code.BRIDGE_MISSING,
        )
    return address, port


def find_domain(settings: Settings, *, waits: bool = False) -> str | None:
    """The router's domain, the default if the router is unreachable, or None if weaveDNS is disabled.

    waits: whether to wait for a router that is just starting.
    """
    try:
        return RouterClient(settings.http_address, if_ready=waits).find_domain()
    except RouterUnreachableError as error:
        if not waits or isinstance(error, RouterHangsError):
            return DEFAULT_DOMAIN
    from weave_cli.local.router_call import wait_for_router  # loads the Docker SDK

    wait_for_router(settings, needs_docker=False)
    return find_domain(settings)
