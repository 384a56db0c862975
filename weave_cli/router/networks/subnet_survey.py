"""Asks all hosts where there is room for networks beside the allocation range, as each has its own routes."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Any, Final

from weave_cli.base.names import PeerName, format_peer_name
from weave_cli.host.netlink.routes import list_routes
from weave_cli.net.addresses import Cidr
from weave_cli.router.networks.placement import SubnetSurvey, list_blocks, overlaps_any
from weave_cli.router.peers.inquiries import InquiryService

#: What is asked. Earlier releases answer that they do not know it, Go routers do not answer.
FREE_BLOCKS: Final = "free-blocks"


async def tell_free_blocks(whole: Cidr | None) -> Mapping[str, Any]:
    """This host's answer: blocks without routes."""
    blocks = () if whole is None else list_blocks(whole)
    routes = [route for route, _device in await asyncio.to_thread(list_routes)]
    return {"freeBlocks": [str(block) for block in blocks if not overlaps_any(block, routes)]}


async def survey_blocks(
    inquiries: InquiryService, whole: Cidr | None, nickname_of: Callable[[PeerName], str]
) -> SubnetSurvey:
    if whole is None:
        return SubnetSurvey()
    answers = await inquiries.ask_all(FREE_BLOCKS)
    told = {peer: content for peer, content in answers.items() if content is not None}
    free = [set(_blocks(content)) for content in (await inquiries.tell(FREE_BLOCKS), *told.values())]
    return SubnetSurvey(
        free_blocks=tuple(block for block in list_blocks(whole) if all(str(block) in one for one in free)),
        earlier=tuple(
            sorted(
                nickname_of(peer) or format_peer_name(peer)
                for peer, content in told.items()
                if "freeBlocks" not in content
            )
        ),
    )


def _blocks(content: Mapping[str, Any]) -> list[str]:
    blocks = content.get("freeBlocks")
    return [one for one in blocks if isinstance(one, str)] if isinstance(blocks, list) else []
