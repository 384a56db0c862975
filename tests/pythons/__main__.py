"""Run the unit and surface tests on other Python versions, with the newest and oldest allowed dependencies.

Needs root, because programs of other Debian releases run in a chroot.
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

from tests.lab.harness import debian
from tests.lab.needs import CACHE
from tests.pythons.matrix import REPOSITORY, ROWS, Row, oldest_releases

_PACKAGES: Final = ("fish", "iproute2", "iptables", "procps", "zsh")
_PIP: Final = (sys.executable, "-m", "pip", "--quiet", "--disable-pip-version-check")


class PythonMissingError(Exception):
    """The requested Python version is not available."""


def main(arguments: list[str]) -> int:
    """Run the selected rows, or all by default, and return the number of failures."""
    rows = {str(row): row for row in ROWS}
    parser = argparse.ArgumentParser(prog="python -m tests.pythons", description=__doc__)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"any of {', '.join(rows)}; default: all")
    parser.add_argument("--pytest", default="-n 2", metavar="OPTIONS", help="pytest options (%(default)s)")
    options = parser.parse_args(arguments)
    if unknown := set(options.rows) - set(rows):
        parser.error(f"unknown: {', '.join(sorted(unknown))}")
    try:
        results = {name: _run(rows[name], shlex.split(options.pytest)) for name in options.rows or rows}
    except (PythonMissingError, debian.PackageDownloadError) as error:
        parser.exit(1, f"{error}\n")
    for name, (status, seconds) in results.items():
        sys.stdout.write(f"{name}: {'passed' if status == 0 else 'FAILED'} in {seconds:.0f} s\n")
    return sum(status != 0 for status, _ in results.values())


def _run(row: Row, options: list[str]) -> tuple[int, float]:
    """Run one row and return its exit status and duration."""
    sys.stdout.write(f"== {row}\n")
    sys.stdout.flush()
    start_time = time.monotonic()
    with tempfile.TemporaryDirectory(prefix="weave-pythons-") as packages:
        root, python = _find_python(row)
        _collect_packages(row, Path(packages))
        result = subprocess.run(
            ["unshare", "--mount", "--pid", "--fork", "--kill-child", "bash",
             Path(__file__).with_name("run.sh"), root, python, packages, REPOSITORY, *options],
            check=False,
            stdin=subprocess.DEVNULL,
        )  # fmt: skip
    return result.returncode, time.monotonic() - start_time


def _find_python(row: Row) -> tuple[Path, str]:
    """Return the root directory and the path of the row's Python. Raises PythonMissingError."""
    name = f"python{row.python}"
    if row.suite is not None:
        return _prepare_release(row.suite, name), f"/usr/bin/{name}"
    # Prefer Debian's build, which users have: its 3.11.2 lacks later fixes. Then look in pyenv's directories,
    # because its `python3.12` shim in PATH runs only the selected version.
    pyenv_programs = Path.home().glob(f".pyenv/versions/{row.python}.*/bin/{name}")
    program = (
        shutil.which(name, path="/usr/bin") or next(map(str, pyenv_programs), None) or shutil.which(name)
    )
    if program is None:
        raise PythonMissingError(f"{name} is not on this machine: install it, with pyenv for example")
    return Path("/"), program


def _prepare_release(suite: str, python: str) -> Path:
    """Return the release with that Python. Rebuilds it after a month, because unstable changes."""
    root = CACHE / "pythons" / f"{suite}-{python}"
    if root.exists() and time.time() - root.stat().st_mtime < 30 * 24 * 3600:
        return root
    work = root.with_name(f"{root.name}.new")
    shutil.rmtree(work, ignore_errors=True)
    root.parent.mkdir(parents=True, exist_ok=True)
    packages = ",".join((python, f"{python}-venv", *_PACKAGES))
    # A snapshot archive needs this machine's Check-Valid-Until setting.
    command = ["apt-config", "dump", "Acquire::Check-Valid-Until"]
    validity = subprocess.run(command, check=True, capture_output=True, text=True).stdout.strip()
    subprocess.run(
        ["mmdebstrap", "--quiet", "--variant=essential", "--dpkgopt=force-unsafe-io",
         f"--aptopt={validity}", f"--include={packages}", suite, work, debian.archive()],
        check=True,
        stdin=subprocess.DEVNULL,
    )  # fmt: skip
    shutil.rmtree(root, ignore_errors=True)
    work.rename(root)
    root.touch()
    return root


def _collect_packages(row: Row, target: Path) -> None:
    """Collect wheels of weave, its dependencies and its test dependencies for that Python."""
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
