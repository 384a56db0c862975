"""The modes of the files and directories that weave creates on a host do not depend on the umask."""

from __future__ import annotations

import re
from pathlib import Path

PACKAGE = Path(__file__).parents[2] / "weave_cli"
USES_UMASK = re.compile(r"\.mkdir\(|\.makedirs\(|(?<!formatter)\.write_(text|bytes)\(")
SET_THE_MODE = {
    "attach/hosts_file.py",
    "base/directories.py",
    "host/system/discovery_directory.py",
    "proxy/wrapper/__init__.py",
}
WRITE_EXISTING_FILES = {"host/devices/tunnel_gro.py", "host/system/host_names.py", "host/system/sysctls.py"}


def test_other_modules_use_make_directory_and_replace_file() -> None:
    paths = (path for path in PACKAGE.rglob("*.py") if USES_UMASK.search(path.read_text()))
    assert {str(path.relative_to(PACKAGE)) for path in paths} == SET_THE_MODE | WRITE_EXISTING_FILES
