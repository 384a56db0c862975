"""Whether the mesh uses IPv6 between hosts, and what follows from that for this one."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from weave_cli.host.system.own_addresses import find_default_source, list_outer_addresses
from weave_cli.net.addresses import is_ipv6, join_host_port
from weave_cli.router.mesh.ipv6_notice import Ipv6Notice
from weave_cli.router.mesh.node import OTHER_ADDRESS_FEATURE
from weave_cli.router.options import Options
from weave_cli.router.store.database import Store

_KEY: Final = "uses_ipv6"


def make_ipv6_notice(
    options: Options, store: Store, *, resumes: bool, on_first_use: Callable[[], None]
) -> Ipv6Notice:
    """It is remembered, so that containers start with the right MTU after a reboot.

    A host that is launched without IPv4 does not wait for its first connection. One that restarts does, as
    its IPv4 address may be still to come.
    """

    def remember() -> None:
        store.save_text(_KEY, "yes")
        on_first_use()

    is_in_use = store.find_text(_KEY) is not None
    if not is_in_use and not resumes:
        own = list_outer_addresses() if options.host in (None, "::") else [options.host or ""]
        if is_in_use := any(map(is_ipv6, own)):
            store.save_text(_KEY, "yes")
    return Ipv6Notice(is_in_use=is_in_use, on_first_use=remember)


def tell_other_address(options: Options, remote_ip: str) -> Mapping[str, str]:
    """The feature that tells a neighbour where to dial us if the family of its connection fails."""
    other = find_default_source(ipv6=not is_ipv6(remote_ip)) if options.host in (None, "::") else None
    return {} if other is None else {OTHER_ADDRESS_FEATURE: join_host_port(other, options.port)}
