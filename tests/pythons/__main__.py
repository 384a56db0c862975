"""Unit and surface tests on other Pythons, with the newest and the oldest dependencies that are admitted.

Needs root, as the programs of another Debian release run below their own root directory.
"""

from __future__ import annotations

import argparse
import shlex
import shutil
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Final

from tests.lab import debian
from tests.lab.busybox import CACHE
from tests.pythons.matrix import REPOSITORY, ROWS, Row, oldest_releases

_PACKAGES: Final = ("fish", "iproute2", "iptables", "procps", "zsh")
_PIP: Final = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check")


class PythonMissing(Exception):
    """No such Python can be had here; says why."""


def main(arguments: list[str]) -> int:
    """Run the chosen rows, all without a choice; the number of those that failed."""
    rows = {str(row): row for row in ROWS}
    parser = argparse.ArgumentParser(prog="python -m tests.pythons", description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"of {', '.join(rows)}; default: all")
    parser.add_argument("--pytest", default="-n 2", metavar="OPTIONS", help="for pytest (%(default)s)")
    chosen = parser.parse_args(arguments)
    if unknown := set(chosen.rows) - set(rows):
        parser.error(f"unknown: {', '.join(sorted(unknown))}")
    try:
        results = {name: _run(rows[name], shlex.split(chosen.pytest)) for name in chosen.rows or rows}
    except (PythonMissing, debian.PackagesMissing) as error:
        parser.exit(1, f"{error}\n")
    for name, (status, seconds) in results.items():
        sys.stdout.write(f"{name}: {'passed' if status == 0 else 'FAILED'} in {seconds:.0f} s\n")
    return sum(status != 0 for status, _ in results.values())


def _run(row: Row, options: list[str]) -> tuple[int, float]:
    """Its exit status, and how long it took."""
    sys.stdout.write(f"== {row}\n")
    sys.stdout.flush()
    begin = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="weave-pythons-") as packages:
        root, python = _find_python(row)
        _collect_packages(row, Path(packages))
        done = subprocess.run(
            ["unshare", "--mount", "--pid", "--fork", "--kill-child", "bash",
             Path(__file__).with_name("run.sh"), root, python, packages, REPOSITORY, *options],
            check=False,
            stdin=subprocess.DEVNULL,
        )  # fmt: skip
    return done.returncode, time.monotonic() - begin


def _find_python(row: Row) -> tuple[Path, str]:
    """The root directory of a system with that Python, and its program there. Raises PythonMissing."""
    name = f"python{row.python}"
    if row.suite is not None:
        return _prepare_release(row.suite, name), f"/usr/bin/{name}"
    # First Debian's, as users have it: its 3.11.2 lacks what came with later patch releases. Then those of
    # pyenv, for its `python3.12` in the PATH runs only what it is set to.
    of_pyenv = Path.home().glob(f".pyenv/versions/{row.python}.*/bin/{name}")
    found = shutil.which(name, path="/usr/bin") or next(map(str, of_pyenv), None) or shutil.which(name)
    if found is None:
        raise PythonMissing(f"{name} is not on this machine: install it, with pyenv for example")
    return Path("/"), found


def _prepare_release(suite: str, python: str) -> Path:
    """The release with that Python, made anew when it is a month old: unstable has new ones by then."""
    root = CACHE / "pythons" / f"{suite}-{python}"
    if root.exists() and time.time() - root.stat().st_mtime < 30 * 24 * 3600:
        return root
    work = root.with_name(f"{root.name}.new")
    shutil.rmtree(work, ignore_errors=True)
    root.parent.mkdir(parents=True, exist_ok=True)
    packages = ",".join((python, f"{python}-venv", *_PACKAGES))
    # An archive that is a snapshot of some day needs this machine's own setting for it.
    asked = ["apt-config", "dump", "Acquire::Check-Valid-Until"]
    of_archive = subprocess.run(asked, check=True, capture_output=True, text=True).stdout.strip()
    subprocess.run(
        ["mmdebstrap", "--quiet", "--variant=essential", "--dpkgopt=force-unsafe-io",
         f"--aptopt={of_archive}", f"--include={packages}", suite, work, debian.archive()],
        check=True,
        stdin=subprocess.DEVNULL,
    )  # fmt: skip
    shutil.rmtree(root, ignore_errors=True)
    work.rename(root)
    root.touch()
    return root


def _collect_packages(row: Row, target: Path) -> None:
    """The product and what it and its tests require, for that Python; our own pip knows where from."""
    subprocess.run([*_PIP, "wheel", "--no-deps", "--wheel-dir", target, REPOSITORY], check=True)
    (product,) = target.glob("*.whl")
    constraints = target / "constraints.txt"
    constraints.write_text("\n".join(oldest_releases()) if row.oldest else "")
    subprocess.run(
        [*_PIP, "download", "--only-binary=:all:", f"--python-version={row.python}", "--dest", target,
         "--constraint", constraints, f"{product}[dev]"],
        check=True,
    )  # fmt: skip


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
