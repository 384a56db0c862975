"""Installs the packages that the tests and the demo need on a fresh Debian 12.

Run as a script by the Makefile before there is a virtual environment, hence the standard library only.
Debian's docker.io starts an engine by systemd on ordinary machines; that engine is left alone and not used.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
from pathlib import Path
from typing import Final

_LAB: Final = (
    "busybox-static",  # the contents of the lab's container image
    "docker.io",
    "iproute2",
    "iptables",
    "kmod",
    "procps",
)
_TESTS: Final = (
    "chromium",  # for tests of the status page
    "curl",
    "dbus",  # for firewalld on lab hosts
    "docker-compose",
    "fish",  # for tests of shell completion
    "gcc",  # builds programs for user-mode Linux machines
    # builds the entrypoint wrapper for the other processor
    "gcc-x86-64-linux-gnu" if os.uname().machine == "aarch64" else "gcc-aarch64-linux-gnu",
    "iputils-ping",
    "libc6-dev",
    "polkitd",  # authorizes requests to firewalld
    "python3-dbus",
    "python3-gi",
    "python3-venv",
    "qemu-user",  # runs the entrypoint wrapper of another processor
    "systemd",  # runs on lab hosts in boot tests; need not be the machine's init
    "zsh",
)
_MACHINES_AND_BENCHMARKS: Final = ("cpio", "dnsperf", "iperf3", "mmdebstrap", "qemu-system-x86")
_PACKAGING: Final = (
    "man-db",
    "mmdebstrap",
    "pipx",
    "python3-apt",  # for Ansible's module apt
    "sudo",
    "systemd",
)
#: By the target of the Makefile that needs them; `all` is for machines, pythons and bench.
PACKAGES: Final = {
    "demo": _LAB,
    "test": (*_LAB, *_TESTS),
    "packaging": (*_LAB, *_PACKAGING),
    "all": (*_LAB, *_TESTS, *_MACHINES_AND_BENCHMARKS),
}

# Loaded here because an engine in a namespace may not load modules. Built-in ones are skipped.
MODULES: Final = ("br_netfilter", "overlay", "veth", "vxlan", "xt_addrtype", "xt_conntrack", "xt_MASQUERADE")


def missing_packages(wanted: tuple[str, ...]) -> list[str]:
    """Return the packages that are not installed."""
    result = subprocess.run(
        ["dpkg-query", "-W", "-f", "${Package} ${db:Status-Status}\n", *wanted],
        check=False,
        capture_output=True,
        text=True,
    )
    installed = {line.split()[0] for line in result.stdout.splitlines() if line.endswith(" installed")}
    return [package for package in wanted if package not in installed]


def install(packages: list[str]) -> None:
    """Install them with apt-get, with fresh lists; raises CalledProcessError."""
    quiet = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    apt = ["apt-get", "-qq", "-o", "Dpkg::Use-Pty=0"]
    for command in (["update"], ["-y", "--no-install-recommends", "install", *packages]):
        subprocess.run([*apt, *command], check=True, env=quiet, stdin=subprocess.DEVNULL)


def load_modules() -> None:
    """Load the kernel modules. A missing module only fails the tests that need it."""
    for module in MODULES:
        subprocess.run(["modprobe", "-q", module], check=False, capture_output=True)


def unmet() -> str | None:
    """Return why lab hosts cannot run here and how to fix it, or None if they can."""
    if os.geteuid() != 0:
        return "lab hosts need root (network and mount namespaces): run the tests as root"
    absent = [
        path
        for path in ("/usr/sbin/dockerd", "/usr/bin/busybox", "/usr/sbin/iptables")
        if not Path(path).exists()
    ]
    if absent:
        return f"{', '.join(absent)} missing: run `python3 tests/lab/needs.py`, which installs what is needed"
    result = subprocess.run(
        ["unshare", "--net", "--mount", "--pid", "--fork", "true"],
        check=False,
        capture_output=True,
        text=True,
    )
    if result.returncode != 0:
        return f"namespaces cannot be made here: {result.stderr.strip()}"
    return None


def main(arguments: list[str]) -> int:
    """Install what is missing and check that lab hosts can run."""
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", nargs="?", choices=PACKAGES, default="test")
    wanted = PACKAGES[parser.parse_args(arguments).target]
    if shutil.which("dpkg-query") is None:
        sys.stderr.write(f"needs: no Debian here; install by hand: {' '.join(wanted)}\n")
        return 1
    absent = missing_packages(wanted)
    if absent and os.geteuid() != 0:
        sys.stderr.write(f"needs: not root, so cannot install {' '.join(absent)}\n")
        return 1
    if absent:
        sys.stderr.write(f"needs: installing {' '.join(absent)}\n")
        install(absent)
    load_modules()
    reason = unmet()
    if reason:
        sys.stderr.write(f"needs: {reason}\n")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
