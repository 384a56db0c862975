"""Runs the real AttachAttempt as `weave attach` or the proxy does, with calls that can be slow or lost."""

from contextlib import contextmanager

from weave_cli.addresses.attempt import AttachAttempt, Free, ListOwned, Obtain
from weave_cli.addresses.messages import Claim
from weave_cli.base.errors import HostError, WeaveError
from weave_cli.net.addresses import Fixed, FromSubnet
from weave_cli.router_api.sync import RouterUnreachableError


class Locks:
    """The containers' file locks."""

    def __init__(self):
        self._held = set()

    def acquire(self, container_id):
        """Wait for a lock, and return a context manager that holds it until the process ends or is killed."""
        while container_id in self._held:
            yield lambda: container_id not in self._held
        return self._hold(container_id)

    @contextmanager
    def _hold(self, container_id):
        self._held.add(container_id)
        try:
            yield
        finally:
            self._held.remove(container_id)


class Attacher:
    def __init__(self, clock, router, locks):
        self._clock, self._router, self._locks = clock, router, locks

    def attach(self, container, on_configured):
        """Make one attempt, and return whether it succeeded."""
        attempt = AttachAttempt(container.id)
        specs = [Fixed(container.fixed) if container.fixed else FromSubnet(container.subnet)]
        try:
            if container.is_proxied:
                yield from self._run(attempt.obtain(specs), container)
            with (yield from self._locks.acquire(container.id)):
                cidrs = yield from self._run(attempt.obtain(specs), container)
                yield from self._run(attempt.release_replaced(cidrs), container)
                yield self._clock.delay("Configure")
                if self._clock.is_lost("Configure"):
                    raise HostError("the kernel refused")
                (container.interface,) = cidrs
                on_configured(container)
                return True
        except WeaveError:
            with (yield from self._locks.acquire(container.id)):
                yield from self._run(attempt.roll_back(()), container)
            return False

    def _run(self, procedure, container):
        result = None
        while True:
            try:
                call = procedure.send(result)
            except StopIteration as end:
                return end.value
            kind = type(call).__name__
            yield self._clock.delay(kind)
            try:
                result = self._perform(call, container.id)
            except WeaveError as error:
                result = error
            yield self._clock.delay(f"{kind}-response")
            if self._clock.is_lost(f"{kind}-response"):
                result = RouterUnreachableError("the connection broke")

    def _perform(self, call, owner):
        router = self._router
        if not router.is_up or (router.is_paused and isinstance(call, Obtain)):
            raise RouterUnreachableError("the router does not respond")
        match call:
            case ListOwned():
                return router.list_owned().get(owner, ())
            case Obtain(Fixed(cidr)):
                router.claim(Claim(cidr, owner, is_container=True))
                return cidr
            case Obtain(FromSubnet(subnet)):
                return router.allocate(subnet, owner)
            case Free(cidr):
                return router.release(owner, cidr.address)
