"""Installs an older build on a host."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import weave_cli
from tests.lab.hosts import LabHost

OLDER: Final = "0.0.9"
DIRECTORY: Final = "/var/lib/older"


def install_older(host: LabHost) -> str:
    """Install a copy with an older version number, and return the command that runs it."""
    package = Path(weave_cli.__file__).parent
    host.run(
        f"mkdir -p {DIRECTORY} && cp -r {package} {DIRECTORY}/ && cd {DIRECTORY}/weave_cli &&"
        f" sed -i 's/^__version__ = .*/__version__ = \"{OLDER}\"/' __init__.py"
    )
    return f"PYTHONPATH={DIRECTORY} python -m weave_cli"
