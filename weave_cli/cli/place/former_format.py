"""Takes out what 0.11.0 wrote: entries among the user's own, and a guard in the project's file. No I/O."""

from __future__ import annotations

import json
import re
from collections.abc import Callable, Collection, Iterator
from typing import Final, NamedTuple

from weave_cli.cli.place.compose import Config, ProjectError
from weave_cli.cli.place.resolvers import HostResolver
from weave_cli.cli.place.yaml_edits import Changes, Document

_RECORD: Final = "x-weave-place"
#: A value that the placement replaced was kept under its key with this prefix.
_SAVED: Final = "x-weave-"
_NAME_FILE: Final = "placed-as-{}.yaml"
_GUARD_SUFFIX: Final = ".needs-override"
_GUARD: Final = re.compile(r"needs-\S*\.override\.ya?ml")
_LISTS: Final = ("dns", "dns_search", "dns_opt", "external_links")


class FormerPlacement(NamedTuple):
    project: str
    services: dict[str, bool]
    """Whether each one was turned on."""

    @property
    def name_file(self) -> str:
        return _NAME_FILE.format(self.project)


def read_placement(name: str, text: str) -> FormerPlacement | None:
    if not re.search(rf"\b{_RECORD}:", text):
        return None
    read = _parse(name, text).read
    services = read(_RECORD, "services") or ()
    is_on = {service: read("services", service, "deploy", "replicas") != "0" for service in services}
    return FormerPlacement(str(read(_RECORD, "project")), is_on)


def remove_guard(name: str, text: str) -> str:
    if not (_GUARD.search(text) or _GUARD_SUFFIX in text):
        return text
    document = _parse(name, text)
    changes: dict[str, str | Changes | None] = {}
    for key, network in (document.read("networks") or {}).items():
        written = network.get("name", "") if isinstance(network, dict) else ""
        if written.endswith(_GUARD_SUFFIX):
            changes[key] = {"name": json.dumps(written.removesuffix(_GUARD_SUFFIX))}
        elif _GUARD.fullmatch(written):
            changes[key] = _make_local(network, is_defined_elsewhere=key == "default")
    return document.edit({"networks": changes})


def differs_only_in_networks(first: str, second: str) -> bool:
    """Whether two texts of a project's file have the same words and comments outside of `networks`."""
    try:
        words = [Document(text).edit({"networks": None}).split() for text in (first, second)]
    except ValueError:
        return False
    return words[0] == words[1]


def remove_entries(name: str, text: str, base: Config, host: HostResolver, servers: Collection[str]) -> str:
    """base: the project without its override. servers: weaveDNS's addresses inside networks."""
    document = _parse(name, text)
    services: dict[str, Changes | None] = {}
    for service in document.read(_RECORD, "services") or ():
        entry = document.read("services", service) or {}
        if service not in base["services"] and entry.keys() <= {*_LISTS, "scale", "deploy"}:
            services[service] = None  # an update has dropped it
        elif entry:
            changes = dict(_restore_lists(entry, base["services"].get(service, {}), host, servers))
            deploy = _restore_count(entry.get("deploy") or {}, "replicas")
            services[service] = {**changes, **_restore_count(entry, "scale"), "deploy": deploy}
    networks: dict[str, str | Changes | None] = {}
    for key, network in (document.read("networks") or {}).items():
        original = base["networks"].get(key)
        if isinstance(network, dict) and network.get("name", "").startswith("${COMPOSE_PROJECT_NAME:?}"):
            networks[key] = _make_local(
                network, is_defined_elsewhere=original is not None or key == "default"
            )
        elif (
            original
            and network == {"external": "true", "name": original["name"]}
            and original.get("external")
        ):
            networks[key] = None
    includes = document.read("include") or []
    kept = [entry for entry in includes if entry != _NAME_FILE.format("${COMPOSE_PROJECT_NAME}")]
    include = {} if kept == includes else {"include": json.dumps(kept) if kept else None}
    return document.edit({"services": services, "networks": networks, **include, _RECORD: None})


def _make_local(network: Config, *, is_defined_elsewhere: bool) -> str | Changes:
    if network.keys() == {"external", "name"} and not is_defined_elsewhere:
        return "{}"
    saved = network.get(f"{_SAVED}name")
    return {"external": None, "name": saved and json.dumps(saved), f"{_SAVED}name": None}


def _restore_count(entry: Config, key: str) -> Changes:
    if entry.get(key) != "0":
        return {}
    saved = entry.get(_SAVED + key)
    return {key: saved and (saved if saved.isdecimal() else json.dumps(saved)), _SAVED + key: None}


def _restore_lists(
    entry: Config, base: Config, host: HostResolver, servers: Collection[str]
) -> Iterator[tuple[str, None]]:
    """A list stays if it has a value of the user's that no other file has."""
    rules: dict[str, tuple[Callable[[str], bool], Collection[str]]] = {
        "dns": (lambda value: value == host.address or value in servers, host.fallbacks),
        "dns_search": (lambda value: value.endswith(f".{host.domain}"), host.search),
        "dns_opt": (lambda value: value == "ndots:1" and host.is_limited, host.options),
        "external_links": (lambda value: value in base.get("links", ()), ()),
    }
    for key, (is_ours, defaults) in rules.items():
        values = entry.get(key)
        if isinstance(values, list) and any(map(is_ours, values)):
            if all(is_ours(value) or value in (*defaults, *base.get(key, ())) for value in values):
                yield key, None


def _parse(name: str, text: str) -> Document:
    try:
        return Document(text)
    except ValueError as error:
        raise ProjectError(f"cannot take the placement of 0.11.0 out of {name}: {error}") from None
