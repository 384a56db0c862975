"""Checks for what in Docker keeps weaveDNS from working: port 53, `ndots`, a reload, an inherited server."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from typing import Final

from weave_cli.base.constants import NEAREST_LABEL
from weave_cli.base.docker_service import advise_on_docker_restart
from weave_cli.base.fixes import Fix, advise
from weave_cli.base.host_port import WILDCARDS
from weave_cli.base.settings import is_older
from weave_cli.diagnosis.findings import Finding, failure, note, warning
from weave_cli.engine.api_types import ContainerDetails
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.restarts.restart_advice import advise_on_restart

_MAX_LISTED: Final = 5
_EMBEDDED_SERVER: Final = "127.0.0.11"
#: Docker lists the servers behind its own in a comment.
_CORRUPT_SERVER: Final = re.compile(r"^(nameserver|# ExtServers:) .*invalid IP", re.MULTILINE)
_NDOTS_EFFECT: Final = "Docker then does not forward names without a dot, such as a service on another host"


def check_published_port(
    containers: Iterable[ContainerDetails], address: str, port: int, *, has_spare: bool
) -> Iterator[Finding]:
    """Find containers that have the address and port of weaveDNS, or failed to start for lack of them.

    has_spare: weaveDNS uses another port for a container that publishes this one on all addresses.
    """
    for details in containers:
        state = details["State"]
        name = details["Name"].removeprefix("/")
        has_failed = f":{port}:" in state["Error"] or f":{port}/" in state["Error"]
        # Only a running container shows the address that Docker's default stands for.
        published = details["NetworkSettings"].get("Ports") or details["HostConfig"].get("PortBindings") or {}
        rows = (row for bindings in published.values() for row in bindings or ())
        addresses = {row["HostIp"] or "0.0.0.0" for row in rows if row["HostPort"] == str(port)}
        if has_spare and "0.0.0.0" in addresses:
            if has_failed and not state["Running"]:
                yield warning(
                    "dns.port",
                    f"container {name} could not start, because port {port} was in use",
                    why="another program has it, or weaveDNS did not free it in time",
                    fix=advise(
                        f"Start the container again. If that fails, find the program: ss -lntup sport {port}"
                    ),
                )
        elif (state["Running"] or has_failed) and addresses & (
            {address, "0.0.0.0"} if address not in WILDCARDS else addresses
        ):
            yield warning(
                "dns.port",
                f"container {name} publishes port {port} on an address that weaveDNS needs ({address})",
                why="weaveDNS cannot listen" if state["Running"] else "the container cannot start",
                fix=advise(
                    "Recreate the container with the port on one other address of this host:"
                    f" -p ADDRESS:{port}:53/udp -p ADDRESS:{port}:53/tcp"
                ),
            )


def check_reload(version: str, resolv_confs: Mapping[str, str]) -> Iterator[Finding]:
    """Check for the bug by which a reload corrupts Docker's `dns` setting. The files are by container."""
    if broken := [name for name, text in resolv_confs.items() if _CORRUPT_SERVER.search(text)]:
        yield failure(
            "dns.reload",
            f"Docker gave the name server 'invalid IP' to {format_names(broken)}",
            why='Docker 29.0 to 29.2 corrupt their "dns" setting on a reload, so names do not resolve',
            fix=advise_on_docker_restart() + advise("with live-restore, also restart those containers"),
        )
    elif is_older(version, "29.3") and not is_older(version, "29.0"):
        yield note(
            "dns.reload",
            f'Docker {version} corrupts its "dns" setting when it is reloaded',
            why="containers that start after 'systemctl reload docker' have no name server",
            fix=advise(
                "Upgrade to Docker 29.3 or later. Until then, restart Docker instead of reloading it."
            ),
        )


def check_inherited_server(
    client: Docker,
    resolv_confs: Mapping[str, str],
    on_shared_networks: Collection[str],
    address: str,
    *,
    is_default: bool,
) -> Iterator[Finding]:
    """Find containers that have weaveDNS only from the host's resolv.conf. The files are by container.

    From version 28 on, Docker asks such servers from the host's namespace, and marks them as `host(ADDRESS)`.
    `is_default` means that weaveDNS is in Docker's own `dns` setting by now.
    """
    marked = re.compile(rf"^# ExtServers: .*host\({re.escape(address)}\)", re.MULTILINE)
    if not (names := sorted(name for name, text in resolv_confs.items() if marked.search(text))):
        return
    fix = advise_on_restart(client, names)
    if not is_default:
        # Not in the same command: Docker is back a few seconds before the plugin.
        fix = advise_on_default_dns() + advise("once weave is back, run 'weave doctor' again")
    report = warning if any(name in on_shared_networks for name in names) else note
    yield report(
        "dns.inherited",
        f"Docker asks weaveDNS from the host's address for {format_names(names)},"
        f" because it took {address} from the host's /etc/resolv.conf",
        why="weaveDNS cannot tell which networks they are on, so service names on other hosts do not resolve",
        fix=fix,
    )


def check_default_ndots(options: Sequence[str], search: Sequence[str], domain: str) -> Iterator[Finding]:
    """Check the resolver options and search domains that Docker gives to containers."""
    if _blocks_short_names(options, search, domain):
        yield warning(
            "dns.ndots",
            "Docker gives containers the resolver option ndots",
            why=_NDOTS_EFFECT,
            fix=advise("Remove ndots from Docker's dns-opts if it is there.") + advise_on_default_dns(),
        )


def check_container_ndots(resolv_confs: Mapping[str, str], domain: str) -> Iterator[Finding]:
    """Check the resolv.conf of containers that use weaveDNS. The files are by container."""
    if names := [
        name
        for name, text in resolv_confs.items()
        if _EMBEDDED_SERVER in list_values(text, "nameserver")
        and _blocks_short_names(list_values(text, "options"), list_values(text, "search"), domain)
    ]:
        yield note(
            "dns.ndots",
            f"the resolver option ndots is set in {format_names(names)}",
            why=_NDOTS_EFFECT,
            fix=advise(
                f"Recreate the container with --dns-search={domain} ('dns_search:' in a Compose file)."
            ),
        )


def advise_on_default_dns(action: str = "enable") -> Fix:
    effect = "'weave dns-default' changes the name servers of all containers without --dns"
    return advise_on_docker_restart(after=f"weave dns-default {action}", effect=effect)


def format_names(names: Sequence[str]) -> str:
    """List the first few container names."""
    return ", ".join(sorted(names)[:_MAX_LISTED]) + (", ..." if len(names) > _MAX_LISTED else "")


def _blocks_short_names(options: Sequence[str], search: Sequence[str], domain: str) -> bool:
    is_searched = domain.lower().rstrip(".") in (entry.lower().rstrip(".") for entry in search)
    return not (is_searched or searches_networks(search)) and any(
        re.match(r"ndots:[1-9]", option) for option in options
    )


def searches_networks(search: Sequence[str]) -> bool:
    """Whether `weave place` has made a container look for short names on its weave networks first."""
    return any(NEAREST_LABEL in entry.split(".") for entry in search)


def list_values(resolv_conf: str, keyword: str) -> list[str]:
    lines = map(str.split, resolv_conf.splitlines())
    return [value for words in lines if words[:1] == [keyword] for value in words[1:]]
