"""Shell completers for arguments and options, with values from Docker and the router.

Completers may raise: completion.py then offers nothing. It also aborts slow ones.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Final

import click

from weave_cli.base.constants import EXPOSE_OWNER, MESH_PORT, PLUGIN_DRIVERS
from weave_cli.base.escaping import escape_line, is_plain_word
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.registry import COMMANDS
from weave_cli.net.addresses import split_address_specs, split_addresses

# Needed only during completion.
if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

    from weave_cli.router_api.report.reports import Report

#: A value and its description, for shells that show one.
Suggestion = tuple[str, str]
Source = Callable[[Settings], Iterable[Suggestion]]
Complete = Callable[[click.Context, click.Parameter, str], "list[CompletionItem]"]

_RUNNING: Final = ("running", "paused", "restarting")
_STOPPED: Final = ("created", "exited", "dead")
_NETWORK_OPTIONS: Final = ("--net", "--network")


def _completer(suggest: Callable[[tuple[str, ...], str], Iterable[Suggestion]]) -> Complete:
    """Make a completer from a function of the parameter's earlier values and the incomplete word."""

    def complete(context: click.Context, parameter: click.Parameter, incomplete: str) -> list[CompletionItem]:
        given = context.params.get(parameter.name or "")
        return _offer(suggest(given if isinstance(given, tuple) else (), incomplete), incomplete)

    return complete


def complete_from(source: Source) -> Complete:
    """Complete with the source's values, omitting those already given."""
    return _completer(lambda given, _: (item for item in source(read_settings()) if item[0] not in given))


def addresses_then_container(source: Source) -> Complete:
    """Complete `ADDRESS... CONTAINER`."""

    def suggest(given: tuple[str, ...], incomplete: str) -> Iterator[Suggestion]:
        _, rest = split_address_specs(given)
        if not rest:
            yield from source(read_settings())
            if incomplete:  # an empty word would otherwise never be completed to the only container
                yield "net:default", "a free address"

    return _completer(suggest)


@_completer
def ips_then_container(given: tuple[str, ...], _incomplete: str) -> Iterable[Suggestion]:
    """Complete `[IP]... [CONTAINER]`."""
    _, rest = split_addresses(given)
    return () if rest else running_containers(read_settings())


@_completer
def docker_run_arguments(given: tuple[str, ...], _incomplete: str) -> Iterable[Suggestion]:
    """Complete the networks of `weave run --net`."""
    return weave_networks(read_settings()) if given and given[-1] in _NETWORK_OPTIONS else ()


def single_choice(*choices: str) -> Complete:
    """Complete the first argument from fixed choices."""
    return _completer(lambda given, _: () if given else ((choice, "") for choice in choices))


def command_names(_: click.Context, __: click.Parameter, incomplete: str) -> list[CompletionItem]:
    """Complete commands, with their summaries."""
    return _offer(((name, entry.summary) for name, entry in COMMANDS.items()), incomplete)


def _offer(suggestions: Iterable[Suggestion], incomplete: str) -> list[CompletionItem]:
    from click.shell_completion import CompletionItem

    # The shell inserts the value unquoted.
    matches = {
        value: description
        for value, description in suggestions
        if value.startswith(incomplete) and is_plain_word(value)
    }
    return [CompletionItem(value, help=escape_line(text) or None) for value, text in matches.items()]


def running_containers(settings: Settings) -> Iterator[Suggestion]:
    return _containers(settings, _RUNNING)


def stopped_containers(settings: Settings) -> Iterator[Suggestion]:
    return _containers(settings, _STOPPED)


def ps_owners(settings: Settings) -> Iterator[Suggestion]:
    yield EXPOSE_OWNER, "this host"
    yield from _containers(settings, _RUNNING)


def weave_networks(settings: Settings) -> Iterator[Suggestion]:
    from weave_cli.cli.framework.completion_queries import query_docker

    for row in query_docker(settings, "/networks"):
        if row["Driver"] in PLUGIN_DRIVERS:
            yield row["Name"], f"{row['Driver']} network"


def known_targets(settings: Settings) -> Iterator[Suggestion]:
    """Peers that `weave forget` accepts."""
    for target in _report(settings)["Router"]["Targets"] or ():
        yield target, "target"


def new_targets(settings: Settings) -> Iterator[Suggestion]:
    """Addresses of connected peers that are not targets yet."""
    router = _report(settings)["Router"]
    known = set(router["Targets"] or ())
    nicknames = {
        link["Address"].removesuffix(f":{MESH_PORT}"): link["NickName"]
        for peer in router["Peers"]
        for link in peer["Connections"] or ()
        if link["Outbound"] and link["Name"] != router["Name"]
    }
    yield from ((address, nickname) for address, nickname in nicknames.items() if address not in known)


def other_hosts(settings: Settings) -> Iterator[Suggestion]:
    router = _report(settings)["Router"]
    for peer in router["Peers"]:
        if peer["Name"] != router["Name"]:
            yield peer["NickName"] if is_plain_word(peer["NickName"]) else peer["Name"], peer["Name"]


def unreachable_owners(settings: Settings) -> Iterator[Suggestion]:
    """Peers that own addresses, but are unreachable."""
    from weave_cli.diagnosis.owners import identify_owner
    from weave_cli.router_api.report.ipam import list_owners

    report = _report(settings)
    owners = list_owners(report["IPAM"], report["Router"]["Name"]) if "IPAM" in report else []
    for owner in owners:
        if not owner.is_reachable:
            yield identify_owner(owner, owners), f"{owner.name} is unreachable"


def other_members(settings: Settings) -> Iterator[Suggestion]:
    """The other hosts of an encrypted mesh."""
    from weave_cli.diagnosis.members import describe_joining

    router = _report(settings)["Router"]
    for member in router.get("Members", ()):
        if member["Name"] != router["Name"]:
            yield member["NickName"] or member["Key"], describe_joining(member)


def known_names(settings: Settings) -> Iterator[Suggestion]:
    """Names in weaveDNS, with and without its domain."""
    from weave_cli.diagnosis.limited_names import read_names
    from weave_cli.router_api.report.dns import list_live_names

    if (dns := read_names(_report(settings))) is None:
        return
    domain = dns["Domain"].strip(".")
    for entry in list_live_names(dns):
        fqdn = entry["Hostname"].rstrip(".")
        yield fqdn, entry["Address"]
        if "." not in (short := fqdn.removesuffix(f".{domain}")):
            yield short, entry["Address"]


def qualified_names(settings: Settings) -> Iterator[Suggestion]:
    return (suggestion for suggestion in known_names(settings) if "." in suggestion[0])


def _containers(settings: Settings, states: tuple[str, ...]) -> Iterator[Suggestion]:
    from weave_cli.cli.framework.completion_queries import query_docker

    for row in query_docker(settings, "/containers/json?all=1"):
        # Containers on the host network cannot be attached.
        has_own_network = (row.get("HostConfig") or {}).get("NetworkMode") != "host"
        if row["State"] in states and has_own_network:
            for name in row["Names"]:
                # Names with more slashes are links of other containers.
                if name.count("/") == 1:
                    yield name.removeprefix("/"), f"{row.get('Image', '')} {row.get('Status', '')}".strip()


def _report(settings: Settings) -> Report:
    from weave_cli.cli.framework.completion_queries import query_router

    report: Report = query_router(settings, "/report")
    return report
