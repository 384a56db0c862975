import asyncio
from unittest.mock import AsyncMock

import pytest

from weave_cli.base.errors import RouterError
from weave_cli.registrar.router_monitor import RouterMonitor
from weave_cli.router_api.responses import RouterInstance

DOWN = RouterError("weave is not running")


@pytest.mark.parametrize(
    ("contacts", "warnings"),
    [
        pytest.param([DOWN, DOWN, RouterInstance("1", None)], 0, id="still starting"),
        pytest.param([RouterInstance("1", None), DOWN, DOWN], 1, id="stopped"),
    ],
)
def test_only_a_router_that_had_time_to_start_is_reported(caplog, contacts, warnings):
    router = AsyncMock()
    router.send.return_value = False  # the router stops
    router.contact.side_effect = [*contacts, EOFError]
    with pytest.raises(EOFError):
        asyncio.run(RouterMonitor(router, interval_s=0).run())
    assert caplog.text.count("router unavailable") == warnings
