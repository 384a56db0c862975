"""Installs an earlier release on a lab host, next to the build under test."""

import fcntl
import shutil
import subprocess
import sys
import sysconfig

from tests.lab.needs import CACHE
from tests.releases import read_git

DIRECTORY = "/var/lib/other-build"
#: The other build's command.
OTHER = f"PYTHONPATH={DIRECTORY} python -m weave_cli"


def install_release(host, commit, directory=DIRECTORY):
    host.set_used(False)  # releases before 0.10.1 misread a used host, or crash on it
    host.run(f"mkdir -p {directory} && cp -a {_prepare(commit)}/weave_cli {directory}")


def install_release_environment(host, commit):
    """Install a release in a virtual environment, as its systemd units need. Returns its command."""
    host.run(f"python -m venv --without-pip {DIRECTORY}")
    packages = host.run(f"echo {DIRECTORY}/lib/python*/site-packages")
    host.run(f"echo {sysconfig.get_path('purelib')} >{packages}/dependencies.pth")
    install_release(host, commit, packages)
    return f"{DIRECTORY}/bin/python -m weave_cli"


def _prepare(commit):
    """Return a directory with the release and its bytecode, which takes each host seconds to compile."""
    tree = read_git("rev-parse", f"{commit}:weave_cli").decode().strip()
    root = CACHE / "releases" / f"{tree}-{sys.implementation.cache_tag}"
    root.parent.mkdir(parents=True, exist_ok=True)
    with open(f"{root}.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            work = root.with_suffix(".new")
            shutil.rmtree(work, ignore_errors=True)
            work.mkdir()
            subprocess.run(["tar", "-xC", work], input=read_git("archive", commit, "weave_cli"), check=True)
            subprocess.run([sys.executable, "-m", "compileall", "-q", work], check=True)
            work.rename(root)
    return root
