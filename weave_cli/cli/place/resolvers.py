"""The settings with which a service resolves the services of other hosts."""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from weave_cli.attach.dns import get_dns_address
from weave_cli.base.constants import NEAREST_LABEL, PLACED_INFIX
from weave_cli.base.errors import HostError
from weave_cli.base.settings import Settings
from weave_cli.cli.dns_default.resolver_options import has_ndots
from weave_cli.cli.dns_default.server_list import choose_fallbacks
from weave_cli.cli.dns_default.state import read_docker_dns
from weave_cli.cli.place.compose import Config, ProjectError
from weave_cli.host.system.host_resolver import list_name_servers, list_resolver_options, list_search_domains
from weave_cli.net.search_domains import is_searchable
from weave_cli.router_api.report.reports import Report


class HostResolver(NamedTuple):
    address: str
    """That of weaveDNS."""
    domain: str
    fallbacks: Sequence[str]
    search: Sequence[str]
    options: Sequence[str]
    is_limited: bool
    """The host has `--only-networks`, so only full names lead to other hosts."""
    bypassed: str = ""
    """A name server that Docker gives to containers, and to which weaveDNS does not forward."""


class Zone(NamedTuple):
    """The names on a weave network."""

    network: str
    is_own: bool
    """It belongs to the project. The containers of an external network must not hide the project's."""
    server: str = ""
    """The address of weaveDNS inside the network."""
    is_internal: bool = False


def read_resolver(report: Report, settings: Settings) -> HostResolver:
    address, dns = get_dns_address(settings), report["DNS"]
    servers: Sequence[str] = ()
    options: Sequence[str] = ()
    with suppress(HostError):  # only root may be able to read Docker's configuration
        docker = read_docker_dns(settings)
        servers, options = docker.servers, docker.options
    is_bypassed = servers and address not in servers and not set(servers).intersection(dns["Upstream"])
    return HostResolver(
        address,
        dns["Domain"].strip("."),
        choose_fallbacks(servers or list_name_servers(), {address}),
        list(filter(is_searchable, list_search_domains())),
        options or list_resolver_options(),
        is_limited="OnlyNetworks" in report,
        bypassed=servers[0] if is_bypassed else "",
    )


def plan_names(
    name: str,
    services: Mapping[str, Config],
    away: Collection[str],
    zones: Mapping[str, Zone],
    host: HostResolver,
    *,
    project: str,
) -> dict[str, list[str]]:
    """Return a service's new lists. away: the services of other hosts. zones: by key."""
    service = services[name]
    joined = {key: zones[key] for key in service.get("networks", ()) if key in zones}
    if not joined:
        return {}
    if host.bypassed:
        raise ProjectError(
            f"Docker gives containers the name server {host.bypassed}, which weaveDNS would bypass",
            hint="Run 'weave dns-default enable', so that weaveDNS forwards to it.",
        )
    foreign = [key for key in service["networks"] if not (key in joined and joined[key].is_own)]
    if name in away:
        away = ()  # a service that does not run here has nothing to find
    elif foreign:
        _check_linkable(name, services, joined, foreign[0])
    own = service.get("dns", [])
    inner = [zone for zone in zones.values() if zone.server in own]
    domain = f"{NEAREST_LABEL}.{host.domain}" if host.is_limited else host.domain
    search = [f"{zone.network}.{domain}" for zone in joined.values() if zone.is_own]
    lists = {"dns_search": [*search, *service.get("dns_search", host.search)]} if search else {}
    if all(key in joined and joined[key].is_internal for key in service["networks"]):
        lists["dns"] = [_choose_internal(name, [services[other] for other in away], joined).server, *own]
    elif not own or host.address in own or any(zone.is_internal for zone in inner):
        lists["dns"] = [host.address, *(own or host.fallbacks)]
    elif not inner and (needed := [other for other in service.get("depends_on", ()) if other in away]):
        raise ProjectError(
            f"service {name} has its own dns, which cannot resolve {needed[0]} on another host",
            hint=f"Place both on one host. Or add {host.address} to its dns: weaveDNS then answers first, and"
            " sends public names to the host's name servers.",
        )
    if host.is_limited and not has_ndots(options := service.get("dns_opt", host.options)):
        lists["dns_opt"] = [*options, "ndots:1"]  # with Docker's ndots:0, musl ignores search domains
    links = [link for link in service.get("links", ()) if ":" in link and link.partition(":")[0] in away]
    if foreign and not _is_job(service):
        links = _pin_names(service, services, away, project)
    if links:
        lists["external_links"] = [*service.get("external_links", ()), *links]
    return {key: list(dict.fromkeys(values)) for key, values in lists.items()}


def list_names(name: str, service: Config, key: str) -> list[str]:
    """Return the names of a service on one of its networks, except those that a link cannot express."""
    settings = service["networks"][key] or {}
    names = [name] if settings.get("use_service_name_alias", True) else []
    names += [*settings.get("aliases", ()), service.get("container_name", ""), service.get("hostname", "")]
    return [each for each in names if each and ":" not in each]


def qualify_name(name: str, project: str) -> str:
    return f"{name}{PLACED_INFIX}{project}"


def _is_job(service: Config) -> bool:
    return "triggers" in service


def _check_linkable(
    name: str, services: Mapping[str, Config], joined: Mapping[str, Zone], network: str
) -> None:
    """Compose gives neither a job nor a hook any links.

    A search domain is no substitute: until the other host has started `db`, a resolver goes on to ask Docker.
    """
    service = services[name]
    peers = [
        other
        for other, each in services.items()
        if other != name and not _is_job(each) and not joined.keys().isdisjoint(each.get("networks", ()))
    ]
    if not peers or not (_is_job(service) or service.get("pre_start")):
        return
    if _is_job(service):
        client, remedy = f"job {name}", "with a profile, and start it with 'docker compose run'"
    else:
        client = f"a pre_start hook of service {name}"
        remedy = f"on which {name} depends with 'condition: service_completed_successfully'"
    raise ProjectError(
        f"{client} could reach another project's {peers[0]} on network {network}",
        hint=f"Make it a service {remedy}.",
    )


def _pin_names(
    service: Config, services: Mapping[str, Config], away: Collection[str], project: str
) -> list[str]:
    """Return links that keep Docker from answering with a local container of another project.

    Docker looks up a link's target instead of its name. Only the project's containers have that target as an
    alias, and if none is on this host, Docker asks weaveDNS for the name. `ndots` and a search domain would
    fail for programs such as nginx, which ignore search domains.

    The services of this host need links too: Docker searches a weave network last, because it has no gateway.
    """
    targets = {
        spelling: alias
        for name, other in services.items()
        for key in other.get("networks", ())
        if key in service["networks"]
        for alias in list_names(name, other, key)
        for spelling in (alias, alias.lower())  # Docker ignores the case of names, but not that of links
    }
    for link in service.get("links", ()):
        target, _, alias = link.partition(":")
        if target in away:
            targets[alias or target] = target
        else:
            targets.pop(alias or target, None)
    for link in service.get("external_links", ()):
        targets.pop(link.rpartition(":")[2], None)
    return [f"{qualify_name(target, project)}:{alias}" for alias, target in targets.items()]


def _choose_internal(name: str, away: Sequence[Config], joined: Mapping[str, Zone]) -> Zone:
    """An internal network's server knows only that network, and its "no such name" is final."""
    needed = [networks for other in away if (networks := joined.keys() & other.get("networks", ()))]
    for key, zone in joined.items():
        if all(key in networks for networks in needed):
            return zone
    raise ProjectError(
        f"service {name} is only on internal networks, and finds other hosts on just one",
        hint="Place more of the services on those networks here.",
    )
