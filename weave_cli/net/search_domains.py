"""The search list of a container that uses weaveDNS. No I/O."""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

_LABEL: Final = r"[a-zA-Z0-9](?:[a-zA-Z0-9-]{0,61}[a-zA-Z0-9])?"
#: What `docker run --dns-search` accepts. It has no character that a shell interprets.
_DOMAIN: Final = rf"(?=.*[a-zA-Z])(?=.{{1,253}}$){_LABEL}(?:\.{_LABEL})*\.?"


def make_search_list(domain: str, hostname: str | None, host_domains: Sequence[str]) -> list[str]:
    """Return the values for `--dns-search`, which replaces the list that Docker would take from the host.

    domain: of weaveDNS; it comes before the host's, so that a machine on the LAN cannot hide a container.
    hostname: the container's, or None if Docker chooses it.
    """
    kept = [entry for entry in host_domains if is_searchable(entry) and _key(entry) != _key(domain)]
    if not kept:
        # "." means no search list; the resolver then searches the domain of the hostname.
        return [domain if hostname is None else "."]
    own = (hostname or "").partition(".")[2]
    searched: dict[str, str] = {}
    for entry in (*([own] if is_searchable(own) and _key(own) != _key(domain) else []), domain, *kept):
        searched.setdefault(_key(entry), entry)
    return list(searched.values())


def is_searchable(domain: str) -> bool:
    return re.fullmatch(_DOMAIN, domain) is not None


def _key(domain: str) -> str:
    return domain.lower().rstrip(".")
