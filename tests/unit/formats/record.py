"""Prints a sample of the named formats, or of all, as the installed `weave_cli` writes it."""

from __future__ import annotations

import json
import sys
import tempfile
from pathlib import Path
from typing import Any

from tests.unit.formats.files import FILES
from tests.unit.formats.format import Format, empty_host
from tests.unit.formats.inquiries import INQUIRIES
from tests.unit.formats.launch import LAUNCH
from tests.unit.formats.messages import MESSAGES
from tests.unit.formats.networks import SHARED_NETWORKS
from tests.unit.formats.since_0_7 import SINCE_0_7
from tests.unit.formats.since_0_8 import SINCE_0_8
from tests.unit.formats.since_0_12 import SINCE_0_12

FORMATS = {**FILES, **MESSAGES, **LAUNCH, **INQUIRIES, **SHARED_NETWORKS, **SINCE_0_7, **SINCE_0_8}
FORMATS |= SINCE_0_12


def _record(example: Format) -> Any:
    with tempfile.TemporaryDirectory() as directory, empty_host(Path(directory, "host")):
        return example.write(example.value)


if __name__ == "__main__":
    json.dump({name: _record(FORMATS[name]) for name in sys.argv[1:] or FORMATS}, sys.stdout, indent=1)
