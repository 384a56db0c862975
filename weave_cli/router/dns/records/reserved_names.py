"""Recognizes the forms of a name that is known on a network, such as db.shop while db is stopped. No I/O.

They must not be forwarded, because .shop, .app and .cloud are public domains too.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from weave_cli.net.dns_names import split_name
from weave_cli.router.dns.records.table import RecordTable

TASKS_PREFIX: Final = "tasks."
#: Matches the start of tasks.db.shop, and of an SRV record's name such as _mongodb._tcp.db.shop.
_PREFIX: Final = re.compile(r"tasks\.|_[^.]+\._(tcp|udp)\.")


def list_reservations(records: RecordTable, name: str) -> Iterator[tuple[str, str]]:
    """Yield the ID of each network that reserves a name, and what the name calls the network, if anything."""
    forms = list(split_name(name))
    if prefix := _PREFIX.match(name):
        rest = name[prefix.end() :]
        forms += split_name(rest)
        if prefix[0] == TASKS_PREFIX and "." not in rest:
            forms.append((rest, ""))
    # Unlike a service with such a name, the alias example.com is public again when its container stops.
    if records.services.has_name(name):
        forms.append((name, ""))
    for short_name, network in forms:
        # Until a container runs on a network, only a service's network ID has its name.
        is_network = not network or records.has_network(network)
        if is_network or records.services.has_name(short_name):
            members = (*records.find_name(short_name), *records.find_link(short_name))
            networks = {member.endpoint.network_id for member in members}
            listed = records.services.find_networks(short_name)
            for network_id in networks | listed | records.stopped.find_networks(short_name):
                if is_network or network_id.lower().endswith(f":{network}"):
                    yield network_id, network
