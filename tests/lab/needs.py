"""Installs what the tests and the demo lack, and checks that lab hosts can run. Never removes a package.

If they cannot run, prints the reason on stdout and exits with 1. An installed engine's programs are used, but
not its running daemon. The Makefile runs this without a virtual environment, hence the standard library only.
"""

from __future__ import annotations

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from typing import Final

CACHE: Final = Path("/var/cache/weave-lab")
SYSTEM_PATH: Final = ("/usr/local/sbin", "/usr/sbin", "/usr/bin", "/sbin", "/bin", "/usr/local/bin")

#: The programs of lab hosts, and the Debian package to install if one is missing.
_PROGRAMS: Final = {
    "curl": "curl",
    "dockerd": "docker.io",
    "ip": "iproute2",
    "iptables": "iptables",
    "modprobe": "kmod",
    "ping": "iputils-ping",
    "sysctl": "procps",
    "unshare": "util-linux",
}
#: Signs of an engine whose dockerd is not in the PATH. A second engine would take over its socket.
_OTHER_ENGINES: Final = ("/run/docker.sock", "/snap/docker")
_TESTS: Final = (
    "chromium",  # for tests of the status page
    "cpio",  # for the initial RAM disk of emulated machines
    "dbus",  # for firewalld on lab hosts
    "docker-compose",
    "e2fsprogs",  # writes the disks of emulated machines
    "fish",  # for tests of shell completion
    "gcc",  # builds programs for user-mode Linux machines
    # builds the entrypoint wrapper for the other processor
    "gcc-x86-64-linux-gnu" if os.uname().machine == "aarch64" else "gcc-aarch64-linux-gnu",
    "libc6-dev",
    "mmdebstrap",  # installs Debian for emulated machines
    "openssh-client",
    "polkitd",  # authorizes requests to firewalld
    "python3-dbus",
    "python3-gi",
    "python3-venv",
    "qemu-system-x86",
    "qemu-user",  # runs the entrypoint wrapper of another processor
    "systemd",  # runs on lab hosts in boot tests; need not be the machine's init
    "zsh",
)
_MACHINES_AND_BENCHMARKS: Final = (
    "dnsperf",
    "iperf3",
    "qemu-system-arm",
    "wireguard-tools",
)
_PACKAGING: Final = (
    "man-db",
    "mmdebstrap",
    "pipx",
    "python3-apt",  # for Ansible's module apt
    "sudo",
    "systemd",
)
#: Further packages, by the target of the Makefile; `all` is for machines, pythons and bench.
_PACKAGES: Final = {
    "demo": (),
    "test": _TESTS,
    "packaging": _PACKAGING,
    "all": (*_TESTS, *_MACHINES_AND_BENCHMARKS),
}

# Loaded here because an engine in a namespace may not load modules. Built-in ones are skipped.
MODULES: Final = ("br_netfilter", "overlay", "veth", "vxlan", "xt_addrtype", "xt_conntrack", "xt_MASQUERADE")

#: Tries, in throwaway namespaces, what a lab host needs from the kernel.
_PROBE: Final = """
try() { "$@" || { echo "failed: $*" >&2; exit 1; }; }
try ip link add probe0 type bridge
try ip link add probe1 type veth peer name probe2
try ip link add probe3 type vxlan id 1 dstport 4789
try iptables -w -t nat -A POSTROUTING -j MASQUERADE
try test -c /dev/net/tun
try test -w /sys/fs/cgroup -o -w /sys/fs/cgroup/devices
try mount -t tmpfs tmpfs /tmp
try mkdir /tmp/upper /tmp/work
try mount -t overlay -o lowerdir=/etc,upperdir=/tmp/upper,workdir=/tmp/work overlay /etc
"""


def find_program(name: str) -> str | None:
    """Search the PATH, and the directories that sudo or su may have dropped from it."""
    return shutil.which(name, path=_search_path())


def find_busybox() -> Path | None:
    """Return a statically linked busybox, which is the content of the lab's container image."""
    for path in (find_program("busybox"), *CACHE.glob("busybox-static/**/bin/busybox")):
        if path and _run("ldd", str(path)).returncode != 0:
            return Path(path)
    return None


def unmet() -> str | None:
    """Return why lab hosts cannot run here, or None if they can."""
    if reason := _check_privileges():
        return reason
    missing = [name for name in (*_PROGRAMS, "docker") if not find_program(name)]
    if not find_busybox():
        missing.append("a statically linked busybox")
    if missing:
        return f"lab hosts need {', '.join(missing)}"
    return _probe(_PROBE)


def provide(target: str) -> str | None:
    """Install what is missing, if there is apt. Return why lab hosts cannot run, or None."""
    if reason := _check_privileges():
        return reason
    if find_program("apt-get"):
        try:
            _install_missing(_PACKAGES[target])
        except subprocess.CalledProcessError as error:
            return f"`{' '.join(error.cmd)}` failed; no package was removed"
    elif _PACKAGES[target]:
        sys.stderr.write(f"needs: no apt; some tests need the equivalents of {' '.join(_PACKAGES[target])}\n")
    for module in MODULES:
        _run("modprobe", "-q", module)
    return unmet()


def _check_privileges() -> str | None:
    return _probe("true") if os.geteuid() == 0 else "lab hosts need root"


def _probe(script: str) -> str | None:
    result = _run("unshare", "--net", "--mount", "--pid", "--fork", "sh", "-c", script)
    return f"lab hosts cannot run here: {' '.join(result.stderr.split())}" if result.returncode else None


def _install_missing(packages: tuple[str, ...]) -> None:
    missing = [package for program, package in _PROGRAMS.items() if not find_program(program)]
    if "docker.io" in missing and any(map(os.path.exists, _OTHER_ENGINES)):
        return
    listed = _run("dpkg-query", "-W", "-f", "${Package} ${db:Status-Status}\n").stdout.splitlines()
    missing += [package for package in packages if f"{package} installed" not in listed]
    if not find_program("busybox"):
        missing.append("busybox-static")
    if missing or not find_busybox():
        _apt("update")
    if missing:
        _install(*missing)
    if "docker.io" in missing and not find_program("docker"):
        _install("docker-cli")  # a separate package since Debian 13
    if not find_busybox():
        _unpack_busybox()


def _install(*packages: str) -> None:
    sys.stderr.write(f"needs: installing {' '.join(packages)}\n")
    _apt("install", "--no-remove", "--no-upgrade", "--no-install-recommends", *packages)


def _unpack_busybox() -> None:
    """Installing busybox-static would replace the package busybox."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as directory:
        _apt("download", "-oAPT::Sandbox::User=root", "busybox-static", directory=directory)
        (package,) = Path(directory).glob("*.deb")
        subprocess.run(["dpkg", "-x", str(package), str(CACHE / "busybox-static")], check=True)


def _apt(*arguments: str, directory: str | None = None) -> None:
    subprocess.run(
        ["apt-get", "-qqy", "-oDpkg::Use-Pty=0", *arguments],
        check=True,
        cwd=directory,
        env={**os.environ, "PATH": _search_path(), "DEBIAN_FRONTEND": "noninteractive"},
        stdin=subprocess.DEVNULL,
        stdout=sys.stderr,
    )


def _run(*command: str) -> subprocess.CompletedProcess[str]:
    """A missing program counts as a failed one."""
    return subprocess.run(["env", f"PATH={_search_path()}", *command], capture_output=True, text=True)


def _search_path() -> str:
    return os.pathsep.join((*os.get_exec_path(), *SYSTEM_PATH))


def main(arguments: list[str]) -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("target", nargs="?", choices=_PACKAGES, default="test")
    if reason := provide(parser.parse_args(arguments).target):
        sys.stdout.write(f"{reason}\n")
    return 1 if reason else 0


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
