"""Reads a project through `docker compose config`, because only Compose knows what its files mean."""

from __future__ import annotations

import json
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from weave_cli.base.atomic_files import replace_file
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import HostError, UsageError
from weave_cli.host.system.binaries import run_program

#: A project in Compose's normalized form, or a part of it.
Config = dict[str, Any]


def run_config(*options: str, files: tuple[str, ...] = ()) -> str:
    """Return the output for the services of all profiles. Raises HostError and UsageError."""
    selection = ["--project-directory=.", *(f"--file={file}" for file in files)] if files else []
    result = run_program(["docker", "compose", *selection, "--profile=*", "config", *options])
    if result.returncode == 0:
        return result.stdout
    if run_program(["docker", "compose", "version"]).returncode != 0:
        raise HostError(
            "'docker compose' is not installed, and docker-compose 1.29 is not supported",
            hint="Install the package docker-compose-plugin, or docker-compose-v2 on Ubuntu.",
            code=Code.PROGRAM_MISSING,
        )
    reason = "\n".join(line for line in result.stderr.splitlines() if "level=warning" not in line)
    raise UsageError(f"Compose cannot read the project: {reason}", code=Code.COMPOSE_PROJECT)


def read_config(*texts: str, is_complete: bool = True) -> Config:
    """Return the project that files with these texts would define; without any, the one in this directory."""
    options = ("--format=json",) if is_complete else ("--format=json", "--no-consistency")
    with TemporaryDirectory() as directory:
        files = {f"{directory}/{number}.yaml": text for number, text in enumerate(texts) if text}
        for file, text in files.items():
            replace_file(Path(file), text.encode(), mode=0o600)
        config: Config = json.loads(run_config(*options, files=tuple(files)))
    return {"services": {}, "networks": {}, **config}


def is_on(service: Config) -> bool:
    return 0 not in (service.get("scale"), service.get("deploy", {}).get("replicas"))
