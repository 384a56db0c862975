"""firewalld, ufw and nft for lab hosts: Debian's packages, unpacked, never installed on the machine."""

from __future__ import annotations

import fcntl
import os
import shutil
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Final

from tests.lab.harness import debian
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.needs import CACHE

# Includes the libraries that a minimal installation lacks.
_PACKAGES: Final = (
    "firewalld",
    "libedit2",
    "libjansson4",
    "libnftables1",
    "nftables",
    "python3-firewall",
    "python3-nftables",
    "ufw",
)
_CONFIGURATION: Final = "/etc/firewalld /etc/ufw /etc/default/ufw"
_ACTIONS: Final = "usr/share/polkit-1/actions/org.fedoraproject.FirewallD1"


@contextmanager
def firewalls_on(host: LabHost, *, with_nft: bool = True) -> Iterator[None]:
    """Make the firewall programs and their configuration available on the host temporarily.

    with_nft: doctor needs that program to probe nftables, but it makes the launch build another image.
    """
    install_firewalls(host)
    if not with_nft:
        host.run("mount --bind /dev/null /usr/sbin/nft")
    try:
        yield
    finally:
        host.replace()  # discards all rules and mounts, and the image that a launch has built with nft


def install_firewalls(host: LabHost) -> None:
    """Like `firewalls_on`, for a host that is replaced anyway."""
    root = _prepare()
    host.run(
        f"mount -t overlay overlay -o lowerdir={root}/usr:/usr /usr"
        f" && cd {root} && cp -a --parents $(echo {_CONFIGURATION} | sed 's#/etc#etc#g') /"
    )


def run_nft(host: LabHost, arguments: str) -> str:
    """Run nft on a host that does not have it."""
    return host.run(f"{find_nft()} {arguments}")


def find_nft() -> str:
    """Return a command that runs the unpacked nft."""
    root = _prepare()
    (libraries,) = root.glob("usr/lib/*-linux-gnu")
    return f"env LD_LIBRARY_PATH={libraries} {root}/usr/sbin/nft"


def start_firewalld(host: LabHost) -> None:
    """Start the system D-Bus and firewalld, and wait until firewalld is running."""
    host.run(
        "mkdir -p /run/dbus; [ -S /run/dbus/system_bus_socket ] || dbus-daemon --system --fork --nopidfile;"
        " firewalld --nofork --nopid >/var/log/firewalld.log 2>&1 &"
    )
    # Not by polling firewall-cmd: each start of it competes with firewalld for half a second of CPU time.
    ask = (
        "dbus-send --system --print-reply --dest=org.fedoraproject.FirewallD1 /org/fedoraproject/FirewallD1"
        " org.freedesktop.DBus.Properties.Get string:org.fedoraproject.FirewallD1 string:state"
    )
    until(lambda: '"RUNNING"' in host.run(f"{ask} || cat /var/log/firewalld.log"), 120, "firewalld runs")


def stop_firewalld(host: LabHost) -> None:
    """Stop firewalld, which removes its rules."""
    host.run("pkill -x firewalld && timeout 10 sh -c 'while pgrep -x firewalld; do sleep 0.1; done'")


def _prepare() -> Path:
    """The directory that the packages are unpacked in."""
    root = CACHE / "firewalls"
    CACHE.mkdir(parents=True, exist_ok=True)
    with open(CACHE / "firewalls.lock", "w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        if not root.exists():
            work = root.with_name("firewalls.new")
            shutil.rmtree(work, ignore_errors=True)
            apt = root.with_name("firewalls.apt")
            shutil.rmtree(apt, ignore_errors=True)
            debian.unpack(_PACKAGES, debian.find_release(), work, apt)
            shutil.rmtree(apt)
            _configure(work)
            os.rename(work, root)
    return root


def _configure(root: Path) -> None:
    """Do what the packages' install scripts would do."""
    (root / f"{_ACTIONS}.policy").symlink_to(f"{Path(_ACTIONS).name}.server.policy.choice")
    shutil.copytree(root / "lib", root / "usr/lib", dirs_exist_ok=True)
    for file in (root / "usr/share/ufw").glob("**/*.*"):
        if file.suffix in (".rules", ".init", ".conf"):
            shutil.copy(file, root / "etc/ufw")
