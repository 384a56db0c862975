"""README.md from installation to ping, as root on one host and as a docker group member on the other."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys

import pytest

from tests.lab import demo
from tests.lab.hosts import Lab
from tests.packaging.hosts import REPOSITORY, SLOW_S, prepare_host


@pytest.mark.timeout(1800)
def test_the_readme_works_from_installation_to_ping(lab: Lab) -> None:
    (install,) = re.findall(r"^.*pipx install \.$", (REPOSITORY / "README.md").read_text(), re.MULTILINE)
    wheels = lab.slot.directory / "wheels"  # lab hosts reach no package index
    wanted = (str(REPOSITORY), "hatchling", "pip", "setuptools", "wheel")
    subprocess.run([sys.executable, "-m", "pip", "download", "-q", f"--dest={wheels}", *wanted], check=True)
    hosts = {host.name: host for host in (prepare_host(lab, 1), prepare_host(lab, 2))}
    for host in hosts.values():
        host.run("cat >/etc/pip.conf", stdin=f"[install]\nno-index = true\nfind-links = {wheels}\n")
        host.run(f"cd {REPOSITORY} && {install}", timeout=SLOW_S)

    users = {"host1": "", "host2": "HOME=/nonexistent setpriv --reuid=1000 --regid=1000 --groups=docker"}
    for name, command in demo.example(hosts["host1"].ip):
        demo.run_and_echo(hosts[name], f"{users[name]} sh -c {shlex.quote(command)}")
    hosts["host1"].run("docker rm -f foo")
    for name, host in hosts.items():
        host.run(f"{users[name]} weave reset")
