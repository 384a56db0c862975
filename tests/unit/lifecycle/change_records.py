"""Edits and reads the record of a change."""

import json

import pytest

from weave_cli.base.errors import WeaveError
from weave_cli.deploy.config.host_config import config_path


def edit(change):
    path = config_path("config.json")
    document = json.loads(path.read_text())
    change(document)
    path.write_text(json.dumps(document))


def read_everything(machine):
    files = {path: path.read_bytes() for path in machine.root.rglob("*") if path.is_file()}
    return files, {name: (item.id, item.status) for name, item in machine.engine.containers.items()}


def check_refused(machine, command, message, **options):
    before = read_everything(machine)
    with pytest.raises(WeaveError, match=message):
        command(**options)
    assert read_everything(machine) == before
