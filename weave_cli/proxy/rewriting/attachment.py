"""One attempt to attach a container: addresses from the router, then what `weave attach` does."""

from __future__ import annotations

import asyncio
import logging
from functools import partial
from typing import Final

from weave_cli.attach.container import AttachOptions, attach
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import Settings
from weave_cli.daemon.tasks import in_thread
from weave_cli.deploy.router_call import explain_unreachable
from weave_cli.engine.client import Docker
from weave_cli.host.netlink.interfaces import find_interface_address
from weave_cli.net.addresses import Fixed
from weave_cli.proxy.options import RewritingOptions
from weave_cli.proxy.rewriting.proxied import Member, ProxiedContainer, read_extra_hosts
from weave_cli.router_api.aio import ABSENT, AsyncRouterClient
from weave_cli.router_api.sync import RouterUnreachable

log = logging.getLogger(__name__)

#: How long an address may take; also the plugin's limit.
_ADDRESS_LIMIT_S: Final = 10.0


async def obtain_addresses(router: AsyncRouterClient, settings: Settings, owner: str, member: Member) -> None:
    """Claim or allocate all in advance, with a time limit. Raises RouterError with the reason."""
    try:
        for spec in member.specs:
            async with asyncio.timeout(_ADDRESS_LIMIT_S):
                if isinstance(spec, Fixed):
                    await _claim(router, owner, spec)
                else:
                    await router.allocate(spec.subnet, ident=owner)
    except RouterUnreachable as error:
        explained = await in_thread(partial(explain_unreachable, error, settings), "docker")
        if explained.code is not Code.ROUTER_ABSENT:
            raise RouterUnreachable(explained.message, hint=explained.hint, code=explained.code) from None
        # Fixed addresses are claimed by the next launch, as after 'weave attach'.
        if not all(isinstance(one, Fixed) for one in member.specs):
            raise RouterUnreachable(ABSENT, code=explained.code) from None
    except TimeoutError:
        raise RouterError(await _explain_wait(router), hint="See 'weave status ipam'.") from None


async def _claim(router: AsyncRouterClient, owner: str, spec: Fixed) -> None:
    """Only wait for the router here. Attaching reports an address that is in use."""
    try:
        await router.claim(spec.cidr, ident=owner)
    except RouterUnreachable:
        raise
    except RouterError as error:
        log.debug("%s", error)


async def _explain_wait(router: AsyncRouterClient) -> str:
    waited = f"no address within {_ADDRESS_LIMIT_S:.0f} s"
    try:
        status = await router.allocator_status()
    except RouterError as error:
        return f"{waited}: {error}"
    if status in (None, "ready"):
        status = "all peers with free addresses are busy or out of reach"
    return f"{waited}: the address allocator says: {status}"


def attach_now(
    client: Docker, settings: Settings, options: RewritingOptions, found: ProxiedContainer, member: Member
) -> None:
    """Attach it and let its program start. Blocks, and raises WeaveError as `operations.attach` does."""
    how = AttachOptions(
        rewrites_hosts=options.rewrites_hosts and found.has_own_hosts_file,
        extra_hosts=read_extra_hosts(found.extra_hosts, find_interface_address(settings.docker_bridge)),
        wants_multicast_route=options.wants_multicast_route,
        wants_dns=options.wants_dns,
    )
    attach(client, settings, found.id, member.specs, how, _Logging())


class _Logging:
    """A Reporter that logs."""

    def progress(self, text: str) -> None:
        log.debug("%s", text)

    def notice(self, text: str, code: NoticeCode = NoticeCode.NOTE) -> None:
        log.info("%s", text)
