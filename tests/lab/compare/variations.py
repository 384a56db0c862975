r"""What differs between two runs of the same code, besides the values that have aliases.

Patterns are searched in a value's path: the section's title, a space, and keys as in `.Router.Peers[].UID`.
Keep each as narrow as you can, because it also hides real differences.
"""

from __future__ import annotations

import re
from typing import Final

_NUMBER: Final = r"^[\d.e+-]+$"
_HEX: Final = r"[0-9a-f]{32,}"
_UNIX_TIME: Final = r"(?<![\w.])(1[7-9]|2[01])\d{8}"
_DNS_ENTRIES: Final = r"\.DNS\.(Entries|Containers)|^weave status dns (-o json \.data\.(entries|containers))?"
_CONNECTIONS: Final = (
    r"Connections\[\]|^weave status (connections|peers|topology)|^weave doctor|^GET /overview"
)
#: Hosts request parts of the range from each other at the same time, so the parts differ.
_RING: Final = r"(\.IPAM\.Entries|\.ring_entry|/share\.json \.content\.entries|^GET /overview .*\.ranges)"


def _count_digits(match: re.Match[str]) -> str:
    return f"<{len(match[0])} hex digits>"


def _sort_names(match: re.Match[str]) -> str:
    return ", ".join(sorted(match[0].split(", ")))


#: Where, what, and its replacement.
MASKS: Final = (
    # Times and measurements
    ("", r"\b2\d{3}-\d\d-\d\dT[\d:.]+(Z|[+-]\d\d:\d\d)", "<time>"),
    (r"^file |(?i:joined|tombstone)", rf"{_UNIX_TIME}(\.\d+)?\b", "<Unix time>"),
    (r"^file ", rf"{_UNIX_TIME}\d{{3}}\b", "<Unix time in ms>"),
    (r"\.((Remaining)?Seconds|rtt_us|roundTripMs|uptime_s|[a-z_]+_timer)$", _NUMBER, "<duration>"),
    (r"^weave status topology $|\.roundTrip$", r" *[\d.]+ ms", " <duration>"),
    (r"^GET /overview .*\.since$", r"\d+ (s|min)", "<duration>"),
    (r"^ip6?tables $", r"^(# Generated|# Completed).*|\[\d+:\d+\]$", r"\1"),
    (r"^metrics $", r"^(process_\w+) .*", r"\1 <number>"),
    # Random names, IDs and keys
    ("", r"(weave-forward-|weavehelper-|weave-plugin-alone/)[0-9a-f]+", r"\1<random>"),
    (r"^container \S+ .*(Image|digest|works\.weave\.content|Env\[\])$", _HEX, _count_digits),
    (r"/(members|container)\.json |\.password$|\[invited_targets\]", _HEX, _count_digits),
    (r"^network docker_gwbridge .*\.EndpointID$", _HEX, _count_digits),
    (r"\.boot_id$", r"[0-9a-f-]{36}", "<UUID>"),
    (r"/password \.content$", r"[\w+/]{43}=", "<base64>"),
    (r"\[container fingerprints\]", r"\b[0-9a-f]{16}\b", "<hex>"),
    (r"^weave status members|Members\[\]\.Key$", r"\b[0-9a-f]{12}\b", "<key>"),
    (r"\.(UID|ShortID)$", _NUMBER, "<random>"),
    (r"\[network names\]\.value\.router$", r"\d+", "<UID>"),
    (r"\[address_book\]", r"^\d{16,}$", "<UID>"),  # peer names are shorter
    # The last two bytes of a MAC address are too short for an alias. A filter compares them after the others.
    (r"^tc filters ", r"(MAC\[0:4\]>,40 0 0 \d+,21 \d+ \d+) \d+", r"\1 <MAC[4:6]>"),
    (r"^weave doctor ", r"(?<=plugin networks: )[^\"]+", _sort_names),  # in the order of their IDs
    (r"^weave status dns $", r"> +", "> "),  # padding after an address
    # Numbers that the kernel assigns
    (r"\.Pid$", r"^[1-9]\d*$", "<PID>"),
    (r"\.target$", r"/proc/\d+", "/proc/<PID>"),
    (r"devices \[.*\]\.(ifindex|link_index|link_netnsid)$", _NUMBER, "<index>"),
    (r"\.info_slave_data\.(id|no|designated_port)$", r".+", "<port number>"),
    (r"\.info_(slave_)?data\.(bridge|root)_id$", r"(?<=\.).+", "<MAC>"),
    # Counts of events, which include attempts that are repeated
    (r"\.database\.(addresses\[\]\.serial|sqlite_sequence\[\]\.seq)$", _NUMBER, "<count>"),
    (r"\.Router\.(Peers\[\]\.Version|TerminationCount)$", _NUMBER, "<count>"),
    (r"/share\.json \.content\.generation$|\[share_generation\]\.value$", r"\d+", "<count>"),
    (r"^metrics $", r"^(weave_connection_terminations_total) \d+", r"\1 <count>"),
    # Connections have a random port, and hosts join at the same time.
    (_CONNECTIONS, r"(10\.200\.0\.\d+|\[fd00:db8:[\d:]+\]):\d+( ?) *", r"\1:<port>\2"),
    (r"\.Mtu\.LoweredFor$", r"host\d", "<host>"),
    (r"^weave doctor ", r"(MTU of \d+ instead of \d+, for )host\d", r"\1<host>"),
    # The division of the range
    (rf"{_RING}\[\](\.(Token|Size|Version|token|version|free)|\[\])$", r'^[\d.]{1,10}$|^".*', "<varies>"),
    (r"\.Reserves\[\]\.Free$|\.owned\[.*\]\.address$|\.owners\[\]\.(addresses|share)$", _NUMBER, "<varies>"),
    (r"^weave status ipam $|^GET /overview .*\.share$", r" +\d+(?= IPs)|[\d.]+(?=%)", " <varies>"),
    (r"^weave reset ", r"(?<=hand over )\d+", "<varies>"),
    (r"^weave doctor ", r"(?<=fewest on network )\w+: \d+", "<varies>"),
    # The plugin may first claim a fixed address before its container starts, or after.
    (r"\.owned\[<host1 fixed .*\]\.is_container$", _NUMBER, "<varies>"),
    (r"\[lease ", r"..ff8201[0-9a-f]+", "<gob value>"),  # the type definitions before it are compared
)

#: Only the presence of these is compared.
IGNORED: Final = (
    r"^container \S+ \.GraphDriver$",  # Docker's layers
    r"\.Router\.MACs$",  # learned from traffic
    r"^file /var/lib/weave-config/discovery/weave\.db \.database$",  # the backup follows on a timer
)

#: Lists and texts whose order follows from random IDs, or from timing.
UNORDERED: Final = (
    r"(^|: )(devices|routes|neighbours|device sysctls|queueing disciplines) $",
    r"^(forwarding entries|IPsec policy|listener|sysctl) $",
    r"^container \S+ \.Mounts$",
    r"\.database\.\w+$",
    r"/members\.json \.content\.records$",
    r"^weave ps (-o json \.data\.interfaces)?$",
    r"^weave reset --dry-run \.stdout$",
    rf"({_DNS_ENTRIES})$",
    # In the order in which the hosts have connected.
    r"\.([Cc]onnections|[Mm]embers|Carriage|findings)$",
    r"^weave status (connections|members|peers) $",
)

#: Lists in which the number of equal items varies too.
SETS: Final = (rf"{_RING}$",)
