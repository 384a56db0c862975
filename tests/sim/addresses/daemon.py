"""Runs the real address core as plugin or proxy, with calls that can be slow or lost."""

from dataclasses import replace

from weave_cli.addresses.controller import AddressController, Timing
from weave_cli.addresses.messages import (
    Allocate,
    CheckExhausted,
    Claim,
    OwnerRestored,
    Probe,
    ReadContainers,
    ReadUsage,
    Release,
    Reply,
)
from weave_cli.addresses.states import State
from weave_cli.addresses.table import AddressTable
from weave_cli.base.errors import WeaveError
from weave_cli.router_api.sync import RouterUnreachableError


class MemoryJournal:
    def __init__(self):
        self.addresses, self.containers = {}, {}
        self.predecessors = {}

    def list_addresses(self):
        return self.addresses.values()

    def save_address(self, cidr, state):
        self.remove_address(cidr.address)
        self.addresses[cidr.address] = (cidr, State.GRANTED if state is State.IN_USE else state)

    def remove_address(self, address):
        self.addresses.pop(address, None)

    def list_container_addresses(self):
        return [last for entries, _ in self.containers.values() for last in entries]

    def read_container_ids(self):
        return {name: container for container, (_, name) in self.containers.items() if name}

    def save_container(self, container, entries, name):
        self.containers[container] = (entries, name)

    def list_predecessors(self):
        return [(name, cidr) for name, cidrs in self.predecessors.items() for cidr in cidrs]

    def save_predecessor(self, name, cidrs):
        self.predecessors[name] = cidrs


class Daemon:
    """With a journal it is the plugin, otherwise the proxy."""

    def __init__(self, clock, docker, router, journal=None):
        self._clock, self._docker, self._router = clock, docker, router
        self.journal = journal
        self.core = None
        self.calls = {}
        """The processes of the calls in progress."""
        self._replies = {}
        self._alarm = None

    def start(self):
        if self.core is None:
            self.table = AddressTable()
            if self.journal:
                self.table.load(self.journal)
            self.core = AddressController(
                self.table, Timing(), serves_docker=bool(self.journal), now=self._clock.now
            )
            self.tell("resync")

    def kill(self):
        for process in self.calls.values():
            process.close()
        self.core, self.calls = None, {}

    def tell(self, method, *arguments):
        """Pass an input to the core, and carry out its actions."""
        if self.core is None:
            return
        getattr(self.core, method)(*arguments, self._clock.now)
        if self.journal:
            self.table.save(self.journal)
        while (action := self.core.next_event()) is not None:
            if isinstance(action, Reply):
                assert self._clock.now <= action.request.deadline, "the reply is late"
                self._replies[action.request] = action.result
            elif not isinstance(action, OwnerRestored):
                self.calls[action] = self._clock.spawn(self._call(action))
        if (wake_at := self.core.next_wake()) not in (None, self._alarm):
            assert wake_at > self._clock.now, "the core is spinning"
            self._alarm = wake_at
            self._clock.spawn(self._wake(wake_at), wake_at)

    def ask(self, request):
        """Make one of Docker's calls, and return the granted CIDR; None after an error or a crash."""
        if (core := self.core) is not None:
            self.tell("request", request)
            yield lambda: request in self._replies or self.core is not core
        result = self._replies.pop(request, None)
        return None if isinstance(result, Exception) or self.core is not core else result

    def _wake(self, wake_at):
        if wake_at == self._alarm:
            self.tell("on_wake")
        yield None

    def _call(self, call):
        kind = type(call).__name__
        try:
            if isinstance(call, Release) and call.key.container:
                result = yield from self._release_attached(call)
            else:
                result = yield from self._perform(call, kind)
        except WeaveError as error:
            result = error
        yield self._clock.delay(f"{kind}-response")
        if self._clock.is_lost(f"{kind}-response"):
            result = RouterUnreachableError("the connection broke")
        del self.calls[call]
        self.tell("on_result", call, result)

    def _release_attached(self, call):
        with (yield from self._docker.locks.acquire(call.key.container)):
            if not self._docker.read_usage(ReadUsage(0, frozenset([call.key.container]))).running:
                yield from self._perform(call, "Release")

    def _perform(self, call, kind):
        router, instance = self._router, self._router.instance
        yield self._clock.delay(kind)
        if isinstance(call, Probe):
            return self._docker.has_endpoint(call.address, call.excluding)
        if isinstance(call, ReadContainers):
            return self._docker.read_containers(call)
        while router.instance == instance and self._must_wait(call):
            yield lambda: router.instance != instance or not self._must_wait(call)
        if not router.is_up or router.instance != instance:
            raise RouterUnreachableError("the router is down")
        match call:
            case Allocate():
                return router.allocate(call.ip_range)
            case Claim():
                return router.claim(call)
            case Release():
                return router.release(call.key.owner)
            case CheckExhausted():
                # A router that responds to this has also handled the allocations sent a second earlier.
                waits = {self._must_wait(other) for other in self.calls if isinstance(other, Allocate)}
                return not router.is_paused and waits == {True}
            case ReadUsage():
                owned = router.list_owned()
                yield self._clock.delay("ReadUsage-docker")
                return replace(self._docker.read_usage(call), owned=owned)

    def _must_wait(self, call):
        router = self._router
        if isinstance(call, Allocate):
            return router.is_paused or router.find_free(call.ip_range) is None
        is_new = isinstance(call, Claim) and not call.is_in_use and call.cidr.address not in router.records
        return router.is_paused and is_new
