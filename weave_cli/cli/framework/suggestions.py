"""Completers for arguments and options, and where their values come from: Docker and the router.

Errors may be raised: completion.py treats them as no answer, and stops a slow one.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from typing import TYPE_CHECKING, Any, Final

import click

from weave_cli.base.escaping import escape_line, is_plain_word
from weave_cli.base.names import EXPOSE_OWNER, GLOBAL_DRIVER, MESH_DRIVER, MESH_PORT
from weave_cli.base.settings import Settings, read_settings
from weave_cli.net.addresses import split_address_specs, split_addresses

# Only the Tab key needs these.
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


def one_of(source: Source) -> Complete:
    """Complete with the source's values, each once."""

    def complete(context: click.Context, parameter: click.Parameter, begun: str) -> list[CompletionItem]:
        given = context.params.get(parameter.name or "") or ()
        return _offer(source(read_settings()), begun, but=given if isinstance(given, tuple) else ())

    return complete


def addresses_then_container(source: Source) -> Complete:
    """Complete `ADDRESS... CONTAINER`."""

    def complete(context: click.Context, parameter: click.Parameter, begun: str) -> list[CompletionItem]:
        _, rest = split_address_specs(context.params.get(parameter.name or "") or ())
        if rest:
            return []
        found = list(source(read_settings()))
        if begun:  # an empty word would otherwise never be completed to the only container
            found.append(("net:default", "a free address"))
        return _offer(found, begun)

    return complete


def ips_then_container(
    context: click.Context, parameter: click.Parameter, begun: str
) -> list[CompletionItem]:
    """Complete `[IP]... [CONTAINER]`."""
    _, rest = split_addresses(context.params.get(parameter.name or "") or ())
    return [] if rest else _offer(running_containers(read_settings()), begun)


def docker_run_words(context: click.Context, parameter: click.Parameter, begun: str) -> list[CompletionItem]:
    """Complete the networks of `weave run --net`."""
    given = context.params.get(parameter.name or "") or ()
    return _offer(weave_networks(read_settings()), begun) if given and given[-1] in _NETWORK_OPTIONS else []


def single_choice(*choices: str) -> Complete:
    """Complete the first argument from fixed choices."""

    def complete(context: click.Context, parameter: click.Parameter, begun: str) -> list[CompletionItem]:
        is_given = bool(context.params.get(parameter.name or ""))
        return [] if is_given else _offer(((choice, "") for choice in choices), begun)

    return complete


def command_names(_: click.Context, __: click.Parameter, begun: str) -> list[CompletionItem]:
    """Complete commands, with their summaries."""
    from weave_cli.cli.registry import COMMANDS

    return _offer(((name, entry.summary) for name, entry in COMMANDS.items()), begun)


def _offer(found: Iterable[Suggestion], begun: str, *, but: Iterable[str] = ()) -> list[CompletionItem]:
    from click.shell_completion import CompletionItem

    refused = set(but)
    # The shell puts the word on the command line as it is.
    fitting = {
        word: meaning
        for word, meaning in found
        if word.startswith(begun) and word not in refused and is_plain_word(word)
    }
    return [CompletionItem(word, help=escape_line(meaning) or None) for word, meaning in fitting.items()]


def running_containers(settings: Settings) -> Iterator[Suggestion]:
    return _containers(settings, _RUNNING)


def stopped_containers(settings: Settings) -> Iterator[Suggestion]:
    return _containers(settings, _STOPPED)


def ps_owners(settings: Settings) -> Iterator[Suggestion]:
    yield EXPOSE_OWNER, "this host"
    yield from _containers(settings, _RUNNING)


def weave_networks(settings: Settings) -> Iterator[Suggestion]:
    for row in _ask_docker(settings, "/networks"):
        if row["Driver"] in (MESH_DRIVER, GLOBAL_DRIVER):
            yield row["Name"], f"{row['Driver']} network"


def known_targets(settings: Settings) -> Iterator[Suggestion]:
    """Peers that `weave forget` accepts."""
    for target in _report(settings)["Router"]["Targets"] or ():
        yield target, "is connected to"


def new_targets(settings: Settings) -> Iterator[Suggestion]:
    """Addresses of connected peers that are not targets yet."""
    router = _report(settings)["Router"]
    known = set(router["Targets"] or ())
    found = {
        one["Address"].removesuffix(f":{MESH_PORT}"): one["NickName"]
        for peer in router["Peers"]
        for one in peer["Connections"] or ()
        if one["Outbound"] and one["Name"] != router["Name"]
    }
    yield from ((address, nickname) for address, nickname in found.items() if address not in known)


def other_hosts(settings: Settings) -> Iterator[Suggestion]:
    router = _report(settings)["Router"]
    for peer in router["Peers"]:
        if peer["Name"] != router["Name"]:
            yield _name_for_shell(peer["NickName"], peer["Name"]), peer["Name"]


def lost_owners(settings: Settings) -> Iterator[Suggestion]:
    """Peers that own addresses, but are unreachable."""
    from weave_cli.router_api.report.report_states import identify_owner, list_owners

    report = _report(settings)
    owners = list_owners(report["IPAM"], report["Router"]["Name"]) if "IPAM" in report else []
    for owner in owners:
        if not owner.is_reachable:
            yield identify_owner(owner, owners), f"{owner.name} is unreachable"


def known_names(settings: Settings) -> Iterator[Suggestion]:
    """Names in weaveDNS, with and without its domain."""
    from weave_cli.router_api.report.report_states import living_names

    report = _report(settings)
    if "DNS" not in report:
        return
    domain = report["DNS"]["Domain"].strip(".")
    for entry in living_names(report["DNS"]):
        whole = entry["Hostname"].rstrip(".")
        yield whole, entry["Address"]
        if "." not in (short := whole.removesuffix(f".{domain}")):
            yield short, entry["Address"]


def whole_names(settings: Settings) -> Iterator[Suggestion]:
    return (one for one in known_names(settings) if "." in one[0])


def _name_for_shell(nickname: str, name: str) -> str:
    """A peer's nickname, if it is one word of a shell."""
    return nickname if is_plain_word(nickname) else name


def _containers(settings: Settings, states: tuple[str, ...]) -> Iterator[Suggestion]:
    for row in _ask_docker(settings, "/containers/json?all=1"):
        # Containers on the host network cannot be attached.
        has_own_network = (row.get("HostConfig") or {}).get("NetworkMode") != "host"
        if row["State"] in states and has_own_network:
            for name in row["Names"]:
                # Names with more slashes are links of other containers.
                if name.count("/") == 1:
                    yield name.removeprefix("/"), f"{row.get('Image', '')} {row.get('Status', '')}".strip()


def _ask_docker(settings: Settings, path: str) -> list[dict[str, Any]]:
    from weave_cli.engine import fast_lookup

    return fast_lookup.list_rows(settings, path)


def _report(settings: Settings) -> Report:
    import json

    from weave_cli.router_api.sync import RouterClient

    found: Report = json.loads(RouterClient(settings.http_address).get_report())
    return found
