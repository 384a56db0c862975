"""Installing, updating and repairing weave with pipx and uv, as the manual describes it."""

from __future__ import annotations

import re
import shlex
import subprocess
import sys
from pathlib import Path

import pytest

from tests.lab import demo
from tests.lab.harness.hosts import Lab, LabHost
from tests.packaging.hosts import REPOSITORY, SLOW_S, prepare_host

_ENVIRONMENT = "/opt/pipx/venvs/weave-cli"
_AS_USER = "HOME=/nonexistent setpriv --reuid=1000 --regid=1000 --groups=docker"


def _download_wheels(lab: Lab) -> Path:
    wheels = lab.slot.directory / "wheels"  # lab hosts reach no package index
    wanted = (str(REPOSITORY), "hatchling", "pip", "setuptools", "wheel")
    subprocess.run([sys.executable, "-m", "pip", "download", "-q", f"--dest={wheels}", *wanted], check=True)
    return wheels


def _copy_repository(host: LabHost) -> None:
    host.run(f"mkdir /root/copy && cd {REPOSITORY} && git ls-files -z | xargs -0 cp --parents -t /root/copy")


def _install(host: LabHost, wheels: Path) -> None:
    """Install from a copy of the repository, which then moves to /root/moved."""
    (install,) = re.findall(r"^.*pipx install \.$", (REPOSITORY / "README.md").read_text(), re.MULTILINE)
    host.run("cat >/etc/pip.conf", stdin=f"[install]\nno-index = true\nfind-links = {wheels}\n")
    _copy_repository(host)
    host.run(f"cd /root/copy && {install}", timeout=SLOW_S)
    host.run("mv /root/copy /root/moved")


def _read_script(heading: str) -> str:
    section = (REPOSITORY / "docs/guides/upgrades.md").read_text().partition(f"## {heading}\n")[2]
    return "set -e; cd /root/moved" + section.split("```")[1]


def _check_update(host: LabHost) -> None:
    update = _read_script("Security updates")
    dependency = host.run(f"ls {_ENVIRONMENT}/lib/*/site-packages/idna/core.py").strip()
    host.run(f"echo '# outdated' >>{dependency}")

    host.run("""sed -i.good 's/^dependencies = ./&"click<1",/' /root/moved/pyproject.toml""")
    assert host.sh(update, timeout=SLOW_S).status != 0
    host.run("weave status")

    host.run("mv /root/moved/pyproject.toml.good /root/moved/pyproject.toml")
    host.run(update, timeout=SLOW_S)
    assert "# outdated" not in host.run(f"cat {dependency}")


def _check_repair(host: LabHost) -> None:
    # A new Python does not find the packages that were installed for its predecessor.
    for environment in (_ENVIRONMENT, "/opt/pipx/shared"):
        host.run(f"cd {environment}/lib && mv python3.* python3.0")
    assert host.sh("weave status").status != 0
    host.run(_read_script("Upgrading the operating system"), timeout=SLOW_S)
    host.run("weave status")


@pytest.mark.timeout(1800)
def test_the_manual_works_from_installation_to_repair(lab: Lab) -> None:
    """The README's example runs as root on one host, and as a docker group member on the other."""
    wheels = _download_wheels(lab)
    hosts = {host.name: host for host in (prepare_host(lab, 1), prepare_host(lab, 2))}
    for host in hosts.values():
        _install(host, wheels)

    users = {"host1": "", "host2": _AS_USER}
    for name, command in demo.example(hosts["host1"].ip):
        demo.run_and_echo(hosts[name], f"{users[name]} sh -c {shlex.quote(command)}")
    _check_update(hosts["host1"])
    _check_repair(hosts["host1"])
    hosts["host1"].run("docker rm -f foo")
    for name, host in hosts.items():
        host.run(f"{users[name]} weave reset")


@pytest.mark.timeout(1800)
def test_the_manual_works_with_uv(lab: Lab) -> None:
    wheels = _download_wheels(lab)
    host = prepare_host(lab, 1)
    host.run(f"cp {Path(sys.executable).with_name('uv')} /usr/local/bin/ && mkdir /etc/uv")
    host.run("cat >/etc/uv/uv.toml", stdin=f'no-index = true\nfind-links = ["{wheels}"]\n')
    _copy_repository(host)
    section = (REPOSITORY / "docs/guides/install.md").read_text().partition("## With uv\n")[2]
    variables, install = section.split("```")[1].strip().splitlines()

    host.run(f"{variables}; cd /root/copy && {install}", timeout=SLOW_S)
    host.run("weave launch --encrypt", timeout=SLOW_S)
    host.run(f"{_AS_USER} weave status && docker run --rm --net=weave busybox true")

    modules = "/opt/uv/tools/weave-cli/lib/*/site-packages"
    host.run(f"sed -i '$a # outdated' {modules}/idna/core.py")
    host.run("echo '# upgraded' >>/root/copy/weave_cli/__init__.py")
    host.run(f"{variables}; cd /root/copy && {install}", timeout=SLOW_S)
    assert "# outdated" not in host.run(f"cat {modules}/idna/core.py")
    assert "# upgraded" in host.run(f"cat {modules}/weave_cli/__init__.py")
    host.run("weave relaunch", timeout=SLOW_S)

    host.run(f"weave reset && {variables} && uv tool uninstall weave-cli")
    host.run("test ! -L /usr/local/bin/weave")
