"""Claims addresses from the router for a container or this host, and releases them.

Without a router, fixed addresses still work; the next router claims them when it starts.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from functools import partial
from typing import TypeVar, cast

from weave_cli.addresses.attempt import AttachCall, Free, ListOwned, Obtain, Procedure
from weave_cli.attach.allocation_wait import explaining_wait
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError, UsageError, WeaveError
from weave_cli.base.lock import host_lock
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.engine import lookup
from weave_cli.engine.container_values import CONTAINER_ID
from weave_cli.host.devices.bridge_addresses import list_addresses_or_warn
from weave_cli.host.devices.guest import read_guest
from weave_cli.local.router_call import explain_unreachable, explaining_unreachable, is_router_down
from weave_cli.net.addresses import AddressSpec, Cidr, Fixed, FromSubnet, check_assignable, list_unused
from weave_cli.net.ipv6 import derive_address6
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.responses import NoAllocatorError
from weave_cli.router_api.sync import RouterClient, RouterUnreachableError

T = TypeVar("T")


def run_procedure(procedure: Procedure[T], container: str, settings: Settings, reporter: Reporter) -> T:
    """Make the calls of an AttachAttempt's procedure, and return its result."""
    api = RouterClient(settings.http_address)

    def perform(call: AttachCall) -> object:
        match call:
            case ListOwned():
                return api.list_owned().get(container, ())
            case Obtain(spec):
                return claim_addresses(api, container, [spec], settings, reporter, check_alive=True)[0]
            case Free(cidr):
                return api.release(container, cidr.address)

    result: object = None
    while True:
        try:
            call = procedure.send(result)
        except StopIteration as end:
            return cast(T, end.value)
        try:
            result = perform(call)
        except WeaveError as error:
            result = error


def claim_addresses(
    api: RouterClient,
    owner: str,
    specs: Sequence[AddressSpec],
    settings: Settings,
    reporter: Reporter,
    *,
    check_alive: bool,
) -> tuple[Cidr, ...]:
    """Claim fixed addresses, if a router is running, and allocate the others; returns them in order."""
    check_assignable(specs)

    def claim(spec: AddressSpec) -> Cidr:
        match spec:
            case Fixed(cidr):
                from weave_cli.attach import route_overlap  # the proxy rarely needs it

                route_overlap.warn_about_overlap(cidr, reporter)
                if check_alive:
                    claim_from_dead_container(api, owner, cidr, settings)
                else:
                    api.claim(owner, cidr, check_alive=False)
                return cidr
            case FromSubnet(subnet):
                try:
                    with explaining_wait(settings, subnet, reporter):
                        return api.allocate(subnet, ident=owner, check_alive=check_alive)
                except NoAllocatorError as error:
                    raise UsageError(
                        "IP address allocation must be enabled to use 'net:'",
                        hint="Specify a fixed address, or give 'weave relaunch' an --ipalloc-range.",
                        code=error.code,
                    ) from error

    cidrs: list[Cidr] = []
    for spec in specs:
        try:
            cidrs.append(_retry_after_launch(partial(claim, spec), reporter))
        except RouterUnreachableError as error:
            if isinstance(spec, FromSubnet) or not is_router_down(settings):
                raise explain_unreachable(error, settings) from error
            assert isinstance(spec, Fixed)
            cidrs.append(spec.cidr)
    return tuple(cidrs)


def find_addresses(
    api: RouterClient, owner: str, specs: Sequence[AddressSpec], settings: Settings
) -> tuple[tuple[Cidr, ...], tuple[Cidr, ...]]:
    """The owner's allocated addresses in the given subnets, and all addresses that the specs refer to."""
    allocated: list[Cidr] = []
    cidrs: list[Cidr] = []
    for spec in specs:
        match spec:
            case Fixed(cidr):
                cidrs.append(cidr)
            case FromSubnet(subnet):
                with explaining_unreachable(settings):
                    owned = api.find_owned(owner, subnet)
                allocated += owned
                cidrs += owned
    # Overlapping subnets yield the same address twice.
    return tuple(dict.fromkeys(allocated)), tuple(dict.fromkeys(cidrs))


def check_still_owned(
    api: RouterClient, owner: str, specs: Sequence[AddressSpec], cidrs: Sequence[Cidr], settings: Settings
) -> None:
    """Raise RouterError if `weave reset` released the addresses while this command waited."""
    for spec, cidr in zip(specs, cidrs, strict=True):
        if isinstance(spec, FromSubnet):
            with explaining_unreachable(settings):
                is_owned = cidr in api.find_owned(owner, spec.subnet)
            if not is_owned:
                raise RouterError(f"the address {cidr} was released in the meantime", hint="Try again.")


def warn_about_missing_addresses(
    subject: str,
    owner: str,
    cidrs: Sequence[Cidr],
    present: Collection[Cidr],
    allocated: Sequence[Cidr],
    reporter: Reporter,
) -> None:
    """Warn about addresses that could not be removed: after a typo, the intended address is still there.

    subject: the owner's name in the message. present: what its interface had.
    """
    had = (*present, *list_unused(allocated, present))
    missing = " ".join(str(cidr) for cidr in cidrs if cidr not in had)
    if missing or not cidrs:
        reporter.notice(
            f"{subject} did not have {missing or 'an allocated address there'};"
            f" 'weave ps {owner}' lists the addresses it has.",
            NoticeCode.NOTHING_TO_DO,
        )


def release_all(api: RouterClient, owner: str, allocated: Sequence[Cidr], cidrs: Sequence[Cidr]) -> None:
    """Release allocated addresses, and fixed ones that the router knows."""
    for cidr in cidrs:
        try:
            api.release(owner, cidr.address)
        except RouterError:
            if cidr in allocated:
                raise


def find_obtained(api: RouterClient, owner: str, specs: Sequence[AddressSpec]) -> list[Cidr]:
    """Query the owner's addresses: an interrupt may have discarded the response to an allocation."""
    addresses: list[Cidr] = []
    for spec in specs:
        match spec:
            case Fixed(cidr):
                addresses.append(cidr)
            case FromSubnet(subnet):
                with suppress(RouterError):
                    addresses += api.find_owned(owner, subnet)
    return addresses


def _retry_after_launch(request: Callable[[], Cidr], reporter: Reporter) -> Cidr:
    """If the router is unreachable, wait for a concurrent `weave launch` and retry."""
    try:
        return request()
    except RouterUnreachableError:
        with host_lock(reporter) as has_waited:
            pass
        if not has_waited:
            raise
    return request()


def claim_from_dead_container(api: RouterClient, owner: str, cidr: Cidr, settings: Settings) -> None:
    """Claim a fixed address, taking it over from a container that no longer exists.

    The plugin releases such addresses only a moment after the container was removed. A stopped container
    keeps addresses inside the address range for a while, but not others. Raises
    RouterError if the address is in use.
    """
    try:
        api.claim(owner, cidr, check_alive=True)
    except RequestRefusedError as error:
        if not _is_held_by_dead_container(error, settings):
            raise
        _check_not_shared(cidr, owner, settings)
        with suppress(RouterError):  # the plugin may have released it already
            api.release(error.owner, cidr.address)
        api.claim(owner, cidr, check_alive=True)


def _check_not_shared(cidr: Cidr, claimant: str, settings: Settings) -> None:
    """Raise RouterError if a container has the address because it shared the dead owner's namespace."""
    if all(entry.cidr.address != cidr.address for entry in list_addresses_or_warn()):
        return
    users = {}
    for container in lookup.list_running(settings):
        with suppress(ProcessLookupError):
            if any(used.address == cidr.address for used in read_guest(container.pid) or ()):
                users[container.id] = container.name
    if users and claimant not in users:
        raise RouterError(
            f"address {cidr} is in use by container {min(users.values())}",
            hint="It shared the network of the address's previous owner. Stop it, or choose another address.",
        )


def _is_held_by_dead_container(error: RequestRefusedError, settings: Settings) -> bool:
    is_outside = error.reason is Reason.ADDRESS_IN_USE_OUTSIDE_RANGE
    if not (is_outside or error.reason is Reason.ADDRESS_IN_USE) or not CONTAINER_ID.fullmatch(error.owner):
        return False
    # An inspection would wait while the holder is busy.
    rows = lookup.list_container_rows(settings, all=True, filters={"id": error.owner})
    return not rows or (is_outside and rows[0]["State"] in ("exited", "dead"))


def with_ipv6(api: RouterClient, cidrs: Sequence[Cidr]) -> list[Cidr]:
    """These addresses, followed by their derived IPv6 addresses if weave was launched with --ipv6."""
    addresses = list(cidrs)
    with suppress(RouterError):  # fixed addresses need no router
        addresses += (
            derive_address6(subnet, cidr.address) for cidr in cidrs if (subnet := api.find_subnet6(cidr))
        )
    return addresses
