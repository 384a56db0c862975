"""Lay out the package's files, build it with dpkg-deb, and print its path."""

from __future__ import annotations

import argparse
import gzip
import hashlib
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

from debian_package.manual import render_manual
from debian_package.runtime import GLIBC, PREFIX, install_runtime, render_command
from weave_cli import __version__

_HERE: Final = Path(__file__).resolve().parent
_REPOSITORY: Final = _HERE.parents[1]
_DOCUMENTS: Final = "usr/share/doc/weave-cli"
_PROGRAMS: Final = ("micromamba", "dpkg-deb", "strip")
_COPIED: Final = {
    "completions/weave.bash": "usr/share/bash-completion/completions/weave",
    "completions/weave.fish": "usr/share/fish/vendor_completions.d/weave.fish",
    "completions/weave.zsh": "usr/share/zsh/vendor-completions/_weave",
    "CHANGELOG.md": f"{_DOCUMENTS}/CHANGELOG.md",
    "LICENSE": f"{_DOCUMENTS}/copyright",
    "README.md": f"{_DOCUMENTS}/README.md",
}


def main(arguments: list[str]) -> None:
    parser = argparse.ArgumentParser(prog="make deb", description=__doc__)
    parser.add_argument("directory", type=Path)
    parser.add_argument("--revision", required=True)
    parser.add_argument("--maintainer", required=True)
    options = parser.parse_args(arguments)
    if missing := [program for program in _PROGRAMS if shutil.which(program) is None]:
        sys.exit(f"make deb: install {', '.join(missing)} first; see docs/guides/install.md")
    try:
        package = build(options.directory, f"{__version__}-{options.revision}", options.maintainer)
    except subprocess.CalledProcessError as error:
        sys.exit(f"make deb: {Path(error.cmd[0]).name} failed with status {error.returncode}")
    sys.stdout.write(f"{package}\n")


def build(directory: Path, version: str, maintainer: str) -> Path:
    """Build the package for this architecture, replacing older ones. Raises CalledProcessError."""
    architecture = subprocess.check_output(["dpkg", "--print-architecture"], text=True).strip()
    name = f"weave-cli_{version}_{architecture}.deb"
    with tempfile.TemporaryDirectory(prefix="weave-deb-") as temporary:
        work = Path(temporary).resolve()
        root = work / "root"
        _add_files(root, work)
        _add_control(root, version=version, architecture=architecture, maintainer=maintainer)
        subprocess.run(["chmod", "-R", "u=rwX,go=rX", root], check=True)  # independent of the umask
        pack = ["dpkg-deb", "--root-owner-group", "-Zxz", "-z3", "--build"]
        subprocess.run([*pack, root, work / name], check=True, stdout=subprocess.DEVNULL)
        directory.mkdir(parents=True, exist_ok=True)
        for earlier in directory.glob(f"weave-cli_*_{architecture}.deb"):
            earlier.unlink()
        shutil.move(work / name, directory / name)
    return directory / name


def _add_files(root: Path, work: Path) -> None:
    documents = root / _DOCUMENTS
    components = install_runtime(_REPOSITORY, root / PREFIX.relative_to("/"), documents / "licenses", work)
    _write(documents / "components.txt", "".join(f"{line}\n" for line in components).encode())
    _write(root / "usr/bin/weave", render_command().encode(), mode=0o755)
    _write(root / "usr/share/man/man1/weave.1.gz", gzip.compress(render_manual().encode(), mtime=0))
    shutil.copytree(_REPOSITORY / "docs", documents / "docs")
    for source, target in _COPIED.items():
        _write(root / target, (_REPOSITORY / source).read_bytes())


def _add_control(root: Path, **fields: str) -> None:
    files = sorted(path for path in root.rglob("*") if path.is_file())
    size = sum(path.stat().st_size for path in files) // 1024
    control = (_HERE / "control").read_text().format(size=size, glibc=GLIBC, **fields)
    _write(root / "DEBIAN/control", control.encode())
    sums = (f"{hashlib.md5(path.read_bytes()).hexdigest()}  {path.relative_to(root)}\n" for path in files)
    _write(root / "DEBIAN/md5sums", "".join(sums).encode())
    for script in ("postinst", "prerm"):
        _write(root / "DEBIAN" / script, (_HERE / script).read_bytes(), mode=0o755)


def _write(path: Path, content: bytes, *, mode: int = 0o644) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)
    path.chmod(mode)


if __name__ == "__main__":
    main(sys.argv[1:])
