"""The stored settings of `weave expose --network`. No I/O.

{"shop": {"address": "10.48.8.2/24", "allowFrom": ["192.168.1.0/24"], "dns": true, "hostnames": []}}
"""

from __future__ import annotations

import json
import logging
from collections.abc import Mapping
from dataclasses import dataclass

from weave_cli.base.errors import UsageError
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router.networks.definitions import check_name
from weave_cli.router_api.exposures import parse_sources

log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class StoredExposure:
    cidr: Cidr
    """The host's last address. It is used only while the allocator confirms it."""
    allow_from: tuple[Cidr, ...]
    wants_dns: bool
    hostnames: tuple[str, ...]


def encode_stored(exposures: Mapping[str, StoredExposure]) -> str:
    return json.dumps(
        {
            name: {
                "address": str(exposure.cidr),
                "allowFrom": list(map(str, exposure.allow_from)),
                "dns": exposure.wants_dns,
                "hostnames": exposure.hostnames,
            }
            for name, exposure in exposures.items()
        }
    )


def decode_stored(text: str) -> dict[str, StoredExposure]:
    """Decode the exposures by network. Unreadable data is discarded, because the router must start anyway."""
    exposures = {}
    try:
        for name, row in json.loads(text).items():
            check_name(name)
            exposures[name] = StoredExposure(
                cidr=parse_cidr(row["address"]),
                allow_from=parse_sources(row["allowFrom"]),
                wants_dns=bool(row["dns"]),
                hostnames=tuple(map(str, row["hostnames"])),
            )
    except (AttributeError, KeyError, TypeError, ValueError, UsageError) as error:
        log.error("discarding unreadable settings of 'weave expose --network': %s", error)
    return exposures
