"""Words every fix that stops or restarts the user's containers. It only reads from Docker.

Docker deletes a container that was run with `--rm`, and its anonymous volumes, when it stops or fails to
start. A sidecar (`--network container:NAME`) stays in the old network namespace when NAME starts again.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import NamedTuple

from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import Fix, advise, decide, restart_containers
from weave_cli.engine import lookup
from weave_cli.engine.api_types import ContainerRow
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.container_values import read_row_name
from weave_cli.engine.restarts.reconnection import prepare_reconnect


class _Reconnection(NamedTuple):
    disconnect: str
    connect: str


def advise_on_restart(client: Docker, names: Sequence[str], *, networks: Collection[str] = ()) -> Fix:
    """Restart these running containers and their sidecars. That is a decision if it could delete one.

    networks: a container with `--rm` leaves and rejoins these instead, if any are given.
    """
    return _advise(client, names, networks)


def advise_on_change(
    client: Docker,
    names: Sequence[str],
    change: str,
    *,
    cost: str,
    networks: Collection[str],
    stays_down: bool = False,
) -> Fix:
    """Run the command `change` while these containers are away. They return even if it fails.

    cost: what the change does. networks: a container with `--rm` leaves these instead of stopping.
    stays_down: the containers do not return.
    """
    return _advise(client, names, networks, change=change, cost=cost, stays_down=stays_down)


def _advise(
    client: Docker,
    names: Sequence[str],
    networks: Collection[str],
    *,
    change: str = "",
    cost: str = "",
    stays_down: bool = False,
) -> Fix:
    rows = lookup.list_container_rows(client)
    inspected = lookup.inspect_rows(client, _add_sidecars(rows, names))
    if inspected.busy:
        return advise_on_waiting(inspected.busy)
    removable = {
        details["Name"].removeprefix("/"): details["Id"]
        for details in inspected.details
        if details["HostConfig"].get("AutoRemove")
    }
    stops = bool(change) or stays_down
    kept_running = [name for name in names if name in removable and (networks or stops)]
    reconnections = [
        step for name in kept_running for step in _list_reconnections(client, removable[name], networks)
    ]
    owners = [name for name in names if name not in kept_running]
    restarted = list(dict.fromkeys([*owners, *map(read_row_name, _add_sidecars(rows, owners))]))
    at_risk = [name for name in restarted if name in removable]
    # Only `docker restart` keeps these sidecars, and only if their owners have started.
    last = [name for name in at_risk if name not in owners]
    first = [name for name in restarted if name not in last]

    leave = _join(_format("stop", first) if stops else "", *(step.disconnect for step in reconnections))
    if stays_down:
        return decide(cost, leave)
    start = _join(_format("start" if stops else "restart", first), _format("restart", last))
    steps = (_join(leave, change), *(step.connect for step in reconnections), start)
    command = "; ".join(filter(None, steps))
    interrupted = ", ".join([*restarted, *kept_running])
    costs = [cost, f"It interrupts {interrupted}" if stops and interrupted else ""]
    if at_risk:
        costs.append(f"Docker deletes {', '.join(at_risk)} (--rm) if the start fails")
    return decide(". ".join(filter(None, costs)), command) if any(costs) else restart_containers(command)


def advise_on_waiting(busy: Sequence[ContainerRow]) -> Fix:
    """Return the advice if there are busy containers. Commands without them would fail, or cut them off."""
    names = ", ".join(sorted(map(read_row_name, busy)))
    return advise(f"run 'weave doctor' when these containers are no longer busy: {names}")


def _add_sidecars(rows: Sequence[ContainerRow], names: Collection[str]) -> list[ContainerRow]:
    """Return the rows with these names, followed by those that share their network namespaces."""
    found = [row for row in rows if read_row_name(row) in names]
    for owner in found:  # the list grows, because a sidecar can have its own
        modes = (f"container:{owner['Id']}", f"container:{read_row_name(owner)}")
        sidecars = [row for row in rows if (row.get("HostConfig") or {}).get("NetworkMode") in modes]
        found += sorted((row for row in sidecars if row not in found), key=read_row_name)
    return found


def _list_reconnections(client: Docker, container: str, networks: Collection[str]) -> Iterator[_Reconnection]:
    for network in sorted(networks):
        if endpoint := prepare_reconnect(client, container, network):
            disconnect = f"docker network disconnect {quote_argument(network)} {endpoint.name}"
            yield _Reconnection(disconnect, endpoint.connect_command(network))


def _format(verb: str, names: Sequence[str]) -> str:
    return f"docker {verb} {' '.join(map(quote_argument, names))}" if names else ""


def _join(*commands: str) -> str:
    return " && ".join(filter(None, commands))
