"""Waits until the router has a container's addresses, without occupying a thread or holding a lock."""

from __future__ import annotations

import json
from collections.abc import Sequence
from functools import partial
from typing import NamedTuple

from weave_cli.addresses.attempt import AttachAttempt, AttachCall, Obtain
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.local.router_call import explain_unreachable
from weave_cli.net.addresses import AddressSpec, Fixed
from weave_cli.router_api import endpoints
from weave_cli.router_api.aio import ROUTER_NOT_RUNNING, AsyncRouterClient
from weave_cli.router_api.error_reasons import RequestRefusedError
from weave_cli.router_api.exhaustion import describe_exhaustion, describe_unreachable_owners
from weave_cli.router_api.responses import AllocatorState, NoAllocatorError
from weave_cli.router_api.sync import RouterUnreachableError


async def obtain_addresses(
    router: AsyncRouterClient, settings: Settings, attempt: AttachAttempt, specs: Sequence[AddressSpec]
) -> None:
    """Claim or allocate all addresses. Raises RouterError."""
    procedure = attempt.obtain(specs)
    result: object = None
    try:
        while True:
            call = procedure.send(result)
            try:
                result = await _perform(router, attempt.container, call)
            except RouterError as error:
                result = error
    except StopIteration:
        return
    except RouterUnreachableError as error:
        explained = await in_thread(partial(explain_unreachable, error, settings), "docker")
        if explained.code is not Code.ROUTER_ABSENT:
            raise RouterUnreachableError(
                explained.message, hint=explained.hint, code=explained.code
            ) from None
        # Fixed addresses are claimed by the next launch, as after 'weave attach'.
        if not all(isinstance(spec, Fixed) for spec in specs):
            raise RouterUnreachableError(ROUTER_NOT_RUNNING, code=explained.code) from None


async def _perform(router: AsyncRouterClient, owner: str, call: AttachCall) -> object:
    if not isinstance(call, Obtain):
        return (await router.list_owned()).get(owner, ())
    if not isinstance(call.spec, Fixed):
        return await router.allocate(call.spec.subnet, ident=owner)
    try:
        await router.claim(call.spec.cidr, ident=owner)
    except NoAllocatorError:
        pass
    except RequestRefusedError as error:
        if not error.owner:  # otherwise attaching finds out whether that container still exists
            raise
    return call.spec.cidr


class Delay(NamedTuple):
    """Why the router has not returned an address yet."""

    reason: str
    is_full: bool = False
    """No address is free, and no absent host could have one."""


async def explain_delay(router: AsyncRouterClient, specs: Sequence[AddressSpec]) -> Delay:
    try:
        status = await router.get_allocator_status()
        for spec in specs:
            if not isinstance(spec, Fixed) and (hosts := await router.list_unreachable_owners(spec.subnet)):
                return Delay(f"allocator status: {describe_unreachable_owners(hosts)}")
        is_full = status.state is AllocatorState.EXHAUSTED and await _are_all_owners_present(router)
    except RouterError as error:
        return Delay(str(error))
    if status.state in (AllocatorState.READY, AllocatorState.DISABLED):
        return Delay("allocator status: all peers with free addresses are busy or unreachable")
    return Delay(f"allocator status: {describe_exhaustion() if is_full else status.description}", is_full)


async def _are_all_owners_present(router: AsyncRouterClient) -> bool:
    report = json.loads(await router.send(endpoints.get_report()))
    return all(entry["IsKnownPeer"] for entry in report["IPAM"]["Entries"] or ())
