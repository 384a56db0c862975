"""Decides whether weave or Docker isolates the containers on a new docker_gwbridge."""

from __future__ import annotations

from weave_cli.engine.client import Docker, read_engine_facts
from weave_cli.host.firewall.gateway_isolation import can_isolate, filters_all_bridges


def should_isolate(client: Docker, *, did_before: bool = False) -> bool:
    """Whether weave, rather than Docker, is to isolate a new bridge. Raises DockerError.

    Docker's way changes nothing on a host that filters all bridges already, and a swarm depends on it.
    Docker filters all bridges before 27.3, and with `"userland-proxy": false`. Weave's way needs the module
    br_netfilter to be loaded, or nft_meta_bridge (Linux 5.3). A bridge from before 0.8.0 has Docker's option.
    """
    if filters_all_bridges() and not did_before:
        return False
    return not read_engine_facts(client).is_in_swarm and can_isolate()
