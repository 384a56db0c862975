"""The responses to inquiries. A sample is `{topic: content}`."""

from __future__ import annotations

import asyncio
import json
from collections.abc import Awaitable, Callable
from typing import Any
from unittest.mock import AsyncMock, MagicMock, Mock, patch

import pytest

from tests.unit.formats.format import NETWORKS, TWO, Format, with_mocks
from weave_cli.base.errors import RouterError
from weave_cli.cli.commands import network_actions
from weave_cli.cli.doctor import peer_facts
from weave_cli.cli.doctor.connectivity import runner
from weave_cli.net.addresses import parse_any_cidr, parse_cidr
from weave_cli.net.network_limit import NetworkLimit
from weave_cli.router.echo.echo_host import EchoHost
from weave_cli.router.echo.responder import Responder
from weave_cli.router.expose.subsystem import ExposeSubsystem
from weave_cli.router.networks import status, subsystem
from weave_cli.router.peers import inquiries, inquiry_messages
from weave_cli.router_api.exposures import EXPOSED
from weave_cli.router_api.network_copies import ConnectedContainer, Copy, CopyState
from weave_cli.router_api.report import duplicate_addresses

_ADDRESS = parse_cidr("10.32.0.5/12")
_RANGE = parse_cidr("10.64.0.0/10")
_ROUTE = (parse_cidr("10.0.0.0/9"), "tun0")
_KEYS = ["weave/10.32.0.5", duplicate_addresses.make_mac_key("weave", "02:00:00:00:00:01")]


def _inquiry(
    topic: str, value: Any, respond: Callable[[], Awaitable[Any]], read: Callable[[Any], Any]
) -> Format:
    async def encode() -> str:
        return json.dumps({topic: await respond()})

    return Format(value, lambda _: json.loads(asyncio.run(encode())), read)


def _make_client(sample: Any) -> Mock:
    """A router whose only peer responds with the sample."""
    return Mock(
        inquire=lambda topic, *_: [{"name": "peer2", "nickname": "host2", "content": sample[topic]}],
        read_report=dict,
    )


async def _report_facts() -> Any:
    with patch.multiple(
        inquiries,
        __version__="0.6.0",
        read_bridge=lambda: Mock(mtu=1400),
        list_routes=lambda: [_ROUTE],
        list_external_ipv4=lambda: ["192.0.2.2"],
        list_external_ipv6=lambda: ["2001:db8::2"],
    ):
        return await inquiries.report_facts([_RANGE], is_limited=False)


def _read_facts(sample: Any) -> Any:
    with patch.object(peer_facts, "RouterClient", return_value=_make_client(sample)):
        (facts,) = peer_facts.read_peers(Mock())
    return facts.overlaps, facts.addresses


async def _report_in_use() -> Any:
    entries = [Mock(bridge="weave", cidr=_ADDRESS, mac="02:00:00:00:00:01")]
    with patch.multiple(inquiries, list_bridge_addresses=lambda: entries, list_bridge_macs=lambda: entries):
        return await inquiries.report_in_use(_KEYS)


def _read_in_use(sample: Any) -> Any:
    responses = _make_client(sample).inquire(duplicate_addresses.IN_USE)
    return [key for key, _ in duplicate_addresses.read_users(responses, _KEYS)]


async def _report_free_blocks() -> Any:
    with patch.multiple(subsystem, list_routes=lambda: [_ROUTE], list_routed=list):
        return await subsystem.report_free_blocks(_RANGE, pools=(), subnets=())


def _read_free_blocks(sample: Any) -> Any:
    service = Mock(
        ask_all=AsyncMock(side_effect=lambda topic: {TWO: sample[topic]}),
        respond=AsyncMock(side_effect=sample.get),
    )
    survey = asyncio.run(subsystem.survey_blocks(service, _RANGE))
    return [*map(str, survey.free_blocks)]


def _read_exposed(sample: Any) -> str:
    with pytest.raises(RouterError) as caught:
        network_actions._refuse_if_exposed(_make_client(sample), "shop")
    return caught.value.message


def _open_responder() -> Responder:
    context = Mock(options=Mock(nickname="host1"))
    context.name = TWO
    datapath = Mock(core=Mock(isolated_networks=MagicMock(limit=NetworkLimit())))
    responder = with_mocks(Responder, context, datapath, Mock(networks=lambda: [Mock(key="name:shop")]))
    host = EchoHost(bytes(6), _ADDRESS.address, 1400)
    host._count(_ADDRESS.address + 1, "arp")
    cidrs = [_ADDRESS, parse_any_cidr("fd00::5/64")]
    responder._endpoint = Mock(hosts=[host], cidrs=cidrs, fqdn="test.weave.local.")
    responder._add_port = AsyncMock()
    return responder


def _read_offer(sample: Any) -> Any:
    (response,) = _make_client(sample).inquire(inquiry_messages.RESPONDER)
    return [(target.address, target.fqdn) for target in runner._read_offers(response)]


def _open_status() -> status.NetworkStatus:
    monitor = Mock(feed=AsyncMock())
    monitor.reports.current = dict
    monitor.arbiter.find_copy.return_value = Copy(
        state=CopyState.BLOCKED,
        version=NETWORKS["shop"].version,
        details=("internal=false",),
        running=(ConnectedContainer(name="db", address="10.32.8.2", is_hub=True),),
    )
    channel = Mock(networks=NETWORKS, latest=NETWORKS, is_excluded=lambda _: False)
    return status.NetworkStatus(Mock(nickname_of=str), channel, monitor, Mock(), count_free=lambda _: 250)


def _read_state(sample: Any) -> Any:
    row = _open_status()._read_response("shop", TWO, sample[status.NETWORK_STATE])
    return row["state"], row["details"], row["containerCount"], row["freeAddresses"]


INQUIRIES = {
    "inquiry about facts": _inquiry(
        inquiry_messages.FACTS, ((_ROUTE,), ("192.0.2.2", "2001:db8::2")), _report_facts, _read_facts
    ),
    "inquiry about addresses": _inquiry(duplicate_addresses.IN_USE, _KEYS, _report_in_use, _read_in_use),
    "inquiry about blocks": _inquiry(
        subsystem.FREE_BLOCKS,
        ["10.128.0.0/10", "10.192.0.0/10"],
        _report_free_blocks,
        _read_free_blocks,
    ),
    "inquiry about exposures": _inquiry(
        EXPOSED,
        "network shop is exposed on host2",
        lambda: ExposeSubsystem.respond(Mock(_stored={"shop": Mock()}), ["shop", "bank"]),
        _read_exposed,
    ),
    "inquiry for a responder": _inquiry(
        inquiry_messages.RESPONDER,
        [("10.32.0.5", "test.weave.local."), ("fd00::5", "test.weave.local.")],
        lambda: _open_responder().offer(["name:shop"]),
        _read_offer,
    ),
    "inquiry about packets": _inquiry(
        inquiry_messages.SEEN,
        {"host2": {"arp": 1}},
        lambda: _open_responder().seen(),
        lambda sample: runner._read_counters(_make_client(sample), "10.32.0.6"),
    ),
    "inquiry about a network": _inquiry(
        status.NETWORK_STATE,
        (CopyState.BLOCKED, ["internal=false"], 1, 250),
        lambda: _open_status().respond(["shop"]),
        _read_state,
    ),
}
