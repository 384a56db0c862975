"""Keeps separate installations apart in Traefik (docs/reference/discovery.md#separate-sites). No I/O.

Traefik merges the labels of all containers by name. It balances over everything that has one service name,
and drops a router or middleware that two containers define differently. So where the names of two
installations clash, they get other names here:

1. Routers of one name that match different requests are renamed.
2. A reference to a middleware with several definitions gets a copy of the nearest one.
3. A router gets a copy of its service that only the installations with an equal router have.

Routers of one name that match the same requests in different ways still clash, and Traefik drops them. One of
them may be the only one that asks for a password.
"""

from __future__ import annotations

import hashlib
from collections import defaultdict
from collections.abc import Hashable, Iterable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.router.discovery.traefik_labels import (
    Key,
    is_disabled,
    make_default_name,
    normalize_options,
    split_labels,
)

_PROVIDER: Final = "@docker"
_MIDDLEWARE_OPTIONS: Final = ("middlewares", "chain.middlewares")
#: A chain that is nested more deeply keeps its clash, so Traefik drops it.
_MAX_CHAIN_DEPTH: Final = 8
#: A service needs a label. This one leaves the choice of the port to Traefik, as no label does.
_DEFAULT_SERVICE: Final = {"loadbalancer.server.port": ""}


class _Installation(NamedTuple):
    """A Compose project on one host, or that host's other containers."""

    host: Hashable
    project: str


class _Member:
    """A container, whose Traefik objects can be edited."""

    def __init__(self, host: Hashable, name: str, labels: Mapping[str, str]) -> None:
        self.installation = _Installation(host, labels.get(PROJECT_LABEL, ""))
        self._labels = labels
        self.objects: dict[Key, dict[str, str]] = {}
        self._others: dict[str, str] = {}
        #: The labels of the objects as they were written, by their spelling in `labels`.
        self._spellings: dict[str, str] = {}
        self._implicit: list[Key] = []
        self._is_changed = False
        if is_disabled(labels):
            return
        for label, key, option in split_labels(labels):
            if key is None:
                self._others[label] = labels[label]
            else:
                self.objects.setdefault(key, {})[option] = labels[label]
                self._spellings[_format_label(key, option)] = label
        # Traefik gives each protocol without a service one that is named after the container.
        kinds = {kind for kind, _ in self.objects}
        protocols = {kind.partition(".")[0] for kind in kinds if kind != "tcp.middlewares"} or {"http"}
        for kind in sorted({f"{protocol}.services" for protocol in protocols} - kinds):
            self._implicit.append((kind, make_default_name(name, labels)))
            self.objects[self._implicit[-1]] = dict(_DEFAULT_SERVICE)

    @property
    def labels(self) -> Mapping[str, str]:
        if not self._is_changed:
            return self._labels
        labels = dict(self._others)
        for key, options in self.objects.items():
            if key in self._implicit and self.list_keys(key[0]) == [key]:
                continue
            for option, value in options.items():
                label = _format_label(key, option)
                labels[self._spellings.get(label, label)] = value
        return labels

    def list_keys(self, suffix: str) -> list[Key]:
        return [key for key in self.objects if key[0].endswith(suffix)]

    def read(self, key: Key) -> dict[str, str]:
        return normalize_options({option.lower(): value for option, value in self.objects[key].items()})

    def get(self, key: Key, option: str) -> str:
        values = [value for name, value in self.objects[key].items() if name.lower() == option]
        return values[-1] if values else ""

    def set(self, key: Key, option: str, value: str) -> None:
        kept = {name: old for name, old in self.objects[key].items() if name.lower() != option}
        self.objects[key] = {**kept, option: value}
        self._is_changed = True

    def copy(self, key: Key, name: str) -> None:
        self.objects[key[0], name] = dict(self.objects[key])
        self._is_changed = True

    def remove(self, key: Key) -> None:
        del self.objects[key]
        self._is_changed = True

    def find_service(self, router: Key) -> Key | None:
        """None if the router names no service, and Traefik cannot choose one."""
        kind = _change_kind(router, "services")
        if name := self.get(router, "service"):
            return kind, name.removesuffix(_PROVIDER)
        services = self.list_keys(kind)
        return services[0] if len(services) == 1 else None

    def list_middlewares(self, key: Key, option: str) -> list[Key]:
        names = filter(None, map(str.strip, self.get(key, option).split(",")))
        return [(_change_kind(key, "middlewares"), name.removesuffix(_PROVIDER)) for name in names]


def separate_sites(containers: Iterable[tuple[Hashable, str, Mapping[str, str]]]) -> list[Mapping[str, str]]:
    """Return the labels to serve for containers, each given as its host, its name and its labels."""
    members = [_Member(*container) for container in containers]
    _rename_routers(members)
    for _ in range(_MAX_CHAIN_DEPTH):  # a chain differs once its references do
        if not _copy_middlewares(members):
            break
    _copy_services(members)
    return [member.labels for member in members]


def _rename_routers(members: Sequence[_Member]) -> None:
    for key, owners in _find_rivals(members, ".routers"):
        suffixes = {owner: _digest(_describe_match(owner.read(key))) for owner in owners}
        if _installations_differ(suffixes):
            for owner, suffix in suffixes.items():
                owner.copy(key, f"{key[1]}-{suffix}")
                owner.remove(key)


def _describe_match(options: Mapping[str, str]) -> tuple[str, str]:
    """What decides which requests reach a router."""
    return options.get("rule", ""), ",".join(sorted(options.get("entrypoints", "").split(",")))


def _copy_middlewares(members: Sequence[_Member]) -> bool:
    """Resolve the references to middlewares that differ, and return whether there were any."""
    variants = {
        key: {owner: _digest(sorted(owner.read(key).items())) for owner in owners}
        for key, owners in _find_rivals(members, ".middlewares")
    }
    variants = {key: suffixes for key, suffixes in variants.items() if _installations_differ(suffixes)}
    if not variants:
        return False
    references = list(_list_references(members))
    # By the referring object and the middleware: the variant that each container means.
    meanings: dict[tuple[Key, Key], dict[_Member, str]] = defaultdict(dict)
    for member, key, option in references:
        for middleware in member.list_middlewares(key, option):
            if suffixes := variants.get(middleware):
                nearest = {suffixes[owner] for owner in _find_nearest(member, suffixes)}
                meanings[key, middleware][member] = nearest.pop() if len(nearest) == 1 else ""
    # A copy cannot help replicas that disagree: their router would clash instead of the middleware.
    resolved = {
        (member, key, middleware): suffix
        for (key, middleware), suffixes in meanings.items()
        if not (key[0].endswith(".routers") and len(set(suffixes.values())) > 1)
        for member, suffix in suffixes.items()
        if suffix
    }
    unresolved: set[Key] = set()
    for member, key, option in references:
        old = member.list_middlewares(key, option)
        unresolved.update(each for each in old if (member, key, each) not in resolved)
        if any((member, key, each) in resolved for each in old):
            names = ("-".join(filter(None, (each[1], resolved.get((member, key, each))))) for each in old)
            member.set(key, option, ",".join(names))
    for middleware, suffix in {(middleware, suffix) for (_, _, middleware), suffix in resolved.items()}:
        for owner in (owner for owner, own in variants[middleware].items() if own == suffix):
            owner.copy(middleware, f"{middleware[1]}-{suffix}")
            if middleware not in unresolved:
                owner.remove(middleware)
    return bool(resolved)


def _list_references(members: Iterable[_Member]) -> Iterator[tuple[_Member, Key, str]]:
    """Yield the options that name middlewares."""
    for member in members:
        for key in member.objects:
            yield from ((member, key, option) for option in _MIDDLEWARE_OPTIONS if member.get(key, option))


def _copy_services(members: Sequence[_Member]) -> None:
    routers: dict[Key, list[tuple[_Member, Key]]] = defaultdict(list)
    for member in members:
        for router in member.list_keys(".routers"):
            if service := member.find_service(router):
                routers[service].append((member, router))
    error_pages = {
        ("http.services", member.get(key, "errors.service").removesuffix(_PROVIDER))
        for member in members
        for key in member.list_keys("http.middlewares")
    }
    for service, owners in _index(members, ".services").items():
        if service in routers and len({owner.installation for owner in owners}) > 1:
            _copy_service(service, owners, routers[service], is_used=service in error_pages)


def _copy_service(
    service: Key, owners: Sequence[_Member], routers: Sequence[tuple[_Member, Key]], *, is_used: bool
) -> None:
    """Give a copy to each group of installations that has a route which the others lack."""
    everywhere = {owner.installation for owner in owners}
    unrouted = everywhere - {member.installation for member, _ in routers}
    first, key = routers[0]
    if not unrouted and all(
        each == key and member.objects[key] == first.objects[key] for member, each in routers
    ):
        return  # the usual replicas, which need no closer comparison
    routes = [(member, router, _describe_route(member, router)) for member, router in routers]
    backends: dict[str, set[_Installation]] = defaultdict(set)
    for member, _, route in routes:
        if service in member.objects:
            backends[route].add(member.installation)
        else:  # one container has the routers for others, which may run anywhere
            meant = unrouted | (everywhere & {member.installation})
            backends[route] |= meant or {owner.installation for owner in _find_nearest(member, owners)}
    copies: dict[frozenset[_Installation], str] = {}
    for route, group in sorted(backends.items()):
        if group != everywhere:
            copies.setdefault(frozenset(group), f"{service[1]}-{route}")
    if not copies:
        return
    for member, router, route in routes:
        member.set(router, "service", copies.get(frozenset(backends[route]), service[1]))
    is_used |= everywhere in backends.values()
    for owner in owners:
        names = [name for group, name in copies.items() if owner.installation in group]
        for name in names:
            owner.copy(service, name)
        if names and not is_used:
            owner.remove(service)


def _describe_route(member: _Member, router: Key) -> str:
    """A value that is equal for routers that admit the same requests."""
    options = member.read(router)
    match = _describe_match(options)
    # The default rule is not known here, but Traefik drops routers of one name whose rules differ.
    name = router[1] if router[0] == "http.routers" and not options.get("rule") else ""
    others = {
        key: value for key, value in options.items() if key not in ("entrypoints", "priority", "service")
    }
    return _digest((match, name, sorted(others.items())))


def _index(members: Iterable[_Member], suffix: str) -> dict[Key, list[_Member]]:
    owners: dict[Key, list[_Member]] = defaultdict(list)
    for member in members:
        for key in member.list_keys(suffix):
            owners[key].append(member)
    return owners


def _find_rivals(members: Iterable[_Member], suffix: str) -> Iterator[tuple[Key, list[_Member]]]:
    """Yield the objects whose labels differ. Most are equal, and comparing their meaning costs far more."""
    for key, owners in _index(members, suffix).items():
        if any(owner.objects[key] != owners[0].objects[key] for owner in owners):
            yield key, owners


def _installations_differ(variants: Mapping[_Member, str]) -> bool:
    by_installation: dict[_Installation, set[str]] = defaultdict(set)
    for member, variant in variants.items():
        by_installation[member.installation].add(variant)
    return len(set(map(frozenset, by_installation.values()))) > 1


def _find_nearest(member: _Member, candidates: Iterable[_Member]) -> list[_Member]:
    """The candidates in the member's installation, else those on its host, else all."""
    everyone = list(candidates)
    on_host = [other for other in everyone if other.installation.host == member.installation.host]
    return [other for other in on_host if other.installation == member.installation] or on_host or everyone


def _change_kind(key: Key, kind: str) -> str:
    return f"{key[0].partition('.')[0]}.{kind}"


def _format_label(key: Key, option: str) -> str:
    return f"traefik.{key[0]}.{key[1]}.{option}"


def _digest(value: object) -> str:
    return hashlib.sha256(ascii(value).encode()).hexdigest()[:8]
