"""Reads a project through `docker compose config`, because only Compose knows what its files mean."""

from __future__ import annotations

import json
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final, NamedTuple

from weave_cli.base.atomic_files import replace_file
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, UsageError
from weave_cli.base.escaping import escape_line
from weave_cli.cli.place.yaml_edits import Document
from weave_cli.host.system.binaries import ProgramTimeoutError, run_program

#: A project in Compose's normalized form, or a part of it. A `$` in a value is doubled, as in a file.
Config = dict[str, Any]

HOSTS_KEY: Final = "x-weave-hosts"
_TIMEOUT_S: Final = 15
_MAX_OUTPUT: Final = 4 << 20
_TOO_LARGE_HINT: Final = "Look for YAML aliases that are nested in each other."
#: Services of different profiles may conflict, as when they have the same container name.
_EVERYTHING: Final = ("--profile=*", "config", "--no-consistency")
_FILE_LIST_PROBE: Final = """\
services: {}
x-files: ${COMPOSE_FILE:-}
x-separator: ${COMPOSE_PATH_SEPARATOR:-}
"""


class ProjectError(UsageError):
    """The project cannot be placed as it is."""

    code = Code.COMPOSE_PROJECT


class Compose(NamedTuple):
    """The command with its global options. Its methods raise HostError and ProjectError."""

    project: str | None = None
    env_files: Sequence[str] = ()
    directory: str | None = None

    def run(self, *arguments: str) -> str:
        options = [f"--env-file={file}" for file in self.env_files]
        options += [f"--project-name={self.project}"] if self.project else []
        command = ["docker", "compose", *options, *arguments]
        try:
            result = run_program(command, timeout_s=_TIMEOUT_S, directory=self.directory)
        except ProgramTimeoutError:
            message = f"Compose needs more than {_TIMEOUT_S} s to read the project"
            raise ProjectError(message, hint=_TOO_LARGE_HINT) from None
        if len(result.stdout) > _MAX_OUTPUT:
            raise ProjectError(
                f"the project expands to more than {_MAX_OUTPUT >> 20} MiB", hint=_TOO_LARGE_HINT
            )
        if result.returncode == 0:
            return result.stdout
        if run_program(["docker", "compose", "version"]).returncode != 0:
            raise HostError(
                "'docker compose' is not installed, and docker-compose 1.29 is not supported",
                hint="Install the package docker-compose-plugin, or docker-compose-v2 on Ubuntu.",
                code=Code.PROGRAM_MISSING,
            )
        lines = (escape_line(line) for line in result.stderr.splitlines() if "level=warning" not in line)
        raise ProjectError("Compose cannot read the project: " + "\n".join(lines))

    def read(self, files: Sequence[str] = (), texts: Mapping[str, str] = {}) -> Config:
        """Return the project of these files, or of those that Compose finds. texts: replace their content."""
        with _selecting(files, texts) as selection:
            return self._read_json(selection)

    def read_declared(self, files: Sequence[str], texts: Mapping[str, str]) -> Config:
        """Like `read`, but keep the hosts of each service, which only Compose's YAML has."""
        with _selecting(files, texts) as selection, ThreadPoolExecutor(1) as pool:
            reading = pool.submit(self.run, *selection, *_EVERYTHING)
            config, text = self._read_json(selection), reading.result()
        if f" {HOSTS_KEY}:" in text:  # parsing takes a second for a large project
            document = Document(text)
            for section in ("services", "jobs"):
                for name, service in config[section].items():
                    if (hosts := document.read(section, name, HOSTS_KEY)) is not None:
                        service[HOSTS_KEY] = hosts
        return config

    def read_file_list(self, env_text: str) -> tuple[list[str], str]:
        """Return the files in COMPOSE_FILE, and their separator. env_text: that of the last env file."""
        with write_temporary({"env": env_text, "probe.yaml": _FILE_LIST_PROBE}) as paths:
            probe = self._replace(project="probe", env_files=(*self.env_files[:-1], paths["env"]))
            config = probe.read([paths["probe.yaml"]])
        separator = config["x-separator"] or ":"
        return list(filter(None, config["x-files"].replace("$$", "$").split(separator))), separator

    def _read_json(self, selection: Sequence[str]) -> Config:
        arguments = (*selection, *_EVERYTHING, "--format=json")
        config: Config = {"services": {}, "jobs": {}, "networks": {}, "volumes": {}}
        config |= json.loads(self.run(*arguments))
        hooks = [hook for service in config["services"].values() for hook in service.get("pre_start", ())]
        if users := [*config["jobs"].values(), *hooks]:
            # Compose leaves out what no service uses. This option is newer than our oldest Compose.
            complete = json.loads(self.run("--all-resources", *arguments))
            networks = {key for user in users for key in user.get("networks", ())}
            volumes = {mount.get("source") for user in users for mount in user.get("volumes", ())}
            for section, keys in (("networks", networks), ("volumes", volumes)):
                config[section] |= {
                    key: value for key, value in complete.get(section, {}).items() if key in keys
                }
        return config


@contextmanager
def write_temporary(texts: Mapping[str, str]) -> Iterator[dict[str, str]]:
    """Yield the paths of files with these texts, by the same keys."""
    with TemporaryDirectory() as directory:
        paths = {name: f"{directory}/{number}-{Path(name).name}" for number, name in enumerate(texts)}
        for name, path in paths.items():
            replace_file(Path(path), texts[name].encode(errors="surrogateescape"), mode=0o600)
        yield paths


@contextmanager
def _selecting(files: Sequence[str], texts: Mapping[str, str]) -> Iterator[list[str]]:
    """Yield Compose's options for these files. Its errors name the real ones."""
    with write_temporary({name: texts[name] for name in files if name in texts}) as paths:
        options = [f"--file={paths.get(name, name)}" for name in files]
        if files and files[0] in paths:
            options.append(f"--project-directory={Path(files[0]).parent}")
        try:
            yield options
        except ProjectError as error:
            message = error.message
            for name, path in paths.items():
                message = message.replace(path, name)
            raise ProjectError(message, hint=error.hint) from None


def list_services(config: Config) -> dict[str, Config]:
    """Jobs are placed like services, and no job has the name of one."""
    return {**config["services"], **config["jobs"]}


def count_replicas(service: Config) -> int:
    count: int = service.get("scale", service.get("deploy", {}).get("replicas", 1))
    return count


def list_partners(service: Config) -> list[str]:
    """Return the services whose namespaces or volumes this one uses."""
    modes = (service.get(key, "") for key in ("network_mode", "ipc", "pid"))
    partners = [mode.removeprefix("service:") for mode in modes if mode.startswith("service:")]
    return partners + [source.partition(":")[0] for source in service.get("volumes_from", ())]
