"""Which hosts a Docker network of weave's drivers spans, and whether its addresses are unique there. No I/O.

The functions take a network as Docker lists it.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, Final

from weave_cli.base.names import GLOBAL_DRIVER, ISOLATED_OPTION, MESH_DRIVER, SHARED_KEY_OPTION
from weave_cli.net.addresses import Cidr, parse_any_cidr

#: Values of a boolean driver option that mean false, as in Go's strconv.ParseBool.
FALSE_VALUES: Final = frozenset({"0", "f", "F", "FALSE", "false", "False"})


def is_host_only(network: Mapping[str, Any]) -> bool:
    """A network of driver `weave` is on other hosts, too, if Docker shares it through a cluster store, if an
    option joins it with networks there, or if it is part of the automatic network.
    """
    options = network.get("Options") or {}
    return (
        network["Driver"] == GLOBAL_DRIVER
        and network.get("Scope") == "local"
        and not options.get(SHARED_KEY_OPTION)
        and options.get(ISOLATED_OPTION) not in FALSE_VALUES
    )


def list_uncoordinated_subnets(network: Mapping[str, Any]) -> tuple[Cidr, ...]:
    """Subnets that span hosts while each host's Docker assigns addresses from all of the subnet.

    With `--ip-range` the user has divided the subnet among the hosts.
    """
    ipam = network.get("IPAM") or {}
    if (
        network["Driver"] not in (MESH_DRIVER, GLOBAL_DRIVER)
        or network.get("Scope") != "local"
        or ipam.get("Driver") != "default"
        or is_host_only(network)
    ):
        return ()
    pools = (pool for pool in ipam.get("Config") or () if pool.get("Subnet") and not pool.get("IPRange"))
    return tuple(parse_any_cidr(pool["Subnet"]).subnet for pool in pools)
