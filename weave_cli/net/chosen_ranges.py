"""The IPv4 ranges from which weave chooses the subnets of shared networks."""

from __future__ import annotations

from typing import Final

from weave_cli.net.addresses import parse_cidr

#: Applications trust reverse proxies in Docker's 172.16.0.0/12. Its default pools leave this part out.
PREFERRED_RANGE: Final = parse_cidr("172.16.0.0/16")
#: The largest private range. Docker takes its own subnets from the other private ranges.
FALLBACK_RANGE: Final = parse_cidr("10.0.0.0/8")
