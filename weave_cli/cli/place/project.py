"""The Compose project in the current directory, as it is without its placement."""

from __future__ import annotations

import hashlib
import json
import os
from collections.abc import Collection, Mapping
from typing import Final

from weave_cli.cli.place import former_format, sections
from weave_cli.cli.place.compose import HOSTS_KEY, Compose, Config, ProjectError, list_services
from weave_cli.cli.place.files import ProjectFile
from weave_cli.cli.place.former_format import FormerPlacement
from weave_cli.cli.place.git import Git
from weave_cli.cli.place.layout import Layout
from weave_cli.cli.place.resolvers import HostResolver

_NAME_KEYS: Final = ("container_name", "hostname", "external_links")


class Project:
    def __init__(self, compose: Compose, host: HostResolver, servers: Collection[str]) -> None:
        """Read the project. Raises ProjectError and HostError. servers: weaveDNS's addresses in networks."""
        self.compose = compose
        self.git = Git()
        self.layout = layout = Layout(compose, self.git)
        self.main = layout.sources[0]
        self.directory = os.path.realpath(layout.directory)
        self.files = [file.name for file in (*layout.sources, layout.override)]
        #: For whom the present placement was written.
        self.written_for = sections.Sections("")
        self.former: FormerPlacement | None = None
        #: The text of each file without any placement.
        self.own_texts: dict[ProjectFile, str] = {}
        self._committed_guard: dict[str, str] = {}
        self._remove_guard()
        for file in (*layout.sources[1:], *layout.unused, layout.override):
            if b"weave" in file.content or file is layout.override:
                self.own_texts[file] = self._remove_placement(file, host, servers)
        for file in (
            layout.before,
            layout.after,
            *([ProjectFile(self.former.name_file)] if self.former else []),
        ):
            self.own_texts[file] = ""
        self.own_texts[layout.env] = layout.own_env
        has_settings = sections.has_content(self.own_texts[layout.override])
        self.config = compose.read_declared(
            self.files if has_settings else self.files[:-1], self.list_texts()
        )
        #: The project without the user's settings in the override, as `docker compose -f` sees it.
        self.base = compose.read(self.files[:-1], self.list_texts()) if has_settings else self.config
        self.name: str = self.config["name"]
        self.services: Mapping[str, Config] = list_services(self.config)

    def list_texts(self) -> dict[str, str]:
        """Return the texts that Compose must read instead of those on the disk, by file."""
        changed = {file.name: text for file, text in self.own_texts.items() if text != file.raw_text}
        return {**changed, **self._committed_guard}

    def list_own_files(self) -> set[str]:
        """Return the paths that are no service's data."""
        return {str(file.path) for file in self.own_texts}

    def _remove_placement(self, file: ProjectFile, host: HostResolver, servers: Collection[str]) -> str:
        parts = sections.split(file.name, file.text)
        if parts.project:
            self.written_for = parts
        if (former := former_format.read_placement(file.name, parts.own)) is None:
            return file.raw_text if parts.own == file.text and file is not self.layout.override else parts.own
        self.former = former
        self.written_for = sections.Sections("", former.project)
        base = self.compose.read([self.main.name], self.list_texts())
        text = former_format.remove_entries(file.name, parts.own, base, host, servers)
        return text if text.strip() else ""

    def _remove_guard(self) -> None:
        """Give the file its text from Git again if that is possible. A committed guard must stay."""
        main = self.main
        if (text := former_format.remove_guard(main.name, main.raw_text)) == main.raw_text:
            return
        if self.git.is_unchanged(main.name):
            self._committed_guard[main.name] = text
            return
        tracked = self.git.read_tracked(main.name)
        if former_format.differs_only_in_networks(text, tracked):
            try:
                one, two = (self.compose.read([main.name], {main.name: each}) for each in (text, tracked))
                text = tracked if one == two else text
            except ProjectError:  # the user has corrected the file since
                pass
        self.own_texts[main] = text


def take_outline(config: Config) -> str:
    """Return a digest of what a placement depends on, without details that vary with Compose's version."""
    services = {
        name: [
            *(service.get(key) for key in (HOSTS_KEY, "networks", "network_mode", "links", "dns")),
            *([key, service[key]] for key in _NAME_KEYS if key in service),
            *(service.keys() & {"pre_start"}),
            sorted(service.get("depends_on", ())),
            sorted(mount.get("source", "") for mount in service.get("volumes", ())),
        ]
        for name, service in list_services(config).items()
    }
    networks = {key: network["name"] for key, network in config["networks"].items()}
    text = json.dumps([config.get(HOSTS_KEY), services, networks], sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()[:16]
