"""Installs a commit in a virtual environment that lab hosts use instead of the one that runs the tests."""

from __future__ import annotations

import re
import subprocess
import sys
import sysconfig
import venv
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Final

from tests.lab.harness import engines, fork_server
from tests.lab.harness.hosts import Lab
from tests.releases import read_git

#: Replaces the version of each commit. The releases that rows upgrade from keep theirs, and are older.
VERSION: Final = "99.0.0"
_SUBNET: Final = "10.200.0"
_DEPENDENCIES: Final = sysconfig.get_path("purelib")


@dataclass(frozen=True, slots=True)
class Build:
    """An installed commit."""

    directory: Path
    variables: dict[str, str]
    """They make the shells of hosts use the build's fork server."""

    def open_lab(self, engine: str) -> Lab:
        """Return a lab in which `weave` is this build. The hosts of all such labs have the same addresses."""
        lab = Lab(engines.prepare(engine), image_cache=self.directory, subnet=_SUBNET)
        lab.variables = self.variables | {"PATH": ":".join((f"{self.directory}/bin", *lab.engine.path))}
        return lab

    def hide_paths(self, text: str) -> str:
        """Replace the paths that depend on where the comparison runs."""
        return text.replace(str(self.directory), "/BUILD").replace(_DEPENDENCIES, "/DEPENDENCIES")


@contextmanager
def install(tree: str) -> Iterator[Build]:
    """Install git's tree of the package temporarily, with the dependencies of the running environment."""
    with TemporaryDirectory(prefix="compare-", dir="/tmp") as name:
        directory = Path(name)
        directory.chmod(0o755)
        venv.create(directory, symlinks=True)
        python = f"{directory}/bin/python"
        (packages,) = directory.glob("lib/python*/site-packages")
        (packages / "dependencies.pth").write_text(_DEPENDENCIES)
        _unpack(tree, packages / "weave_cli")
        command = directory / "bin/weave"
        command.write_text(f"#!{python}\nfrom weave_cli.__main__ import main\nmain()\n")
        command.chmod(0o755)
        with fork_server.serving(directory / "fork.sock", python) as variables:
            yield Build(directory, variables)


def _unpack(tree: str, package: Path) -> None:
    package.mkdir()
    subprocess.run(["tar", "-xC", package], input=read_git("archive", tree), check=True)
    module = package / "__init__.py"
    module.write_text(re.sub(r"(?m)^__version__ = .*", f'__version__ = "{VERSION}"', module.read_text()))
    subprocess.run([sys.executable, "-m", "compileall", "-q", package], check=True)
