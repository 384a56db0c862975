"""The machines that the tests run on."""

from __future__ import annotations

from dataclasses import dataclass, replace
from itertools import product
from typing import Final, Literal

from tests.machines.architectures import AMD64, ARM64, Architecture

Firewall = Literal["none", "legacy", "firewalld", "ufw", "nftables"]
"""legacy: no firewall, with iptables-legacy. These machines run as user-mode Linux, which is faster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Userland:
    """A Debian release with its Python and its Docker engine."""

    suite: str
    python: str
    engine: str
    packages: tuple[str, ...] = ("docker-cli",)
    """Installed in addition to the common packages."""
    selinux: bool = False
    """Files and containers are labelled. The mode is permissive: the kernel logs what it would deny."""
    architecture: Architecture = AMD64
    oldest_dependencies: bool = False
    """weave gets the oldest versions that pyproject.toml allows, instead of the newest."""

    @property
    def name(self) -> str:
        name = self.suite if self.architecture == AMD64 else f"{self.suite}+{self.architecture.name}"
        if "systemd-resolved" in self.packages:
            name += "+resolved"
        return f"{name}+selinux" if self.selinux else name


@dataclass(frozen=True, slots=True, kw_only=True)
class Row:
    """One machine. `kernel` is a Debian release too: the one that the kernel comes from."""

    userland: Userland
    kernel: str
    firewall: Firewall

    def __str__(self) -> str:
        return f"{self.userland.name}-{LINUX[self.kernel]}-{self.firewall}"


#: The kernels of Debian releases.
LINUX: Final = {"bullseye": "5.10", "bookworm": "6.1", "trixie": "6.12", "sid": "newest"}

DEBIAN_12: Final = Userland(suite="bookworm", python="3.11", engine="20.10", packages=())
DEBIAN_12_RESOLVED: Final = replace(DEBIAN_12, packages=("avahi-daemon", "libnss-mdns", "systemd-resolved"))
DEBIAN_13: Final = Userland(suite="trixie", python="3.13", engine="26.1")
DEBIAN_13_SELINUX: Final = replace(
    DEBIAN_13,
    selinux=True,
    packages=("docker-cli", "policycoreutils", "selinux-policy-default", "selinux-utils"),
)
DEBIAN_UNSTABLE: Final = Userland(suite="sid", python="3.14", engine="28.5", packages=("docker-cli", "mount"))

_FIREWALLS: Final[tuple[Firewall, ...]] = ("none", "firewalld", "ufw", "nftables")

#: firewalld runs there, but Docker does not create its zone.
WITHOUT_DOCKER_ZONE: Final = Row(userland=DEBIAN_UNSTABLE, kernel="trixie", firewall="firewalld")

ROWS: Final = (
    Row(userland=DEBIAN_12, kernel="bullseye", firewall="legacy"),
    Row(userland=DEBIAN_12, kernel="bookworm", firewall="legacy"),
    *(
        Row(userland=DEBIAN_12, kernel=kernel, firewall=firewall)
        for kernel, firewall in product(("bullseye", "bookworm"), _FIREWALLS)
    ),
    Row(userland=DEBIAN_13, kernel="trixie", firewall="none"),
    Row(userland=DEBIAN_13, kernel="trixie", firewall="firewalld"),
    Row(userland=DEBIAN_UNSTABLE, kernel="sid", firewall="none"),
    WITHOUT_DOCKER_ZONE,
)

#: These have tests of their own.
ARM: Final = Row(
    userland=replace(DEBIAN_12, architecture=ARM64, packages=("avahi-daemon", "libnss-mdns")),
    kernel="bookworm",
    firewall="none",
)
SELINUX: Final = Row(userland=DEBIAN_13_SELINUX, kernel="bookworm", firewall="legacy")
TYPICAL: Final = Row(userland=DEBIAN_12_RESOLVED, kernel="bookworm", firewall="ufw")
