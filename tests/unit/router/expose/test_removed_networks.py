"""A router that finds a stored exposure whose network was removed in the meantime."""

from unittest.mock import AsyncMock, Mock

import pytest

from tests.fakes.until import until
from tests.unit.router.networks.arbiters import OURS, REMOVED
from weave_cli.net.addresses import parse_cidr
from weave_cli.router.expose.stored import StoredExposure, decode_stored, encode_stored
from weave_cli.router.expose.subsystem import ExposeSubsystem


@pytest.mark.acts("end an exposure")
@pytest.mark.refrains("end an exposure")
async def test_an_exposure_ends_with_its_network_but_not_for_lack_of_an_address(caplog):
    exposure = StoredExposure(cidr=parse_cidr("10.32.1.2/24"), allow_from=(), wants_dns=False, hostnames=())
    context = Mock()
    context.store.find_text.return_value = encode_stored({"shop": exposure, "blog": exposure})
    datapath = Mock(core=AsyncMock(filters=Mock()), exposures=Mock(wants_dns=False, cidrs=tuple))
    networks = Mock(channel=Mock(networks={"shop": REMOVED, "blog": OURS}))
    subsystem = ExposeSubsystem(context, datapath, networks, allocator=None, dns=None)
    await subsystem.start()
    try:
        await until(lambda: context.store.save_text.called)
    finally:
        await subsystem.stop()
    assert decode_stored(context.store.save_text.call_args.args[1]) == {"blog": exposure}
    assert [(row["Network"], row["Error"]) for row in subsystem.report()] == [
        ("blog", "waiting for an address")
    ]
    assert caplog.messages == ["network shop was removed, so this host is no longer exposed on it"]
