"""The structure of DNS names, which weaveDNS and `weave forward` must read in the same way. No I/O."""

from __future__ import annotations

import re
from collections.abc import Callable, Iterator, Sequence
from typing import TypeVar

from weave_cli.base.constants import MAX_DNS_NAME_LENGTH
from weave_cli.base.errors import UsageError

T = TypeVar("T")


def split_name(name: str) -> Iterator[tuple[str, str]]:
    """Each way to split a name in two at a dot, from the left. An escaped dot is part of its label."""
    dot = -1
    while (dot := name.find(".", dot + 1)) >= 0:
        if name[dot - 1 : dot] != "\\":
            yield name[:dot], name[dot + 1 :]


def find_wildcard(name: str, find_entries: Callable[[str], Sequence[T]]) -> Sequence[T]:
    """The wildcard of the closest ancestor that has one, unless a closer ancestor exists (RFC 4592).

    The name, and those that are passed to `find_entries`, have no final dot.
    """
    for _, ancestor in split_name(name):
        if entries := find_entries(f"*.{ancestor}"):
            return entries
        if find_entries(ancestor):
            break
    return ()


def check_dns_name(name: str) -> None:
    """Raise UsageError for a name that must not be added to weaveDNS. Not for stored or received names."""
    if (length := len(name.removesuffix("."))) > MAX_DNS_NAME_LENGTH:
        raise UsageError(f"the DNS name has {length} characters", hint=f"Use at most {MAX_DNS_NAME_LENGTH}.")
    if re.search(r"[,\s]", name):
        raise UsageError(
            f"the DNS name {name!r} contains a comma or whitespace", hint="Add one name at a time."
        )
