"""Placements as `weave place` makes them."""

from __future__ import annotations

from typing import Any

from weave_cli.router_api.placements import PlacedService, Placement, Takeover


def make_placement(
    *names: str, project: str = "shop", takes_from: str = "", is_replica: bool = False, **fields: Any
) -> Placement:
    """The project is on a network of its name, and services named db... have data.

    takes_from: the peer name of the host whose services with data it takes over, with the IDs `took-NAME`.
    """
    services = tuple(
        PlacedService(name, data=(f"data-{name}",) if name.startswith("db") else (), is_replica=is_replica)
        for name in names
    )
    taken = (service.name for service in services if service.data and takes_from)
    takeovers = tuple(Takeover(f"took-{name}", takes_from, name, name) for name in taken)
    return Placement(project, (project,), services, takeovers=takeovers)._replace(**fields)
