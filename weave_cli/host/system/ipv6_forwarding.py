"""Finds out what turning on IPv6 forwarding would break."""

from __future__ import annotations

from pathlib import Path
from typing import Final

from weave_cli.host.system.sysctls import read_sysctl

_ROUTES: Final = Path("/proc/thread-self/net/ipv6_route")
#: From linux/ipv6_route.h: the route came from a router advertisement.
_RTF_ADDRCONF: Final = 0x00040000


def list_autoconfigured_interfaces() -> list[str]:
    """Interfaces that would lose their routes: with `accept_ra=1`, a router ignores router advertisements.

    Network managers that process advertisements themselves set it to 0, and are not affected.
    """
    if read_sysctl("ipv6/conf/all/forwarding") != "0":
        return []
    rows = map(str.split, _ROUTES.read_text().splitlines())
    devices = {row[9] for row in rows if len(row) > 9 and int(row[8], 16) & _RTF_ADDRCONF}
    return sorted(device for device in devices if read_sysctl(f"ipv6/conf/{device}/accept_ra") == "1")
