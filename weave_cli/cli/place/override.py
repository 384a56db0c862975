"""Renders a placement as Compose's settings, and checks what Compose makes of them. No I/O.

Each service moves to new network keys. The project's own keys then name a network that does not exist, so
`up` fails if an update adds a service. A service with data that runs elsewhere is on the host's marker
(engine/placement_guards.py) instead: it cannot start there, and on any other host, `up` fails.
"""

from __future__ import annotations

import json
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, Final, NamedTuple

from weave_cli.base.constants import PLACEMENT_LABEL
from weave_cli.cli.place.compose import Config, ProjectError, count_replicas, list_partners, list_services
from weave_cli.cli.place.networks import Network, derive_name
from weave_cli.cli.place.resolvers import list_names, qualify_name
from weave_cli.cli.place.sections import OWN_KEY
from weave_cli.cli.place.yaml_edits import Changes, Document
from weave_cli.router_api.placements import Placement, make_owner_label

#: Compose's errors show this name of a network or an image.
_MISSING: Final = "run-weave-place-again"
_PREFIX: Final = "placed-"
_MARKER_KEY: Final = "runs-elsewhere"
#: A service without containers that needs the marker if no other does.
_STAND_IN: Final = "weave-place"
#: With this in a name, a renamed or copied project finds no network, and so cannot join the original.
_PROJECT_VARIABLE: Final = "${COMPOSE_PROJECT_NAME}"
_RESOURCES: Final = ("jobs", "networks", "volumes", "secrets", "configs", "models")
_SHARING_KEYS: Final = ("network_mode", "ipc", "pid", "volumes_from")
#: By key of a service: its new value, or None to remove it. These replace the project's values.
_Settings = dict[str, Any]
_MERGED: Final = ("labels", "deploy", "build", "triggers", "scale")


class Override(NamedTuple):
    config: Config
    base: Config
    """The project without the user's settings in the override."""
    placement: Placement
    peer: str
    marker: str
    """The name of the host's marker, without the project's."""
    is_in_swarm: bool
    networks: Sequence[Network]
    local: Collection[str]
    """The keys of the networks that stay as they are."""
    lists: Mapping[str, Mapping[str, list[str]]]
    """By service, the settings for its names."""
    with_data: Collection[str]

    def render(self) -> str:
        jobs = self.config["jobs"]
        entries = {name: self._plan(name) for name in list_services(self.config)}
        if not any(self._uses_marker(name) and not each.get("profiles") for name, each in self._list_own()):
            entries[_STAND_IN] = self._plan_stand_in()
        sections: Changes = {
            "services": {name: _format_entry(each) for name, each in entries.items() if name not in jobs},
            "jobs": {
                name: _format_entry(entries[name]) if self._is_here(name) else "!reset null" for name in jobs
            },
            "networks": dict(self._list_networks()),
            "volumes": {_MARKER_KEY: _external(self._marker_name)} if self.is_in_swarm else {},
        }
        return Document("").edit(sections)

    def render_fallbacks(self) -> tuple[str, str]:
        """Return the two files between which the override includes the project's own, to read its images.

        If an update drops a service, its entry in the override has no image, so Compose rejects all commands.
        But an image in the override would win over the project's. So the first file gives each service an
        image, the project's files replace that, and the second file removes everything else again.
        """
        with_image = {name: service for name, service in self._list_own() if "image" in service}
        before = {name: {"image": f"{_MISSING}.invalid/dropped"} for name in with_image}
        after: dict[str, Any] = dict.fromkeys(
            {**self.base["services"], **self.config["services"]}, "!reset null"
        )
        for name, service in with_image.items():
            keys = {*service, *self.base["services"].get(name, ()), "env_file", "label_file"} - {"image"}
            after[name] = dict.fromkeys(
                sorted(key for key in keys if not key.startswith("x-")), "!reset null"
            )
        comment = "# 'weave place' wrote this file, which the override includes.\n"
        return (
            comment + Document("").edit({"services": before or "{}"}),
            comment + Document("").edit({"services": after, **dict.fromkeys(_RESOURCES, "!reset null")}),
        )

    def render_head(self, files: Sequence[str]) -> str:
        """Compose 2 reads a project's name only from the first document of a file."""
        name = self.config["name"]
        lines = [f"name: {_dump(name)}\n"] if name != self.base["name"] else []
        return "".join((*lines, f"include: [{{path: {_dump(list(files))}}}]\n"))

    @property
    def _marker_name(self) -> str:
        return _PROJECT_VARIABLE + self.marker

    def _list_own(self) -> Iterator[tuple[str, Config]]:
        yield from self.config["services"].items()

    def _is_here(self, name: str) -> bool:
        return name in self.placement.here

    def _uses_marker(self, name: str) -> bool:
        """Compose 2 fails on a service whose partner has no container, even if it has none itself."""
        services = list_services(self.config)
        partners = (other for other in list_partners(services[name]) if other in services)
        return not self._is_here(name) and (name in self.with_data or not all(map(self._is_here, partners)))

    def _plan(self, name: str) -> _Settings:
        service, is_job = list_services(self.config)[name], name in self.config["jobs"]
        settings = {} if is_job else self._plan_replicas(name, service)
        if self._uses_marker(name):
            settings |= self._plan_marker(service)
        else:
            if joined := service.get("networks"):
                settings["networks"] = {
                    self._rename(key): self._add_aliases(name, service, key) for key in joined
                }
            settings |= {
                key: values for key, values in self.lists[name].items() if values != service.get(key)
            }
            settings["labels"] = self._plan_labels(name)
        # These change nothing, but keep the entry valid if an update drops the service.
        if is_job:
            settings["triggers"] = {"schedule": []}
        elif "image" not in service and "build" in service:
            settings["build"] = {}
        return settings | self._plan_dependencies(name, service)

    def _add_aliases(self, name: str, service: Config, key: str) -> Config | None:
        """Return a service's settings for one network, with the targets of the project's links."""
        values: Config | None = service["networks"][key]
        qualified = (qualify_name(each, self.placement.project) for each in list_names(name, service, key))
        if self._is_here(name) and (added := list(filter(self._is_linked, qualified))):
            values = values or {}
            return {**values, "aliases": list(dict.fromkeys([*values.get("aliases", ()), *added]))}
        return values

    def _is_linked(self, target: str) -> bool:
        links = (link for lists in self.lists.values() for link in lists.get("external_links", ()))
        return any(link.startswith(f"{target}:") for link in links)

    def _plan_replicas(self, name: str, service: Config) -> _Settings:
        """An override that was written by hand has 0 for the services of other hosts."""
        original = count_replicas(self.base["services"].get(name, {}))
        count = (count_replicas(service) or original) if self._is_here(name) else 0
        if count == count_replicas(service) and self._is_here(name):
            return {}
        return {"deploy": {"replicas": count}} | ({"scale": count} if "scale" in service else {})

    def _plan_marker(self, service: Config) -> _Settings:
        """It keeps its volumes for `down --volumes`, unless this host may be unable to provide one."""
        settings: _Settings = {"networks": {_MARKER_KEY: None}}
        settings |= dict.fromkeys(key for key in _SHARING_KEYS if key in service)
        volumes = (
            self.config["volumes"].get(mount.get("source"), {}) for mount in service.get("volumes", ())
        )
        if self.is_in_swarm:
            settings["volumes"] = [{"type": "volume", "source": _MARKER_KEY, "target": f"/{_MARKER_KEY}"}]
        elif any(volume.get("external") or volume.get("driver", "local") != "local" for volume in volumes):
            settings["volumes"] = None
        return settings

    def _plan_labels(self, name: str) -> dict[str, str]:
        labels = {PLACEMENT_LABEL: make_owner_label(self.placement.project, self.peer)}
        if (placed := self.placement.here.get(name)) and placed.restored:
            # A new label makes `up` replace the container that was cut off.
            labels[f"{PLACEMENT_LABEL}.restored"] = placed.restored
        return labels

    def _plan_dependencies(self, name: str, service: Config) -> _Settings:
        """`docker compose -p NAME start` fails on a dependency that has no container on this host."""
        dependencies, links = service.get("depends_on", {}), service.get("links", [])
        candidates = list_services(self.config) if self._is_here(name) else self.config["jobs"]
        away = {
            other
            for other in dependencies.keys() & candidates.keys()
            if not (self._is_here(other) or "provider" in candidates[other])
        }
        kept: _Settings = {
            "depends_on": {other: values for other, values in dependencies.items() if other not in away},
            "links": [link for link in links if link.partition(":")[0] not in away],
        }
        return {key: value or None for key, value in kept.items() if len(value) < len(service.get(key, ()))}

    def _plan_stand_in(self) -> _Settings:
        """It has the image of another service, because `up --pull always` pulls even this one."""
        candidates = (
            service for _, service in self._list_own() if "image" in service and "build" not in service
        )
        source: _Settings = {
            "build": {"dockerfile_inline": "FROM scratch\nLABEL works.weave.placement=stand-in"}
        }
        if model := min(candidates, key=lambda service: "profiles" in service, default=None):
            source = {key: model[key] for key in ("image", "platform") if key in model} | {
                "pull_policy": "never"
            }
        return {**source, "deploy": {"replicas": 0}, **self._plan_marker({})}

    def _rename(self, key: str) -> str:
        return key if key in self.local else _PREFIX + key

    def _list_networks(self) -> Iterator[tuple[str, str]]:
        own = {network.key: network.name for network in self.networks}
        for key in sorted({"default", *self.config["networks"]}.difference(self.local)):
            yield key, f"!override {_external(_MISSING)}"
        for key, network in self.config["networks"].items():
            if own.get(key) == derive_name(self.placement.project, key):
                yield self._rename(key), _external(derive_name(_PROJECT_VARIABLE, key))
            elif key not in self.local:
                yield self._rename(key), _external(own.get(key, network["name"]))
        yield _MARKER_KEY, _external(self._marker_name)

    def verify(self, result: Config) -> None:
        """Raise ProjectError unless this is the placed project, and nothing else has changed."""
        for name, service in result["services"].items():
            for key in (key for hook in service.get("pre_start", ()) for key in hook.get("networks", ())):
                if name in self.placement.here and key in self.config["networks"] and key not in self.local:
                    raise ProjectError(
                        f"a pre_start hook of service {name} names network {key} itself",
                        hint="Remove the hook's 'networks', which an override cannot change.",
                    )
        if wrong := next(self._list_differences(result), None):
            raise ProjectError(
                f"no file was changed, because Compose would get wrong settings for {wrong}",
                hint="'weave place' needs Compose 2.24.4 or later. If you have that, simplify that setting.",
            )

    def _list_differences(self, result: Config) -> Iterator[str]:
        ignored = {"services", "jobs", "networks", OWN_KEY}
        for key in sorted((self.config.keys() | result.keys()) - ignored):
            before, after = self.config.get(key), result.get(key)
            if key in _RESOURCES:  # Compose leaves out those that no service needs any longer
                before = {name: (before or {}).get(name) for name in after or () if name != _MARKER_KEY}
                after = {name: (after or {})[name] for name in before}
            if before != after and not key.startswith("x-"):
                yield key
        placed = list_services(result)
        for name, service in list_services(self.config).items():
            if name in self.config["services"] or self._is_here(name):
                # Compose derives dependencies from the sharing keys, which the marker replaces.
                derived = {"depends_on"} if self._uses_marker(name) else set()
                keys = _compare(service, self._plan(name), placed.get(name, {}))
                yield from (f"{key} of service {name}" for key in keys if key not in derived)


def _compare(service: Config, settings: _Settings, placed: Config) -> Iterator[str]:
    """Yield the keys that are not as planned. Compose may copy our settings, as into a service's hooks."""
    for key in sorted(service.keys() | placed.keys() | settings.keys()):
        before, after = service.get(key), placed.get(key)
        if key in ("deploy", "labels") and key in settings:
            is_right = _drop_empty(after) == _drop_empty({**(before or {}), **settings[key]})
        elif key in settings and key not in ("build", "triggers"):
            is_right = _drop_empty(after) == _drop_empty(settings[key])
        else:
            # A service may have the env file in which COMPOSE_FILE has changed.
            is_right = _omit(before, {*settings, "COMPOSE_FILE"}) == _omit(after, {*settings, "COMPOSE_FILE"})
        if not (is_right or key.startswith("x-")):
            yield key


def _omit(value: Any, keys: Collection[str]) -> Any:
    if isinstance(value, dict):
        return {key: _omit(item, keys) for key, item in value.items() if key not in keys} or None
    return [_omit(item, keys) for item in value] if isinstance(value, list) else value


def _drop_empty(value: Any) -> Any:
    if isinstance(value, dict):
        return {key: item for key, item in value.items() if item != {}} or None
    return value


def _format_entry(settings: _Settings) -> dict[str, str]:
    def format_value(key: str, value: object) -> str:
        if value is None:
            return "!reset null"
        is_replaced = isinstance(value, dict | list) and key not in _MERGED
        return "!override " * is_replaced + _dump(value)

    return {key: format_value(key, value) for key, value in settings.items()}


def _external(name: str) -> str:
    return f"{{external: true, name: {_dump(name)}}}"


def _dump(value: object) -> str:
    return json.dumps(value, ensure_ascii=False)
