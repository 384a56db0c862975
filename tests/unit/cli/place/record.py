"""Records what a Compose that is newer than CI's makes of small projects, before and after their placement.

Run `python -m tests.unit.cli.place.record PROGRAM` if the override changes. It needs no Docker daemon.
"""

from __future__ import annotations

import json
import subprocess
import sys
from contextlib import chdir
from pathlib import Path
from tempfile import TemporaryDirectory
from unittest.mock import patch

from tests.unit.cli.place.helpers import NEAR, make_override, write
from weave_cli.cli.place import sections
from weave_cli.cli.place.compose import Compose
from weave_cli.cli.place.layout import AFTER, BEFORE

RECORDING = Path(__file__).with_name("recording.json")
_JOBS = """
services:
  db: {image: busybox, volumes: ["rows:/rows"]}
jobs:
  dump: {image: busybox, triggers: {manual: true}, volumes: ["rows:/rows"], depends_on: [db]}
  mail: {image: busybox, triggers: {schedule: ["0 3 * * *"]}, depends_on: [db, dump]}
volumes: {rows: {}}
"""
_HOOK = """
services:
  web: {image: busybox, volumes: ["files:/files"], pre_start: [{command: [migrate]}]}
volumes: {files: {}}
"""
_JOB_RESOURCES = """
services:
  web: {image: busybox}
jobs:
  dump: {image: busybox, triggers: {manual: true}, networks: [side], volumes: ["dumps:/dumps"]}
networks: {side: {}}
volumes: {dumps: {name: nightly}}
"""
_HOOK_RESOURCES = """
services:
  web: {image: busybox, pre_start: [{command: [migrate], networks: [default], volumes: ["rows:/rows"]}]}
  db: {image: busybox, volumes: ["rows:/rows"]}
volumes: {rows: {}}
"""
#: Each project, and the services of this host.
PROJECTS = {
    "job with its service": (_JOBS, {"db", "dump"}),
    "job alone": (_JOBS, {"mail"}),
    "hook on": (_HOOK, {"web"}),
    "hook off": (_HOOK, set()),
    "job with its own resources": (_JOB_RESOURCES, {"dump"}),
    "hook with its own resources": (_HOOK_RESOURCES, {"web"}),
}


def replay(outputs):
    """Return the project as weave reads it. Compose usually omits the resources that no service uses."""

    def run(_, *arguments):
        return json.dumps(outputs["all" if "--all-resources" in arguments else "used"])

    with patch.object(Compose, "run", run):
        return Compose().read()


def _read(program):
    command = ["--project-name=shop", "config", "--format=json"]
    options = {"used": [], "all": ["--all-resources"]}
    return {
        key: json.loads(subprocess.check_output([program, *each, *command])) for key, each in options.items()
    }


def _record(program, text, here):
    with TemporaryDirectory() as directory, chdir(directory):
        write({"compose.yaml": text})
        before = _read(program)
        override = make_override(replay(before), here)
        head, tail = override.render_head([BEFORE, "compose.yaml", AFTER]), override.render()
        placed = sections.join(sections.Sections("", "shop", NEAR), head=head, tail=tail, nickname="near")
        write(dict(zip((BEFORE, AFTER), override.render_fallbacks(), strict=True)))
        write({"compose.override.yaml": placed})
        return {"before": before, "override": tail, "after": _read(program)}


if __name__ == "__main__":
    recording = {"version": subprocess.check_output([sys.argv[1], "version"], text=True).strip()}
    recording |= {name: _record(sys.argv[1], *project) for name, project in PROJECTS.items()}
    lines = (f"{json.dumps(name)}: {json.dumps(value)}" for name, value in recording.items())
    RECORDING.write_text("{\n" + ",\n".join(lines) + "\n}\n")
