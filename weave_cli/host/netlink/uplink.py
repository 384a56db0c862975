"""The MTU of the device that carries this host's outbound traffic, read quickly enough for each start."""

from __future__ import annotations

from contextlib import suppress
from itertools import takewhile
from pathlib import Path
from typing import Final

from weave_cli.host.netlink.interfaces import read_mtu
from weave_cli.host.netlink.routes import read_underlay_mtu

_ROUTES: Final = Path("/proc/net/route")
_ANY: Final = "00000000"


def read_uplink_mtu() -> int:
    """Return the MTU of the default route's device. Raises HostError.

    With an IPv4 default route this does not load pyroute2, which would cost the plugin 10 MB.
    """
    with suppress(OSError), _ROUTES.open() as file:
        columns = next(file).split()
        routes = (dict(zip(columns, line.split(), strict=False)) for line in file)
        # The list is sorted by destination, and may be very long.
        first = takewhile(lambda route: route["Destination"] == _ANY, routes)
        if defaults := [route for route in first if route["Mask"] == _ANY]:
            return read_mtu(min(defaults, key=lambda route: int(route["Metric"]))["Iface"])
    return read_underlay_mtu()
