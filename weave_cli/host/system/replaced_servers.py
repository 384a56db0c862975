"""The name servers that `weave dns-default enable` has replaced in Docker, as daemon.json lists them now."""

from __future__ import annotations

import ipaddress
from collections.abc import Callable, Collection, Iterable, Sequence
from pathlib import Path
from typing import Final, NamedTuple

from weave_cli.base.clock import read_steady
from weave_cli.base.host_files import follow_links, read_small_file
from weave_cli.base.json_values import Json

#: A separate file, because dockerd does not start with an unknown key in its own.
DNS_DEFAULT_RECORD: Final = "/etc/docker/weave-dns-default.json"

#: For this long, a file that is missing or lists nothing is assumed to be in the middle of a rewrite.
REWRITE_S: Final = 10.0


class _Record(NamedTuple):
    """The keys of the record that are needed here; see cli/dns_default/files.py."""

    file: str = ""
    servers: tuple[str, ...] = ()
    upstream: tuple[str, ...] = ()


class ReplacedServers:
    """Follows the edits of Docker's `dns`.

    While daemon.json is unreadable, the last result stays, because the host's servers may not filter.
    """

    def __init__(self, clock: Callable[[], float] = read_steady) -> None:
        self._clock = clock
        self._record = _Record()
        self._servers: tuple[str, ...] = ()
        self._blank_since: float | None = None

    def read(self, root: Path) -> tuple[str, ...]:
        """Return the servers of the host whose root directory is `root`."""
        record = _read_record(root)
        if record != self._record:
            self._record = record
            self._servers = record.upstream
        # If weaveDNS has replaced no server, those after it are only fallbacks.
        if record.upstream and (listed := self._read_listed(record.file, root)) is not None:
            replacement = find_replacement(listed, record.servers, record.upstream)
            self._servers = record.upstream if replacement is None else replacement
        return self._servers

    def _read_listed(self, path: str, root: Path) -> tuple[str, ...] | None:
        """Return the value of `dns`; None if it is unknown."""
        data = _read_bytes(path, root)
        if data is not None and not data.strip():
            if self._blank_since is None:
                self._blank_since = self._clock()
            return () if self._clock() - self._blank_since >= REWRITE_S else None
        self._blank_since = None
        if data is None:
            return None
        try:
            value = Json.parse(data).get("dns")
            return () if value.is_null else tuple(value.texts())
        except ValueError:
            return None


def find_replacement(
    listed: Sequence[str], written: Sequence[str], replaced: Collection[str]
) -> tuple[str, ...] | None:
    """Return the servers that an edit of `dns` has put in the place of `replaced`; None if those stay.

    They stay unless the edit swaps one of them for a new address, or removes weaveDNS. Any other edit
    may only concern the fallback servers, and a public one must not take the place of a company's.

    listed: the value of `dns` now. written: the value that `enable` wrote, which begins with weaveDNS.
    """
    weave_dns = written[0]
    before = select_usable(written, weave_dns)
    after = select_usable(listed, weave_dns)
    if weave_dns not in listed:
        return after
    removed = set(before) - set(after)
    added = set(after) - set(before)
    if not added or removed.isdisjoint(replaced):
        return None
    return tuple(server for server in after if server in added or server in replaced)


def is_usable(server: str) -> bool:
    """Whether dockerd accepts the address, and it means the same in a container as on the host."""
    try:
        address = ipaddress.ip_address(server)
    except ValueError:
        return False
    if isinstance(address, ipaddress.IPv6Address) and (address.is_link_local or address.scope_id):
        return False
    return not (address.is_loopback or address.is_unspecified or address.is_multicast)


def select_usable(servers: Iterable[str], weave_dns: str) -> tuple[str, ...]:
    """Return the usable servers other than weaveDNS, normalized and without duplicates."""
    usable = (str(ipaddress.ip_address(server)) for server in servers if is_usable(server))
    return tuple(server for server in dict.fromkeys(usable) if server != weave_dns)


def _read_record(root: Path) -> _Record:
    try:
        row = Json.parse(_read_bytes(DNS_DEFAULT_RECORD, root) or b"")
        record = _Record(row["file"].text(), tuple(row["servers"].texts()), tuple(row["upstream"].texts()))
    except ValueError:  # doctor reports a damaged record, and one of 0.7.0, which has no `upstream`
        return _Record()
    return record if record.servers else _Record()


def _read_bytes(path: str, root: Path) -> bytes | None:
    """Return a host file's content: empty if it is missing, None if this process cannot see it."""
    real = follow_links(path, str(root))
    try:
        return read_small_file(Path(root, real.lstrip("/")))
    except FileNotFoundError:
        return b"" if real.startswith("/etc/") else None  # other directories may not be mounted
    except OSError:
        return None
