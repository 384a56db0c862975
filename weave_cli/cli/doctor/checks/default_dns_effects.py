"""Checks that containers lose nothing by `weave dns-default enable`."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Sequence
from typing import Final

from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.cli.dns_default.files import SavedChanges
from weave_cli.cli.dns_default.side_effects import advise_own_server, describe_delay
from weave_cli.cli.dns_default.state import DockerDns
from weave_cli.diagnosis.findings import Finding, note, warning
from weave_cli.host.system.replaced_servers import select_usable

_ENABLE: Final = "weave dns-default enable"
_ENABLE_COST: Final = "This changes the name servers of all containers that use Docker's default"


def check_upstream(
    state: DockerDns, address: str, upstream: Sequence[str], responds: Callable[[str], bool]
) -> Iterator[Finding]:
    """Check that weaveDNS, at `address`, forwards to the servers that it has replaced in Docker."""
    if state.record is None or not (replaced := state.interpret(address).upstream):
        return
    listed = ", ".join(replaced)
    why = "containers bypass any filter there, and miss the names that only those servers know"
    if tuple(upstream) == replaced:
        when = f'Once "dns" in {state.file} lists the right servers, without {address}'
        set_upstream = decide(_ENABLE_COST, _ENABLE, when=when)
        if not any(map(responds, replaced)):
            yield note(
                "dns.upstream",
                f"weaveDNS forwards other names to {listed}, but this host gets no response from there",
                why="lookups in containers are slow or fail; a host cannot reach its own macvlan containers",
                fix=advise("Start it, or replace it.") + set_upstream,
            )
        elif deleted := _list_deleted(replaced, state.record, state.configured):
            yield note(
                "dns.upstream",
                f"weaveDNS still forwards other names to {', '.join(deleted)},"
                f" which {state.file} no longer lists",
                why="deleting a server there changes only the fallback servers",
                fix=set_upstream,
            )
    elif tuple(state.record.upstream) != replaced:
        yield note(
            "dns.upstream",
            f"weaveDNS has replaced {listed} as Docker's name server, but does not forward there",
            why=why,
            fix=decide(_ENABLE_COST, _ENABLE),
        )
    else:
        yield warning(
            "dns.upstream",
            f"the router has not learned that it must forward other names to {listed}",
            why=why,
            fix=paste(Safe.RELAUNCH) + advise("this starts the plugin, and upgrades the daemons"),
        )


def _list_deleted(replaced: Sequence[str], record: SavedChanges, configured: Sequence[str]) -> list[str]:
    """Return the replaced servers that the user has taken out of `dns`."""
    listed = select_usable(configured, record.servers[0])
    missing = [server for server in replaced if server not in listed]
    # If `enable` ran after the edit, it has recorded the remaining servers as the chosen fallbacks.
    if record.chosen and set(record.chosen).issubset(replaced):
        return missing
    return [server for server in missing if server in record.servers]


def check_cut_off(names: Sequence[str], fallbacks: Sequence[str]) -> Iterator[Finding]:
    if names:
        report = note if fallbacks else warning
        yield report(
            "dns.lan",
            f"containers on a macvlan or ipvlan network cannot reach weaveDNS: {', '.join(names)}",
            why=f"it is Docker's default name server, so {describe_delay(fallbacks)}",
            fix=advise(advise_own_server(fallbacks)),
        )


def check_outdated_upstream(upstream: Sequence[str], listed: Collection[str]) -> Iterator[Finding]:
    """Check the servers of a router that does not see the host's files. listed: the servers in those."""
    if listed and (outdated := [server for server in upstream if server not in listed]):
        yield note(
            "dns.upstream",
            f"weaveDNS forwards other names to {', '.join(outdated)}, which this host no longer lists",
            why="the router learns of changes from the plugin, which is not running",
            fix=advise("Start the plugin."),
        )
