"""Compares the Traefik labels of containers (docs/guides/discovery.md#traefik-merges-all-hosts). No I/O."""

from __future__ import annotations

import re
from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Set
from typing import Final

from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.base.durations import looks_like_duration, parse_duration
from weave_cli.base.escaping import escape_line
from weave_cli.base.go_booleans import FALSE_VALUES, TRUE_VALUES
from weave_cli.router_api.discovery import SERVICE_LABEL, LabelConflict

_OPTION: Final = re.compile(
    r"traefik\.((?:http|tcp|udp)\.(?:routers|middlewares|services))\.([^.]+)\.(.+)", re.I
)
#: The options that Traefik gives a service if its labels do not.
_SERVICE_DEFAULTS: Final = {
    "loadbalancer.passhostheader": "true",
    "loadbalancer.strategy": "wrr",
    "loadbalancer.responseforwarding.flushinterval": "100ms",
    "loadbalancer.healthcheck.followredirects": "true",
    "loadbalancer.healthcheck.interval": "30s",
    "loadbalancer.healthcheck.mode": "http",
    "loadbalancer.healthcheck.timeout": "5s",
}
_COOKIE_DEFAULTS: Final = {
    "loadbalancer.sticky.cookie.httponly": "false",
    "loadbalancer.sticky.cookie.path": "/",
    "loadbalancer.sticky.cookie.secure": "false",
}
_BOOLEANS: Final = dict.fromkeys(TRUE_VALUES, "true") | dict.fromkeys(FALSE_VALUES, "false")
#: The options whose values are neither booleans nor lists.
_FREE_TEXT: Final = re.compile(r"^rule$|regex$|^plugin\.|headers\.custom")
_MAX_REPORTED: Final = 20
_MAX_NAME_LENGTH: Final = 80

#: An object's kind and name, such as ("http.routers", "api").
Key = tuple[str, str]
#: The options of each object.
_Objects = dict[Key, dict[str, str]]
#: A router's kind, and the options that decide which requests it admits.
_Route = tuple[str, frozenset[tuple[str, str]]]


def split_labels(labels: Mapping[str, str]) -> Iterator[tuple[str, Key | None, str]]:
    """Yield each label with its object, if any, and its option.

    Within one container, Traefik ignores the case of names, and keeps the spelling that sorts first.
    """
    keys: dict[Key, Key] = {}
    for label in sorted(labels):
        if match := _OPTION.fullmatch(label):
            kind = match[1].lower()
            yield label, keys.setdefault((kind, match[2].lower()), (kind, match[2])), match[3]
        else:
            yield label, None, ""


def _read_objects(labels: Mapping[str, str]) -> _Objects:
    objects: _Objects = defaultdict(dict)
    for label, key, option in split_labels(labels):
        if key:
            objects[key][option.lower()] = labels[label]
    return objects


def list_services(name: str, labels: Mapping[str, str], protocol: str = "") -> set[str]:
    """The services that a container belongs to: those in its labels, else Compose's, else its name."""
    if named := {service for kind, service in _read_objects(labels) if kind.endswith(f"{protocol}.services")}:
        return named
    return {make_default_name(name, labels)}


def make_default_name(name: str, labels: Mapping[str, str]) -> str:
    """The name of a container's service if its labels define none."""
    if PROJECT_LABEL in labels and SERVICE_LABEL in labels:
        name = f"{labels[SERVICE_LABEL]}-{labels[PROJECT_LABEL]}"
    return "-".join(re.findall(r"[^\W_]+", name))  # Traefik replaces all punctuation


def is_disabled(labels: Mapping[str, str]) -> bool:
    return _BOOLEANS.get(labels.get("traefik.enable", "").lower()) == "false"


class Definitions:
    """The Traefik routers and middlewares of some containers, each given as its name and its labels."""

    def __init__(self, containers: Iterable[tuple[str, Mapping[str, str]]]) -> None:
        self._objects: _Objects = {}
        for name, labels in containers:
            self._objects |= _read_definitions(name, labels)
        # Middlewares are used by name, while routers with other names can stand in for each other.
        self._routes = _list_routes(self._objects)

    def include(self, name: str, labels: Mapping[str, str]) -> bool:
        """Whether no route or middleware would be missing without this other container."""
        return all(
            (kind, key) in self._objects or _describe_route(kind, options) in self._routes
            for (kind, key), options in _read_definitions(name, labels).items()
        )

    def take_over(self, name: str, labels: Mapping[str, str]) -> bool:
        """Whether this other container has routes, and each has an equal one or a standby here."""
        routes = _list_routes(_read_definitions(name, labels))
        return bool(routes) and routes <= self._routes

    def contradict(self, name: str, labels: Mapping[str, str]) -> bool:
        """Whether this other container defines one of them differently, so that Traefik would drop it."""
        definitions = _read_definitions(name, labels)
        return any(self._objects.get(key, options) != options for key, options in definitions.items())


def has_traefik_labels(labels: Mapping[str, str]) -> bool:
    return any(label.lower().startswith("traefik.") for label in labels)


def _list_routes(objects: _Objects) -> set[_Route]:
    return {
        _describe_route(kind, options) for (kind, _), options in objects.items() if kind.endswith(".routers")
    }


def _describe_route(kind: str, options: Mapping[str, str]) -> _Route:
    return kind, frozenset(item for item in options.items() if item[0] not in ("priority", "service"))


def _read_definitions(name: str, labels: Mapping[str, str]) -> _Objects:
    """A container's middlewares and routers. As in Traefik, routers default to the container's service."""
    if is_disabled(labels):
        return {}
    objects = _read_objects(labels)
    defaults = {
        kind: {"service": min(list_services(name, labels, kind.removesuffix(".routers")))}
        for kind in {kind for kind, _ in objects if kind.endswith(".routers")}
    }
    return {
        (kind, key): defaults.get(kind, {}) | normalize_options(options)
        for (kind, key), options in objects.items()
        if not kind.endswith(".services")
    }


def _read_services(labels: Mapping[str, str]) -> _Objects:
    """A container's services, with the options that must be equal in all replicas."""
    if is_disabled(labels):
        return {}
    return {
        (kind, key): _normalize_service(options)
        for (kind, key), options in _read_objects(labels).items()
        if kind.endswith(".services")
    }


def _normalize_service(options: Mapping[str, str]) -> dict[str, str]:
    """Add the defaults, and omit the server: each replica has its own port, scheme and weight."""
    defaults = dict(_SERVICE_DEFAULTS)
    if any(name.startswith("loadbalancer.sticky.cookie") for name in options):
        defaults |= _COOKIE_DEFAULTS
    shared = {name: value for name, value in options.items() if not name.startswith("loadbalancer.server.")}
    return normalize_options(defaults | shared)


def normalize_options(options: Mapping[str, str]) -> dict[str, str]:
    """Spell equal options alike. An option such as `tls.certresolver` implies `tls=true`."""
    sections = {name[: dot.start()] for name in options for dot in re.finditer(r"\.", name)}
    return {name: _normalize_value(name, value) for name, value in options.items() if name not in sections}


def _normalize_value(name: str, value: str) -> str:
    if _FREE_TEXT.search(name):
        return value
    if name.endswith(("interval", "timeout")) and looks_like_duration(value):
        return f"{parse_duration(value):.6f}s"
    return _BOOLEANS.get(value.lower()) or ",".join(item.strip() for item in value.split(","))


def find_conflicts(containers: Iterable[tuple[str, str, Mapping[str, str]]]) -> list[LabelConflict]:
    """Compare containers, each given as its name in messages, its name for Traefik, and its labels."""
    definitions: dict[Key, tuple[str, dict[str, str]]] = {}
    sites: dict[str, tuple[str, dict[str, str]]] = {}
    differing: dict[tuple[str, str], set[Key]] = defaultdict(set)
    merged = set()
    for title, name, labels in containers:
        rules = {}
        for (kind, key), options in (_read_definitions(name, labels) | _read_services(labels)).items():
            other, expected = definitions.setdefault((kind, key), (title, options))
            if options != expected:
                differing[other, title].add((kind, key))
            if "rule" in options and "@" not in options.get("service", ""):
                rules[key] = options["rule"]
        for service in list_services(name, labels) if rules else ():
            other, expected = sites.setdefault(service, (title, rules))
            if rules.keys().isdisjoint(expected) and set(rules.values()).isdisjoint(expected.values()):
                merged.add((other, title))
    conflicts = [_describe_difference(pair, keys) for pair, keys in sorted(differing.items())]
    conflicts += [
        {"kind": "service", "containers": sorted(pair), "definitions": []} for pair in sorted(merged)
    ]
    return conflicts[:_MAX_REPORTED]


def _describe_difference(containers: Iterable[str], keys: Set[Key]) -> LabelConflict:
    return {
        "kind": "definition",
        "containers": sorted(containers),
        "definitions": [
            {
                "kind": kind.partition(".")[2].removesuffix("s"),
                "name": escape_line(name[:_MAX_NAME_LENGTH]),
            }
            for kind, name in sorted(keys)[:_MAX_REPORTED]
        ],
    }
