"""Rules for restarted containers, which compare the hosts before and after a round."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Sequence
from ipaddress import IPv4Address, IPv4Network
from typing import Final

from tests.lab.addresses.consistency import Container, Fault, Host
from tests.lab.addresses.random_steps import DEFAULT_SUBNET, Part, Round, Step

#: A host keeps at most 1/16 of a subnet for stopped containers without `--ip`.
_MAX_KEPT: Final = IPv4Network(DEFAULT_SUBNET).num_addresses // 16


def list_expired(before: Host, after: Host) -> set[str]:
    """The addresses that a host has released, if more containers may have been stopped than it keeps."""
    automatic = {
        endpoint.former
        for container in (*before.containers, *after.containers)
        for endpoint in container.endpoints
        if endpoint.network == "weave" and endpoint.former and not endpoint.wanted
    }
    return automatic - after.owned.keys() if len(automatic) > _MAX_KEPT else set()


def list_started_together(before: Iterable[Host], after: Sequence[Host], steps: Round) -> set[str]:
    """Containers that may get new addresses, because Docker does not identify concurrent requesters.

    The plugin also starts some after a restart of the engine, and keeps trying those whose --ip is taken.
    """
    pids = {container.id: container.pid for host in before for container in host.containers}
    together: set[str] = set()
    for host in after:
        started = {
            container.name
            for container in host.containers
            if container.pid not in (0, pids.get(container.id))
        }
        started |= {step.container for step in steps if host.name == f"host{step.host}"} - {""}
        started |= {container.name for container in host.containers if _fails_to_restart(container, after)}
        if len(started) > 1:
            together |= started
    return together


def _fails_to_restart(container: Container, hosts: Iterable[Host]) -> bool:
    others = (other for host in hosts for other in host.containers if other.id != container.id)
    return (
        container.always_restarts
        and not container.is_running
        and any(container.wanted & (other.addresses | other.wanted) for other in others)
    )


def find_moved(before: Sequence[Host], after: Sequence[Host], excused: Collection[str]) -> Iterator[Fault]:
    """Restarted or replaced containers that have another address although the previous one is free."""
    used = {
        address
        for host in after
        for container in host.containers
        for address in container.addresses | container.wanted
    }
    former = {
        (container.name, endpoint.network): endpoint.former
        for host in before
        for container in host.containers
        for endpoint in container.endpoints
        if endpoint.former and not endpoint.wanted and container.name not in excused
    }
    for host in after:
        # The start can use up the host's reserve, and the next one may include the previous address.
        states = [host, *(earlier for earlier in before if earlier.name == host.name)]
        for container in host.containers:
            for endpoint in container.endpoints:
                old = former.get((container.name, endpoint.network))
                if (
                    old
                    and endpoint.address not in ("", endpoint.wanted, old)
                    and old not in used
                    and not any(_is_elsewhere(old, state) for state in states)
                ):
                    yield Fault(
                        rule="moved",
                        host=host.name,
                        about=container.name,
                        text=f"{container.name} had {old} and came back with {endpoint.address}",
                    )


def find_readdressed(before: Iterable[Host], after: Sequence[Host], steps: Round) -> Iterator[Fault]:
    """Containers of the proxy that run with another address, although their host lost no records."""
    lost = {f"host{step.host}" for step in steps if step.command.startswith(("lose-volume", "expire-"))}
    former = {
        container.id: container.addresses
        for host in before
        if host.name not in lost
        for container in host.containers
    }
    for host in after:
        for container in host.containers:
            old, new = former.get(container.id), container.addresses
            if container.is_proxied and old and new and old != new:
                text = f"{container.name} had {sorted(old)} and came back with {sorted(new)}"
                yield Fault(rule="moved", host=host.name, about=container.name, text=text)


def find_lost_settings(before: Iterable[Host], after: Sequence[Host], steps: Round) -> Iterator[Fault]:
    """Containers that have lost a network, an alias or a fixed address."""
    restarted = {f"host{step.host}" for step in steps if Part.ENGINE in step.stops}
    former = {
        container.id: container.settings - (container.refused_settings if host.name in restarted else set())
        for host in before
        for container in host.containers
    }
    for host in after:
        own = [step for step in steps if host.name == f"host{step.host}"]
        for container in host.containers:
            lost = former.get(container.id, frozenset()) - container.settings
            if lost := {setting for setting in lost if not _may_lose(container, setting.split()[-1], own)}:
                text = f"{container.name} has lost {', '.join(sorted(lost))}"
                yield Fault(rule="lost settings", host=host.name, about=container.name, text=text)


def _may_lose(container: Container, network: str, steps: Sequence[Step]) -> bool:
    """steps: those on the container's host."""
    commands = [step.command for step in steps if step.container == container.name]
    if any(f"network disconnect {network} " in command for command in commands):
        return True
    # "Lost networks" in docs/reference/recovery.md: the plugin is killed while the container starts.
    return bool(commands) and any(step.kills_plugin for step in steps)


def _is_elsewhere(address: str, host: Host) -> bool:
    """Whether the address is now in another host's segment, for example after --ip there."""
    number = int(IPv4Address(address))
    return any(part.first <= number < part.first + part.size for part in host.ring if part.peer != host.peer)


def find_down(before: Iterable[Host], after: Sequence[Host], touched: Collection[str]) -> Iterator[Fault]:
    """Containers with restart policy `always` that have stopped although no step touched them."""
    now = {container.id: container for host in after for container in host.containers}
    used = {address for host in after for container in host.containers for address in container.addresses}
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
