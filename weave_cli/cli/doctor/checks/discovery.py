"""Checks that discovery serves complete lists, and that containers mount it correctly."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping
from contextlib import suppress
from pathlib import PurePosixPath
from typing import Final

from weave_cli.attach.records import map_shared_network_ids
from weave_cli.base.constants import DISCOVERY_DIRECTORY, DISCOVERY_SOCKET
from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import Safe, advise, decide, paste
from weave_cli.base.host_files import on_host
from weave_cli.cli.doctor.checks.unlisted import check_unlisted
from weave_cli.cli.doctor.checks.withheld_labels import check_withheld_labels, describe_refusal
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.diagnosis.findings import Finding, failure, note, ok, warning
from weave_cli.engine.api_types import ContainerDetails, ContainerRow
from weave_cli.engine.container_values import mounts_from
from weave_cli.engine.lookup import inspect_rows, list_container_rows
from weave_cli.router_api import container_calls
from weave_cli.router_api.discovery import MAX_SHARED_BYTES, DiscoveryStatus, LabelConflict
from weave_cli.router_api.sync import RouterClient

#: Relabelling the mount with `:z` is not enough where the policy also checks the process that listens.
SELINUX_REMEDY: Final = "--security-opt label=disable, or 'security_opt: [label=disable]' in a Compose file"


def check_discovery(context: CheckContext) -> Iterator[Finding]:
    if not context.router_runs:
        return
    api = RouterClient(context.settings.http_address)
    networks = api.send(container_calls.list_discovery()) or []
    shared = map_shared_network_ids(context.client) if context.client and networks else {}
    for status in networks:
        if context.client and (problem := find_network_problem(status, shared)):
            yield problem
        elif problems := list(list_problems(status)):
            yield from problems
        else:
            name = status["network"]
            yield ok("discovery.hosts", f"network {name} is served (containers: {status['containers']})")
    if context.client:
        prefixes = {status["networkId"]: status["labelPrefixes"] for status in networks}
        prefixes |= api.send(container_calls.list_discovery_subscriptions())
        yield from check_unlisted(context.client, prefixes)
        yield from check_withheld_labels(context.client, networks)
    enabled = [status["network"] for status in networks]
    for row in list_container_rows(context.client) if context.client else ():
        yield from check_mounts(row, enabled)
        if mounts_from(row, DISCOVERY_DIRECTORY):
            for details in inspect_rows(context.docker, [row]).details:
                yield from check_selinux_label(details, is_enforcing=_is_selinux_enforcing())


def find_network_problem(status: DiscoveryStatus, shared: Mapping[str, str]) -> Finding | None:
    """Check that the served network still exists. `shared` has the IDs of Docker's networks by name."""
    name = status["network"]
    if name not in shared:
        return warning(
            "discovery.network",
            f"discovery is enabled for network {name}, which was removed",
            why="its list stays empty",
            fix=decide(
                "Disabling discovery discards its settings",
                f"weave discovery disable {quote_argument(name)}",
                when="If you will not create the network again",
            ),
        )
    if shared[name] != status["networkId"]:
        return warning(
            "discovery.network",
            f"network {name} was created again after discovery was enabled for it",
            why="its list stays empty",
            fix=paste(Safe.RESTORE_DISCOVERY, name),
        )
    return None


def list_problems(status: DiscoveryStatus) -> Iterator[Finding]:
    subject = f"discovery of network {status['network']}"
    if not status["listening"]:
        yield failure(
            "discovery.socket",
            f"{subject} has no socket in {status['directory']}",
            why="proxies do not learn of changes",
            fix=paste(Safe.RECREATE, "router")
            + advise("then restart the containers that mount the directory"),
        )
    if hosts := ", ".join(status["missingHosts"]):
        yield warning(
            "discovery.hosts",
            f"{subject} has no labels from {hosts}",
            why="their containers are not listed" if status["ready"] else "the list is not served yet",
            fix=advise("on these hosts, run weave's router and plugin, without --no-dns"),
        )
    if hosts := ", ".join(status["stoppedHosts"]):
        yield warning(
            "discovery.router",
            f"{subject} has lost the router of {hosts}",
            why="containers there leave the list 30 s after their router stopped, even if they still run",
            fix=advise("run 'weave relaunch' there"),
        )
    yield from map(describe_refusal, status["refusedPrefixes"])
    yield from map(_describe_conflict, status["conflicts"])
    if containers := ", ".join(status["omittedContainers"]):
        yield warning(
            "discovery.labels",
            f"{subject} leaves out {containers}",
            why="their labels are too large, or their host's plugin or proxy is outdated",
            fix=advise(
                f"keep shared labels below {MAX_SHARED_BYTES >> 10} KiB, or run 'weave relaunch' there"
            ),
        )


def _describe_conflict(conflict: LabelConflict) -> Finding:
    containers = " and ".join(conflict["containers"])
    if conflict["kind"] == "service":
        return warning(
            "discovery.merged",
            f"{containers} have different Traefik rules, but the same service name",
            why="Traefik sends the requests for each site to both",
            fix=advise("give each installation its own Traefik service name in its labels"),
        )
    names = " and ".join(f"{row['kind']} {row['name']}" for row in conflict["definitions"])
    return warning(
        "discovery.conflict",
        f"{containers} define the same Traefik {names or 'router, middleware or service'} differently",
        why="Traefik drops it, and responds with 404",
        fix=advise(
            "deploy the same labels and Traefik service name on all hosts,"
            " or give one of the definitions another name"
        ),
    )


def check_mounts(row: ContainerRow, enabled: Collection[str]) -> Iterator[Finding]:
    """Check the mounts in a row of `docker ps`."""
    root = PurePosixPath(DISCOVERY_DIRECTORY)
    for mount in row.get("Mounts") or ():
        source = PurePosixPath(mount.get("Source") or "")
        name = (row["Names"] or [""])[0].removeprefix("/")
        if source.parent == root and source.name not in enabled:
            yield warning(
                "discovery.disabled",
                f"container {name} mounts {source}, but discovery is not enabled for that network",
                why="it finds no containers",
                fix=decide(
                    "Discovery lets the container read the labels on that network, which may hold secrets",
                    f"weave discovery enable --real-names {quote_argument(source.name)}",
                ),
            )
        elif source.parent.parent == root and source.name == DISCOVERY_SOCKET:
            yield warning(
                "discovery.mount",
                f"container {name} mounts the socket {source} instead of its directory",
                why="it gets no updates after the router restarts",
                fix=advise("recreate the container, and mount the directory"),
            )


def check_selinux_label(details: ContainerDetails, *, is_enforcing: bool) -> Iterator[Finding]:
    """Check a container that mounts a socket's directory. A type of the operator's own may have access."""
    is_confined = ":container_t:" in (details.get("ProcessLabel") or "")
    if is_confined and not details["HostConfig"].get("Privileged"):
        name = details["Name"].removeprefix("/")
        report = warning if is_enforcing else note
        yield report(
            "discovery.selinux",
            f"SELinux's default policy denies container {name} the discovery socket",
            why="it finds no containers while SELinux is enforcing",
            fix=advise(f"recreate the container with {SELINUX_REMEDY}"),
        )


def _is_selinux_enforcing() -> bool:
    with suppress(OSError):
        return on_host("/sys/fs/selinux/enforce").read_text().strip() == "1"
    return False
