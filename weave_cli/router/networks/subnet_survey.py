"""Asks all hosts which blocks outside the allocation range are free, since each host has its own routes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

from weave_cli.base.names import PeerName, format_peer_name
from weave_cli.host.netlink.routes import list_routes
from weave_cli.net.addresses import Cidr
from weave_cli.router.networks.placement import SubnetSurvey, list_blocks, overlaps_any
from weave_cli.router.peers.inquiries import InquiryService

#: The inquiry topic. weave 0.2.0 and earlier respond with an error; Go routers do not respond.
FREE_BLOCKS: Final = "free-blocks"


async def report_free_blocks(whole: Cidr | None) -> Mapping[str, Any]:
    """This host's response: the blocks that overlap none of its routes."""
    blocks = () if whole is None else list_blocks(whole)
    routes = [route for route, _device in await asyncio.to_thread(list_routes)]
    return {"freeBlocks": [str(block) for block in blocks if not overlaps_any(block, routes)]}


async def survey_blocks(
    inquiries: InquiryService, whole: Cidr | None, nickname_of: Callable[[PeerName], str]
) -> SubnetSurvey:
    if whole is None:
        return SubnetSurvey()
    responses = await inquiries.ask_all(FREE_BLOCKS)
    received = {peer: content for peer, content in responses.items() if content is not None}
    free = [set(_blocks(content)) for content in (await inquiries.respond(FREE_BLOCKS), *received.values())]
    return SubnetSurvey(
        free_blocks=tuple(
            block for block in list_blocks(whole) if all(str(block) in blocks for blocks in free)
        ),
        outdated_hosts=tuple(
            sorted(
                nickname_of(peer) or format_peer_name(peer)
                for peer, content in received.items()
                if "freeBlocks" not in content
            )
        ),
    )


def _blocks(content: Mapping[str, Any]) -> list[str]:
    blocks = content.get("freeBlocks")
    return [block for block in blocks if isinstance(block, str)] if isinstance(blocks, list) else []
