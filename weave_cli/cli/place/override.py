"""Writes a placement into the texts of a project's files, and checks what Compose makes of them. No I/O."""

from __future__ import annotations

import json
from collections.abc import Collection, Mapping, Sequence
from typing import Final, NamedTuple

from weave_cli.cli.place.compose import Config, is_on
from weave_cli.cli.place.networks import GUARD_PREFIX, PROJECT_VARIABLE, Network, derive_name, is_guarded
from weave_cli.cli.place.project import GUARD_SUFFIX, RECORD, SERVICE_KEYS, Project, ProjectError, ProjectFile
from weave_cli.cli.place.yaml_edits import Changes

#: A value that the placement replaces is kept under its key with this prefix. Compose ignores such keys.
_SAVED: Final = "x-weave-"
_NAME_FILE_TEXT: Final = (
    "# The override includes this file, so a renamed copy of the project cannot start.\nservices: {}\n"
)


class Placement(NamedTuple):
    project: Project
    here: Collection[str]
    networks: Sequence[Network]
    lists: Mapping[str, Mapping[str, list[str]]]
    """By service, the settings for its names."""
    has_guard: bool

    def render(self, *, is_trial: bool = False) -> dict[ProjectFile, str]:
        """Return the texts that change, each after those that it needs. A trial needs no further file."""
        project = self.project
        checks_name = not is_trial and self._survives_renaming()
        unguarded = list_unguarded(project, self.networks) if self.has_guard else []
        record = {
            "project": json.dumps(project.name),
            "services": json.dumps(sorted(project.services)),
            "guard": None if self.has_guard else "false",
        }
        services = {**project.leftovers, **{name: self._edit_service(name) for name in project.services}}
        networks = {network.key: self._edit_network(network) for network in self.networks}
        for key, config in project.base["networks"].items():
            if key not in networks and (key in unguarded or config["name"].endswith(GUARD_SUFFIX)):
                networks[key] = self._select(key, self._read_external_name(key))
        include = project.edit_include(checks_name=checks_name)
        edits: dict[ProjectFile, Changes] = {
            project.override: {"services": services, "networks": networks, **include, RECORD: record}
        }
        if unguarded:
            edits[project.file] = {"networks": {key: self._guard(key) for key in unguarded}}
        texts = {project.name_file: _NAME_FILE_TEXT} if checks_name else {}
        texts |= {file: file.document.edit(changes) for file, changes in edits.items()}
        return {file: text for file, text in texts.items() if text != file.text}

    def _survives_renaming(self) -> bool:
        """Whether a service needs no network that is named after the project."""
        named = {each.key for each in self.networks if each.name == derive_name(self.project.name, each.key)}
        return any(
            named.isdisjoint(service.get("networks", ()))
            for service in self.project.services.values()
            if not service.get("network_mode", "").startswith("service:")
        )

    def _edit_service(self, name: str) -> Changes:
        service = self.project.services[name]
        changes: dict[str, str | Changes | None] = {
            # Without the tag, Compose would append the list to the project's.
            key: "!override " * (key in service) + json.dumps(values)
            for key, values in self.lists[name].items()
            if values != service.get(key)
        }
        if is_on(service) != (name in self.here):
            changes["deploy"] = self._switch(name, "replicas", "deploy")
            if "scale" in service:  # Compose rejects two different numbers
                changes |= self._switch(name, "scale")
        return changes

    def _switch(self, name: str, key: str, *section: str) -> Changes:
        """Set a service's number of containers to 0, or back to what it was."""
        parents = ("services", name, *section)
        read = self.project.override.document.read
        if name in self.here:
            return {key: _format_number(read(*parents, _SAVED + key)), _SAVED + key: None}
        return {key: "0", _SAVED + key: _format_number(read(*parents, key))}

    def _edit_network(self, network: Network) -> Changes:
        if network.name != derive_name(self.project.name, network.key):
            return self._select(network.key, network.name)
        name = json.dumps(derive_name(PROJECT_VARIABLE, network.key))
        return _make_external(self.project.override, network.key, name, saves=network.is_new)

    def _select(self, key: str, name: str) -> Changes:
        has_name = self.project.override.document.read("networks", key, "name")
        return {} if has_name else {"external": "true", "name": json.dumps(name)}

    def _read_external_name(self, key: str) -> str:
        """Return the name as the project's file has it, which may be with variables."""
        written = self.project.file.document.read("networks", key, "name")
        return str(written or self.project.base["networks"][key]["name"]).removesuffix(GUARD_SUFFIX)

    def _guard(self, key: str) -> Changes:
        if all(key != network.key for network in self.networks):
            return {"external": "true", "name": json.dumps(self._read_external_name(key) + GUARD_SUFFIX)}
        name = f"{GUARD_PREFIX}{self.project.override.name}"
        return _make_external(self.project.file, key, name, saves=True)

    def verify(self, result: Config) -> None:
        """Raise ProjectError unless this is the placed project, and nothing else has changed."""
        before, after = self._strip(self.project.config), self._strip(result)
        wrong = [key for key in {*before, *after} if before.get(key) != after.get(key)]
        for name, service in self.project.services.items():
            placed = result["services"].get(name, {})
            wanted = {**service, **self.lists[name]}
            if is_on(placed) != (name in self.here):
                wrong.append(f"the replicas of {name}")
            wrong += [
                f"{key} of {name}" for key in SERVICE_KEYS - {"scale"} if placed.get(key) != wanted.get(key)
            ]
        for network in self.networks:
            placed = result["networks"].get(network.key, {})
            if not placed.get("external") or placed["name"] != network.name:
                wrong.append(f"network {network.key}")
        if wrong:
            raise ProjectError(
                f"no file was changed: Compose would get wrong settings for {min(wrong)}",
                hint="The cause may be a YAML anchor or 'extends' that shares them, 0 replicas in"
                " the project's own file, or a Compose version before 2.24.4.",
            )

    def _strip(self, config: Config) -> Config:
        """Return the parts of a project without the settings that a placement changes."""
        parts = _omit(config, {"services", "networks"})
        for name, service in config["services"].items():
            deploy = {
                key: value for key, value in _omit(service.get("deploy", {}), {"replicas"}).items() if value
            }
            parts[f"service {name}"] = {**_omit(service, SERVICE_KEYS), "deploy": deploy}
        own = {network.key for network in self.networks}
        for key, network in config["networks"].items():
            parts[f"network {key}"] = _omit(network, {"name", "external"} if key in own else ())
        return parts


def list_unguarded(project: Project, networks: Sequence[Network]) -> list[str]:
    """Return the keys that lack the guard. A service without an own network needs it on an external one."""
    base = project.base["networks"]
    own = [network.key for network in networks if network.key in base]
    joined = [service["networks"] for service in project.base["services"].values() if service.get("networks")]
    others = sorted({min(keys) for keys in joined if keys.keys().isdisjoint(own)})
    return [
        key
        for key in (*own, *others)
        if not (is_guarded(base[key]) or base[key]["name"].endswith(GUARD_SUFFIX))
    ]


def _make_external(file: ProjectFile, key: str, name: str, *, saves: bool) -> Changes:
    former = file.document.read("networks", key, "name") if saves else None
    return {"external": "true", "name": name, **({f"{_SAVED}name": json.dumps(former)} if former else {})}


def _format_number(text: str | None) -> str | None:
    """The text may also be a variable."""
    return text if text is None or text.isdecimal() else json.dumps(text)


def _omit(config: Config, keys: Collection[str]) -> Config:
    return {key: value for key, value in config.items() if key not in keys and not key.startswith(_SAVED)}
