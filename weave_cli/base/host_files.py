"""Files of the host by the host's own paths, also in a helper container, which sees them elsewhere.

Knows no file in particular.
"""

from __future__ import annotations

import os
from pathlib import Path
from typing import Final

from weave_cli.base.settings import host_root
from weave_cli.base.symbolic_links import follow_links

#: Where containers have files of the host, with their whole paths.
HOST_FILES: Final = Path("/weave/host")


def on_host(path: str | Path) -> Path:
    """Where a file of the host is found from here."""
    root = host_root()
    return Path(path) if root is None else Path(root, str(path).lstrip("/"))


def real_host_path(path: str) -> str:
    """The host's own path of what its links lead to; a link of the host must not lead into our files."""
    root = host_root()
    return os.path.realpath(path) if root is None else follow_links(path, root)
