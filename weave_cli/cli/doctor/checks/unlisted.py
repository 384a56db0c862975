"""Finds containers that have labels for discovery, but are not on a network that it serves.

These are only notes, because a program may also read the labels from Docker itself.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence

from weave_cli.attach.records import find_attached_link, map_shared_network_ids, read_network_owner
from weave_cli.base.constants import MESH_NETWORK
from weave_cli.base.fixes import advise
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import RunningContainer
from weave_cli.engine.lookup import inspect_rows, list_container_rows


def check_unlisted(client: Docker, prefixes: Mapping[str, Sequence[str]]) -> Iterator[Finding]:
    """prefixes: the label prefixes of each served network, by the ID that records have for it."""
    if not prefixes:
        return
    served = {name: prefixes[key] for name, key in map_shared_network_ids(client).items() if key in prefixes}
    inspected = inspect_rows(client, list_container_rows(client))
    busy = {row["Id"] for row in inspected.busy}
    containers = [container for container in inspected.running if read_network_owner(container) not in busy]
    attached = {container.id for container in containers if find_attached_link(container)}
    yield from find_unlisted(containers, attached, served)


def find_unlisted(
    containers: Sequence[RunningContainer], attached: Collection[str], served: Mapping[str, Sequence[str]]
) -> Iterator[Finding]:
    """attached: the IDs of the containers of `weave attach` and the proxy. served: prefixes by network."""
    by_id = {container.id: container for container in containers}
    on_host = []
    by_networks: dict[str, list[str]] = {}
    for container in sorted(containers, key=lambda container: container.name):
        owner = by_id.get(read_network_owner(container), container)
        joined = {endpoint.network_name for endpoint in owner.endpoints}
        if owner.id in attached:
            joined.add(MESH_NETWORK)
        wanted = sorted(name for name, prefixes in served.items() if _has_labels(container, prefixes))
        if wanted and joined.isdisjoint(wanted):
            if owner.is_on_host:
                on_host.append(container.name)
            else:
                by_networks.setdefault(" or ".join(wanted), []).append(container.name)
    if on_host:
        yield note(
            "discovery.host-network",
            f"discovery leaves out labelled containers on the host's network: {', '.join(on_host)}",
            why="a proxy that reads only discovery responds with 404 for their sites",
            fix=advise(
                "to publish one, move its labels to a relay: see the guide 'Moving an existing project'"
            ),
        )
    for networks, names in by_networks.items():
        yield note(
            "discovery.edge",
            f"discovery leaves out labelled containers outside network {networks}: {', '.join(names)}",
            why="a proxy that reads only discovery responds with 404 for their sites",
            fix=advise(f"to publish one, add it to network {networks}"),
        )


def _has_labels(container: RunningContainer, prefixes: Sequence[str]) -> bool:
    labels = {name.lower(): value.lower() for name, value in container.labels.items()}
    if labels.get("traefik.enable") == "false":
        labels = {name: value for name, value in labels.items() if not name.startswith("traefik.")}
    return any(name.startswith(prefix.lower()) for name in labels for prefix in prefixes)
