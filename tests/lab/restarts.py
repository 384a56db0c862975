"""What must be true of containers that restarted: compares hosts before and after some steps."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from ipaddress import IPv4Address

from tests.lab.consistency import Container, Fault, Host
from tests.lab.random_steps import Round


def list_started_together(before: Iterable[Host], after: Sequence[Host], steps: Round) -> set[str]:
    """Containers that may get new addresses, as Docker does not say which of several asks for one.

    The plugin also starts some after a restart of the engine, and keeps trying those whose --ip is taken.
    """
    pids = {one.id: one.pid for host in before for one in host.containers}
    together: set[str] = set()
    for host in after:
        started = {one.name for one in host.containers if one.pid not in (0, pids.get(one.id))}
        started |= {one.container for one in steps if host.name == f"host{one.host}"} - {""}
        started |= {one.name for one in host.containers if _fails_to_restart(one, after)}
        if len(started) > 1:
            together |= started
    return together


def _fails_to_restart(container: Container, hosts: Iterable[Host]) -> bool:
    others = (one for host in hosts for one in host.containers if one.id != container.id)
    return (
        container.always_restarts
        and not container.is_running
        and any(container.wanted & (one.addresses | one.wanted) for one in others)
    )


def find_moved(before: Iterable[Host], after: Sequence[Host], excused: Collection[str]) -> Iterator[Fault]:
    """Containers that came back with another address, though nobody has their former one."""
    used = {address for host in after for one in host.containers for address in one.addresses | one.wanted}
    former = {
        (container.id, endpoint.network): endpoint.former
        for host in before
        for container in host.containers
        for endpoint in container.endpoints
        if endpoint.former and container.name not in excused
    }
    for host in after:
        for container in host.containers:
            for endpoint in container.endpoints:
                old = former.get((container.id, endpoint.network))
                if (
                    old
                    and endpoint.address not in ("", endpoint.wanted, old)
                    and old not in used
                    and not _is_elsewhere(old, host)
                ):
                    yield Fault(
                        rule="moved",
                        host=host.name,
                        about=container.name,
                        text=f"{container.name} had {old} and came back with {endpoint.address}",
                    )


def _is_elsewhere(address: str, host: Host) -> bool:
    """Whether it has gone to another host's share, as for a container with --ip there."""
    number = int(IPv4Address(address))
    return any(one.first <= number < one.first + one.size for one in host.ring if one.peer != host.peer)


def find_down(before: Iterable[Host], after: Sequence[Host], touched: Collection[str]) -> Iterator[Fault]:
    """Containers that ran, were not touched, and run no more, though Docker always restarts them."""
    now = {one.id: one for host in after for one in host.containers}
    used = {address for host in after for one in host.containers for address in one.addresses}
    for host in before:
        for container in host.containers:
            later = now.get(container.id)
            if (
                later is not None
                and container.is_running
                and container.always_restarts
                and container.name not in touched
                and not later.is_running
                and not later.wanted & used
            ):
                yield Fault(
                    rule="down",
                    host=host.name,
                    about=container.name,
                    text=f"{container.name} does not run any more",
                )
