"""Keeps unit and surface tests away from this machine's services, Docker, firewall and configuration.

They run in private namespaces (namespaces.py). Where the kernel refuses those, as in a container or for
Ubuntu's ordinary users, an audit hook guards each Python process instead (guard/sitecustomize.py).
"""

from __future__ import annotations

import os
import runpy
import subprocess
import sys
from contextlib import AbstractContextManager, nullcontext
from functools import cache
from pathlib import Path
from typing import Final

from tests.isolation import namespaces

GUARD: Final = Path(__file__).with_name("guard")


def isolate_run() -> None:
    """Isolate this process and its children for good, unless it can run the root tiers.

    Call it before any thread starts.
    """
    if not _has_namespaces():
        if os.geteuid() == 0:
            namespaces.give_up_network_changes()
        os.environ["PYTHONPATH"] = os.pathsep.join(filter(None, (str(GUARD), os.environ.get("PYTHONPATH"))))
        runpy.run_path(str(GUARD / "sitecustomize.py"))
    elif os.geteuid() != 0:
        namespaces.enter()


def isolate_tier() -> AbstractContextManager[None]:
    """Isolate a process that `isolate_run` has left alone, until the block ends."""
    return namespaces.visit() if os.geteuid() == 0 and _has_namespaces() else nullcontext()


@cache
def _has_namespaces() -> bool:
    # Probed in a child, because a process cannot leave a user namespace in which it may not mount.
    return subprocess.run([sys.executable, namespaces.__file__], capture_output=True).returncode == 0
