"""Installs an earlier release on a lab host, next to the build under test."""

import base64
import sysconfig

from tests.releases import read_git

DIRECTORY = "/var/lib/other-build"
#: The other build's command.
OTHER = f"PYTHONPATH={DIRECTORY} python -m weave_cli"


def install_release(host, commit, directory=DIRECTORY):
    archive = base64.b64encode(read_git("archive", commit, "weave_cli")).decode()
    host.run(f"mkdir -p {directory} && base64 -d | tar -x -C {directory}", stdin=archive)


def install_release_environment(host, commit):
    """Install a release in a virtual environment, as its systemd units need. Returns its command."""
    host.run(f"python -m venv --without-pip {DIRECTORY}")
    packages = host.run(f"echo {DIRECTORY}/lib/python*/site-packages")
    host.run(f"echo {sysconfig.get_path('purelib')} >{packages}/dependencies.pth")
    install_release(host, commit, packages)
    return f"{DIRECTORY}/bin/python -m weave_cli"
