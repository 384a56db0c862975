"""A simulated host: the steps that scenarios are made of, and the rules that must hold.

A step is the name of a `Host` method with its arguments, as in `create web 10.0.0.0/27`. A step that does not
apply does nothing, so any part of a scenario is a scenario too.
"""

import copy
import math
import re
from collections import Counter

from tests.sim.addresses.clock import Clock
from tests.sim.addresses.daemon import Daemon, MemoryJournal
from tests.sim.addresses.docker import Docker
from tests.sim.addresses.router import Router
from weave_cli.diagnosis.address_use import RECOVERED_OWNER
from weave_cli.net.addresses import format_address, parse_address, parse_cidr

#: Enough for the longest delay, two full observations and a grace period.
_SETTLE_S = 200


class Host:
    def __init__(self):
        self.clock = Clock(self._check_unique)
        self.router = Router(self._list_interfaces)
        self.docker = Docker(self.clock, self.router, self._check_start)
        self.plugin = self.docker.plugin = Daemon(self.clock, self.docker, self.router, MemoryJournal())
        self.proxy = self.docker.proxy = Daemon(self.clock, self.docker, self.router)
        self._backup = MemoryJournal()
        self._promised = {}
        """The address that each container must get at its next start."""
        self._contested = set()
        """Addresses that a user has asked for with `--ip`, on any host."""
        self._lost = set()
        """Addresses that the router has lost with its data, and has not recorded since."""
        self._misattributed = set()
        """MAC addresses that a wrong guess may have passed to another container."""
        self._copied = set()
        """MAC addresses of recreated containers. One in both sets may be a duplicate: a known limit."""
        self._disturbed_at = -math.inf
        self.plugin.start()
        self.proxy.start()

    def do(self, steps):
        """Run steps that are separated by semicolons or newlines."""
        for step in filter(str.strip, re.split("[;\n]", steps)):
            name, *arguments = step.split()
            getattr(self, name.replace("-", "_"))(*arguments)
        return self

    def address(self, name):
        cidr = self.docker.containers[name].interface
        return cidr and format_address(cidr.address)

    @property
    def recorded(self):
        return {format_address(address) for address in self.router.records}

    # Users

    def create(self, name, network="10.0.0.0/27", mode=""):
        """Create a container. An address in place of the network's is fixed; mode: attached or proxied."""
        cidr = parse_cidr(network)
        fixed = None if cidr.is_network else cidr
        self._contested.add(cidr.address)
        self.docker.create(name, cidr.subnet, fixed, mode)

    def start(self, name, guess=None):
        if guess:
            self._disturb(lambda container: container.name in (name, guess))
            if guess != name and (other := self.docker.containers.get(guess)):
                self._misattributed.add(other.mac)
        self._promised = {
            container: cidr
            for container, cidr in self._promised.items()
            if container.is_running
            or (guess or name) not in container.former_names - {container.name}
            or container.fixed
        }
        self.docker.start(name, guess or name)

    def run(self, name, *arguments):
        self.create(name, *arguments)
        self.do(f"start {name}; wait 2")

    def stop(self, name):
        self.docker.stop(name)

    def remove(self, name):
        self.docker.remove(name)

    def recreate(self, name):
        """Replace a running container with one that has its settings and MAC address, as updaters do."""
        old = self.docker.containers.get(name)
        if old and old.is_running and not old.is_attached:
            self.do(f"stop {name}; wait 0.1; remove {name}; create {name} {old.fixed or old.subnet}")
            if (new := self.docker.containers[name]) is not old:
                new.fixed_mac = old.mac
                self._copied.add(old.mac)
            self.start(name)

    def rename(self, name, new_name):
        self.docker.rename(name, new_name)

    def edit(self, name):
        """Begin Portainer's Edit. `remove NAME-old` or `roll-back NAME` ends it."""
        if (old := self.docker.containers.get(name)) and not old.is_attached:
            self.do(f"stop {name}; wait 0.1; rename {name} {name}-old")
            self.do(f"create {name} {old.fixed or old.subnet}; start {name}")

    def roll_back(self, name):
        if f"{name}-old" in self.docker.containers:
            self.do(f"stop {name}; wait 0.1; remove {name}; rename {name}-old {name}; start {name}")

    def swap_back(self, name):
        """Roll an edit back, and keep the new container under another name."""
        if f"{name}-old" in self.docker.containers:
            self.do(f"rename {name} {name}-bad; wait 0.1; stop {name}-bad; wait 0.1")
            self.do(f"rename {name}-old {name}; start {name}")

    def wait(self, seconds):
        self.clock.run(float(seconds))
        if self._disturbed_at < self.clock.now - _SETTLE_S and self._is_healthy():
            for container in self.docker.containers.values():
                if container.is_running and container.interface and container.changed_at < self.clock.now - 1:
                    self._promised[container] = container.interface

    def busy(self, seconds):
        """Wait, with a steady stream of events about another container."""
        for _ in range(int(seconds) // 20):
            for action in ("start", "die"):
                self.docker.send_event(action, "f" * 64)
            self.wait(20)

    def use_elsewhere(self, text):
        """Start a container with `--ip` on another host."""
        address, router = parse_address(text), self.router
        if router.is_up and (address not in router.records or address in router.spare):
            self._contested.add(address)
            router.give_away(address)

    def free_elsewhere(self, text):
        self.router.used_elsewhere.discard(parse_address(text))

    # Faults

    def slow(self, kind, seconds):
        self._disturb(lambda container: kind == "event" and container.is_attached)
        self.clock.delays[kind] = float(seconds)

    def lose(self, kind):
        self._disturb(lambda container: kind == "event" and container.is_attached)
        self.clock.losses.add(kind)

    def kill(self, name):
        self._disturb()
        if name == "router":
            self.router.is_up, self.router.spare = False, set()
            self.router.instance += 1
        else:
            getattr(self, name).kill()

    def revive(self, name):
        part = getattr(self, name)
        if isinstance(part, Daemon):
            part.start()
        elif not part.is_up:
            part.is_up = True
            self._resync_later()

    def restart(self, name):
        self.kill(name)
        self.revive(name)

    def back_up_journal(self):
        self._backup = copy.deepcopy(self.plugin.journal)

    def restore_journal(self):
        self._replace_journal(copy.deepcopy(self._backup))

    def lose_journal(self):
        self._replace_journal(MemoryJournal())

    def lose_router_data(self):
        """Restart the router without its database. It recovers only addresses that are on an interface."""
        if not self._has_operations():
            self._disturb(lambda container: container.is_attached)
            self._lost |= self.router.records.keys()
            self.router.lose_data()
            self.restart("router")

    def pause(self):
        self._disturb()
        self.router.is_paused = True

    def lapse(self):
        self._disturb()
        self.router.has_lapsed = True

    def resume(self):
        self.router.is_paused = self.router.has_lapsed = False

    def expire(self, text):
        """Return as an ephemeral host whose address was given away. The router removes its interface."""
        if not self._has_operations():
            address = parse_address(text)
            self._contested.add(address)
            for container in self.docker.containers.values():
                if self.address(container.name) == text:
                    container.interface = None
            self.router.give_away(address)
            self._resync_later()

    def _replace_journal(self, journal):
        self._disturb(lambda container: not container.is_attached)
        self.plugin.journal = journal
        self.restart("plugin")

    def _resync_later(self):
        def notice():
            yield 2.0
            self.plugin.tell("resync")
            self.proxy.tell("resync")

        self._disturb()
        self.clock.spawn(notice())

    def _disturb(self, may_move=lambda container: False):
        """Note a fault. may_move: whether it can cost a container its address."""
        self._disturbed_at = self.clock.now
        self._promised = {key: cidr for key, cidr in self._promised.items() if not may_move(key)}

    def _has_operations(self):
        return any(container.operation for container in self.docker.containers.values())

    def _is_healthy(self):
        return self.plugin.core and self.router.is_up and not (self.clock.delays or self.clock.losses)

    # Rules

    def finish(self):
        """End all faults, and check that nothing is missing or left over, also without any events."""
        self.clock.delays.clear()
        self.clock.losses.clear()
        self.do(f"resume; revive docker; revive router; revive plugin; busy {_SETTLE_S}")
        assert not self._has_operations(), "a call of Docker got no reply"
        containers = list(self.docker.containers.values())
        for container in containers:
            if cidr := container.interface or self._find_promise(container):
                owner = container.id if container.is_attached else format_address(cidr.address)
                assert self.router.records.get(cidr.address) == (owner, cidr), f"{container.name} lost {cidr}"
        assert len(self.router.list_owned()) <= len(containers), f"leaked some of {sorted(self.recorded)}"
        self.docker.sends_events = False
        for container in containers:
            self.do(f"stop {container.name}; wait 0.1; remove {container.name}")
        self.docker.sends_events = True
        self.busy(_SETTLE_S)
        assert not self.router.list_owned(), f"leaked {sorted(self.recorded)}"
        assert not [*self.plugin.table, *self.plugin.journal.list_addresses()], "the table is not empty"

    def _list_interfaces(self):
        return [container.interface for container in self.docker.containers.values() if container.interface]

    def _check_unique(self):
        """No two containers have an address, and the router would give none of them to another host."""
        for address in self._lost & self.router.records.keys():
            owner, taken = self.router.records[address]
            if len(owner) == 64:  # an attach was faster than the plugin's claim for a stopped container
                self._promised = {key: cidr for key, cidr in self._promised.items() if cidr != taken}
        self._lost -= {key for key, (owner, _) in self.router.records.items() if owner != RECOVERED_OWNER}
        seen = set(self.router.used_elsewhere)
        for cidr in self._list_interfaces():
            assert cidr.address not in seen, f"two containers have {cidr}"
            assert cidr.address in self.router.records, f"{cidr} is in use, but free in the router"
            assert cidr.address not in self.router.spare, f"{cidr} is in use, but other hosts may take it"
            seen.add(cidr.address)
        ignored = {"", *(self._misattributed & self._copied)}
        macs = [c.mac for c in self.docker.containers.values() if c.interface and c.mac not in ignored]
        assert len(macs) == len(set(macs)), "two containers have the same MAC address"

    def _check_start(self, container):
        # Of a container and its replacement, the one that starts while the other is stopped gets the address.
        self._promised = {
            other: cidr
            for other, cidr in self._promised.items()
            if cidr != container.interface or not other.shares_address_with(container)
        }
        promised = self._find_promise(container)
        assert promised in (None, container.interface), f"{container.name} lost {promised}"
        if promised is None:
            self._promised.pop(container, None)
        # Beyond the quota of a subnet, any container may lose its address.
        counts = Counter(c.subnet for c in self.docker.containers.values() if not (c.fixed or c.is_attached))
        if counts[container.subnet] > container.subnet.network.size // 16:
            self._contested.update(range(container.subnet.network.start, container.subnet.network.end))

    def _find_promise(self, container):
        cidr = self._promised.get(container)
        is_long_stopped = not container.is_running and container.changed_at + 30 <= self.clock.now
        has_expired = container.is_attached and (container.has_expired or is_long_stopped)
        return None if cidr is None or cidr.address in self._contested or has_expired else cidr
