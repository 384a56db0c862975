"""In-memory container interfaces that replace the kernel's in attach and detach tests."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field

import pytest

from weave_cli.host.netlink.links import Interface
from weave_cli.net.addresses import Cidr


@dataclass
class FakeGuests:
    """`attached` maps a container's PID to the addresses of its weave interface, if it has one."""

    attached: dict[int, tuple[Cidr, ...]] = field(default_factory=dict)
    of_docker: dict[int, tuple[Cidr, ...]] = field(default_factory=dict)
    """Addresses from Docker networks."""
    in_our_namespace: set[int] = field(default_factory=set)
    owners: dict[int, int] = field(default_factory=dict)
    """The PID of the container whose namespace a sidecar shares."""
    dead: set[int] = field(default_factory=set)
    released: set[int] = field(default_factory=set)
    """The containers whose entrypoint wrapper may run their program."""
    unnamed: set[int] = field(default_factory=set)
    """The addresses that were attached with `--without-dns`."""
    on_attach: Callable[[], None] | None = None
    """Called in the middle of an attach."""

    def read(self, pid: int, *, with_ipv6: bool = False) -> tuple[Cidr, ...] | None:
        self._check_alive(pid)
        return self.attached.get(self.owners.get(pid, pid))

    def read_of_docker(self, pid: int) -> tuple[Cidr, ...]:
        self._check_alive(pid)
        return self.of_docker.get(pid, ())

    def attach(
        self, pid: int, cidrs: Sequence[Cidr], *, wants_multicast_route: bool, wants_dns: bool, mac: str
    ) -> None:
        self._check_alive(pid)
        self.attached[pid] = tuple(dict.fromkeys((*self.attached.get(pid, ()), *cidrs)))
        if not wants_dns:
            self.unnamed.update(cidr.address for cidr in cidrs)
        if self.on_attach:
            self.on_attach()

    def list_named(self, port: str, addresses: Iterable[int]) -> list[int]:
        return [address for address in addresses if address not in self.unnamed]

    def detach(self, pid: int, cidrs: Iterable[Cidr]) -> None:
        self._check_alive(pid)
        pid = self.owners.get(pid, pid)
        removed = set(cidrs)
        remaining = tuple(cidr for cidr in self.attached.pop(pid, ()) if cidr not in removed)
        if remaining:
            self.attached[pid] = remaining

    def restore(self, pid: int, before: tuple[Cidr, ...] | None) -> None:
        self.attached.pop(pid, None)
        if before is not None:
            self.attached[pid] = before

    def release_entrypoint(self, pid: int) -> bool:
        self._check_alive(pid)
        self.released.add(pid)
        return True

    def is_released(self, pid: int) -> bool:
        self._check_alive(pid)
        return pid in self.released

    def shares_ours(self, pid: int) -> bool:
        self._check_alive(pid)
        return pid in self.in_our_namespace

    def shares_namespace(self, pid: int, other: int) -> bool:
        return self.owners.get(pid, pid) == self.owners.get(other, other)

    def interfaces(self, pid: int | None = None) -> Sequence[Interface]:
        return []

    def _check_alive(self, pid: int) -> None:
        if pid in self.dead:
            raise ProcessLookupError(pid)


def install(monkeypatch: pytest.MonkeyPatch, module: object, guests: FakeGuests | None = None) -> FakeGuests:
    """Replace those kernel-facing functions that `module` imports with a fake, by default a new one."""
    guests = guests or FakeGuests()
    for name, function in (
        ("read_guest", guests.read),
        ("read_docker_guest_addresses", guests.read_of_docker),
        ("attach_guest", guests.attach),
        ("list_named", guests.list_named),
        ("detach_guest", guests.detach),
        ("restore_guest", guests.restore),
        ("release_entrypoint", guests.release_entrypoint),
        ("is_entrypoint_released", guests.is_released),
        ("is_in_our_namespace", guests.shares_ours),
        ("shares_namespace", guests.shares_namespace),
        ("read_interfaces", guests.interfaces),
        ("remove_former_guests", lambda *_: None),
        ("_ensure_bridge", lambda *_: None),
    ):
        if hasattr(module, name):
            monkeypatch.setattr(module, name, function)
    return guests
