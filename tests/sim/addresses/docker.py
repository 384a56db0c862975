"""A model of Docker, with the order of calls that Docker Engine 20.10 makes to a plugin.

A start is RequestAddress, CreateEndpoint and Join; a stop is Leave, DeleteEndpoint and ReleaseAddress, which
also follows a failed CreateEndpoint. Failed calls are not repeated, and a killed engine makes none.
"""

import itertools
import math
from dataclasses import dataclass

from tests.sim.addresses.attacher import Attacher, Locks
from weave_cli.addresses import messages
from weave_cli.addresses.messages import Assignment, Containers, GrantRequest, Usage
from weave_cli.addresses.predecessors import Inheritance
from weave_cli.addresses.table import Key
from weave_cli.base.errors import DockerError
from weave_cli.net.addresses import Cidr
from weave_cli.net.roles import Role
from weave_cli.plugin.endpoint_roles import choose_mac


@dataclass(eq=False)
class Container:
    id: str
    name: str
    subnet: Cidr
    fixed: Cidr | None
    is_attached: bool
    is_proxied: bool
    is_running: bool = False
    endpoint: str = ""
    mac: str = ""
    fixed_mac: str = ""
    listed: Cidr | None = None
    """The address that Docker shows."""
    interface: Cidr | None = None
    """The address that the kernel shows."""
    changed_at: float = -math.inf
    has_expired: bool = False
    """It was stopped for 30 s, and has not been attached since."""
    former_names: frozenset[str] = frozenset()
    """The names whose next holders may take its address."""
    operation: object = None
    """The start or stop in progress, which locks the container."""

    def shares_address_with(self, other):
        """Whether the two have had the same name, and neither has a fixed address."""
        names = ({each.name, *each.former_names} for each in (self, other))
        return self is not other and not (self.fixed or other.fixed) and bool(set.intersection(*names))


class Docker:
    def __init__(self, clock, router, on_started):
        self._clock, self._on_started = clock, on_started
        self._numbers = itertools.count(1)
        self.locks = Locks()
        self._attacher = Attacher(clock, router, self.locks)
        self.plugin = self.proxy = None
        self.containers = {}
        self.is_up = True
        self.sends_events = True

    # Commands

    def create(self, name, subnet, fixed, mode):
        if name not in self.containers and self.is_up:
            self.containers[name] = Container(
                f"{next(self._numbers):064x}", name, subnet, fixed, bool(mode), mode == "proxied"
            )
            self.send_event("create", self.containers[name].id)

    def start(self, name, guess):
        """Start a container. guess: the name of the container that the plugin takes it for."""
        if (container := self._find_idle(name)) and not container.is_running:
            self._lock(
                container, self._attach(container) if container.is_attached else self._start(container, guess)
            )

    def stop(self, name):
        if (container := self._find_idle(name)) and container.is_running:
            self._lock(container, self._stop(container))

    def remove(self, name):
        if (container := self._find_idle(name)) and not container.is_running:
            self.send_event("destroy", self.containers.pop(name).id)

    def rename(self, name, new_name):
        if (container := self._find_idle(name)) and new_name not in self.containers:
            container.former_names |= {name}
            container.name = new_name
            self.containers[new_name] = self.containers.pop(name)
            self.send_event("rename", container.id)

    def kill(self):
        self.is_up = False
        for container in self.containers.values():
            if container.operation:
                container.operation.close()
            if container.is_running:
                container.changed_at = self._clock.now
            container.is_running, container.endpoint = False, ""
            container.operation = container.interface = container.listed = None

    def send_event(self, action, container_id):
        def deliver():
            yield self._clock.delay("event")
            for daemon in (self.plugin, self.proxy):
                daemon.tell("on_event", action, container_id)

        if self.sends_events and not self._clock.is_lost("event"):
            self._clock.spawn(deliver())

    # Queries

    def has_endpoint(self, address, excluding):
        return any(
            container.interface and container.interface.address == address
            for container in self.containers.values()
            if container.endpoint not in ("", excluding)
        )

    def read_containers(self, read):
        by_id = {}
        for container in self._select(read):
            cidr = container.fixed or (container.listed if container.is_running else None)
            mac = container.mac if container.is_running else ""
            assignments = [Assignment(str(container.subnet), cidr, bool(container.fixed), mac)]
            by_id[container.id] = messages.Container(
                container.name, container.is_running, [] if container.is_attached else assignments
            )
        return Containers(by_id, ())

    def read_usage(self, read):
        containers = self._select(read)
        return Usage(
            owned={},
            existing={c.id for c in containers},
            running={c.id for c in containers if c.is_running},
            on_interfaces={
                Key(c.interface.address, c.id if c.is_attached else ""): c.interface
                for c in containers
                if read.is_full and c.is_running and c.interface
            },
            known_to_docker={c.listed.address for c in containers if c.listed},
        )

    def _select(self, read):
        if not self.is_up:
            raise DockerError("Docker is down")
        return [c for c in self.containers.values() if read.is_full or c.id in read.changed]

    # Operations

    def _find_idle(self, name):
        container = self.containers.get(name)
        return container if self.is_up and container and not container.operation else None

    def _lock(self, container, operation):
        def run():
            yield from operation
            container.operation = None

        container.operation = self._clock.spawn(run())

    def _start(self, container, guess):
        clock, plugin, subnet = self._clock, self.plugin, container.subnet
        last = None if container.fixed else self._find_last_address(guess, subnet)
        inherited = None if container.fixed or last else plugin.table.find_inherited(guess, subnet)
        cidr = yield from plugin.ask(
            GrantRequest(
                deadline=clock.now + 8.5,
                subnet=subnet,
                ip_range=subnet,
                required=container.fixed,
                preferred=last and last.cidr,
                has_yielded=bool(last and last.yielded_to),
                inherited=inherited and Inheritance(guess, inherited),
            )
        )
        if cidr is None or clock.is_lost("RequestAddress-response"):
            return
        yield clock.delay("CreateEndpoint")
        endpoint = str(next(self._numbers))
        if not (
            yield from plugin.ask(GrantRequest(deadline=clock.now + 10, required=cidr, endpoint=endpoint))
        ):
            yield from self._notify("ReleaseAddress", "release", cidr)
            return
        container.mac = container.fixed_mac or choose_mac(
            cidr.address, plugin.table.get(Key(cidr.address)).last_mac, Role.NONE
        )
        container.endpoint, container.interface, container.listed = endpoint, cidr, cidr
        yield clock.delay("Join")
        if clock.is_lost("Join"):
            yield from self._stop(container)
        else:
            self._on_started(container)
            self._set_running(container)

    def _find_last_address(self, name, subnet):
        table, container = self.plugin.table, self.containers.get(name)
        for last in table.containers.get(container.id, ()) if container else ():
            if last.cidr.subnet == subnet and last.address not in table.list_configured():
                return last
        return None

    def _attach(self, container):
        """Start a container and attach it. It is killed if that fails, which the proxy tries three times."""
        container.has_expired |= container.changed_at + 30 <= self._clock.now
        self._set_running(container)
        for _ in range(3 if container.is_proxied else 1):
            if (yield from self._attacher.attach(container, self._on_started)):
                container.has_expired = False
                return
            yield 1.0
        yield from self._stop(container)

    def _set_running(self, container):
        container.is_running, container.changed_at = True, self._clock.now
        self.send_event("start", container.id)

    def _stop(self, container):
        cidr, endpoint = container.listed, container.endpoint
        container.interface, container.endpoint = None, ""
        if cidr:
            yield from self._notify("DeleteEndpoint", "delete_endpoint", cidr.address, endpoint)
            yield from self._notify("ReleaseAddress", "release", cidr)
            self.send_event("disconnect", container.id)
            yield 0.005  # Docker's list lags behind its calls
        container.is_running, container.listed, container.changed_at = False, None, self._clock.now
        self.send_event("die", container.id)

    def _notify(self, kind, method, *arguments):
        yield self._clock.delay(kind)
        if not self._clock.is_lost(kind):
            self.plugin.tell(method, *arguments)
