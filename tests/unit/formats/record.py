"""Prints a sample of each format, as the installed `weave_cli` writes it."""

from __future__ import annotations

import json
import sys
import tempfile
from pathlib import Path
from typing import Any

from tests.unit.formats.files import FILES
from tests.unit.formats.format import Format, empty_host
from tests.unit.formats.messages import MESSAGES

FORMATS = {**FILES, **MESSAGES}


def _record(example: Format) -> Any:
    with tempfile.TemporaryDirectory() as directory, empty_host(Path(directory, "host")):
        return example.write(example.value)


if __name__ == "__main__":
    json.dump({name: _record(example) for name, example in FORMATS.items()}, sys.stdout, indent=1)
