"""Decides whether weave or Docker isolates the containers on a new docker_gwbridge."""

from __future__ import annotations

from weave_cli.engine.connection.client import Docker, read_engine_facts
from weave_cli.host.firewall.gateway_isolation import can_isolate, filters_all_bridges


def should_isolate(client: Docker, *, did_before: bool = False) -> bool:
    """Whether weave, rather than Docker, is to isolate a new bridge. Raises DockerError.

    Docker isolates a bridge by making all bridges of the host pass the firewall. That costs nothing if they
    already do, as before Docker 27.3 or with `"userland-proxy": false`, and a swarm depends on it. Weave can
    isolate the bridge only if the kernel has loaded br_netfilter, or has nft_meta_bridge (Linux 5.3).
    """
    if filters_all_bridges() and not did_before:
        return False
    return not read_engine_facts(client).is_in_swarm and can_isolate()
