"""The package's own Python, with weave and its dependencies installed in it.

Ubuntu 22.04 has Python 3.10, and compiled dependencies work with only one Python version. The package
therefore bundles conda-forge's CPython, which needs only the host's C library.
"""

from __future__ import annotations

import json
import platform
import shutil
import subprocess
from collections.abc import Iterator
from importlib import metadata
from pathlib import Path
from typing import Final

from weave_cli.deploy.image.libraries import find_libraries

#: Also in the maintainer scripts.
PREFIX: Final = Path("/usr/lib/weave")
#: The oldest C library that wheels are chosen for.
GLIBC: Final = "2.28"

_VERSION: Final = "3.13"
_INTERPRETER: Final = "bin/python3"
_STDLIB: Final = f"lib/python{_VERSION}"
_UNUSED: Final = (
    "__pycache__", "site-packages", "config-*", "ensurepip", "idlelib", "pydoc_data", "test", "tkinter",
    "turtle*", "venv", "_tkinter.*", "_test*", "_curses*", "readline.*",
)  # fmt: skip


def install_runtime(repository: Path, target: Path, licenses: Path, work: Path) -> list[str]:
    """Fill `target`, which becomes PREFIX, and list its components. Raises CalledProcessError."""
    conda = work / "conda"
    _run("micromamba", "create", "--quiet", "--yes", "--override-channels", "--channel=conda-forge",
         "--no-pyc", f"--prefix={conda}", f"--relocate-prefix={PREFIX}", f"python={_VERSION}",
         "pip")  # fmt: skip
    _copy_python(conda, target)
    components = list(_copy_licenses(conda, target, licenses))
    packages = target / _STDLIB / "site-packages"
    _install_packages(conda / _INTERPRETER, repository, packages)
    # Users cannot write bytecode there, and dpkg would not know about files that root writes later.
    _run(conda / _INTERPRETER, "-I", "-m", "compileall", "-q", "--invalidation-mode=timestamp",
         "-s", target, "-p", PREFIX, target / _STDLIB)  # fmt: skip
    components += [f"{dist.name} {dist.version}" for dist in metadata.distributions(path=[str(packages)])]
    return sorted(components, key=str.lower)


def render_command() -> str:
    """Render the `weave` script. -I makes it ignore the user's PYTHONPATH and site-packages."""
    return f"#!{PREFIX / _INTERPRETER} -I\nfrom weave_cli.__main__ import main\n\nmain()\n"


def _copy_python(conda: Path, target: Path) -> None:
    """Copy the interpreter, the standard library and the shared libraries that they load."""
    shutil.copytree(conda / _STDLIB, target / _STDLIB, ignore=shutil.ignore_patterns(*_UNUSED))
    (target / "bin").mkdir()
    shutil.copy(conda / _INTERPRETER, target / _INTERPRETER)
    extensions = list(target.rglob("*.so"))
    originals = [conda / path.relative_to(target) for path in extensions]
    for library in find_libraries(originals, conda / _INTERPRETER).paths:
        if library.is_relative_to(conda) and not library.name.startswith("libgcc_s."):  # comes with libc6
            shutil.copy(library, target / "lib")
    _run("strip", "--strip-debug", target / _INTERPRETER, *extensions)
    (target / "ssl").mkdir()
    (target / "ssl/certs").symlink_to("/etc/ssl/certs")


def _copy_licenses(conda: Path, target: Path, licenses: Path) -> Iterator[str]:
    """Copy the licenses of the conda packages with files in `target`; yield their names and versions."""
    for path in conda.glob("conda-meta/*.json"):
        package = json.loads(path.read_text())
        if any((target / name).is_file() for name in package["files"]):
            texts = Path(package["extracted_package_dir"], "info/licenses")
            if texts.exists():  # SQLite is in the public domain
                shutil.copytree(texts, licenses / package["name"])
            yield f"{package['name']} {package['version']}"


def _install_packages(python: Path, repository: Path, packages: Path) -> None:
    tags = ("manylinux2014", f"manylinux_{GLIBC.replace('.', '_')}")
    _run(python, "-I", "-m", "pip", "install", "--quiet", "--disable-pip-version-check", "--no-compile",
         "--root-user-action=ignore", "--only-binary=:all:", f"--target={packages}",
         *(f"--platform={tag}_{platform.machine()}" for tag in tags), repository)  # fmt: skip
    # Both contain paths of the build machine.
    shutil.rmtree(packages / "bin")
    for path in packages.glob("*.dist-info/direct_url.json"):
        path.unlink()


def _run(*command: str | Path) -> None:
    subprocess.run(command, check=True, stdin=subprocess.DEVNULL)
