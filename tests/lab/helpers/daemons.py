"""Avahi, dnsmasq, systemd-resolved and sshd for lab hosts: Debian's packages, unpacked and never installed.

They change the host's /etc, so a test that uses them ends with `host.replace()`.
"""

from __future__ import annotations

from typing import Final

from tests.lab.harness import debian
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.needs import CACHE

_ROOT: Final = CACHE / "daemons"
# Each with the libraries that a minimal installation lacks.
_PACKAGES: Final = (
    *("avahi-daemon", "libavahi-common3", "libavahi-core7", "libdaemon0", "libnss-mdns"),
    *("dnsmasq-base", "libjansson4", "libnftables1"),
    *("openssh-server", "libwrap0", "libnsl2"),
    *("systemd-resolved", "libsystemd-shared"),
)

AVAHI: Final = f"{_ROOT}/usr/sbin/avahi-daemon -D --no-chroot --no-rlimits -f /etc/avahi/avahi-daemon.conf"
DNSMASQ_PROGRAM: Final = f"{_ROOT}/usr/sbin/dnsmasq"
#: With the options of Debian's unit.
_DNSMASQ: Final = f"{DNSMASQ_PROGRAM} -x /run/dnsmasq.pid -7 /etc/dnsmasq.d --local-service"
#: Makes `systemctl restart dnsmasq` work in one shell command, on a host without systemd.
SYSTEMCTL: Final = f"""systemctl() {{
    [ "$*" = 'restart dnsmasq' ] || return
    start-stop-daemon --stop --quiet --retry 10 --pidfile /run/dnsmasq.pid --name dnsmasq
    {_DNSMASQ}
}};"""


def install_daemons(host: LabHost) -> None:
    debian.unpack_once(_PACKAGES, _ROOT)
    host.run(f"find {_ROOT} -name '*-linux-gnu' >/etc/ld.so.conf.d/zz-daemons.conf && ldconfig -X -i")
    for user in ("avahi", "sshd", "systemd-resolve"):
        host.run(f"id {user} || useradd --system --no-log-init {user}")
    host.run("rm -rf /etc/avahi /etc/dnsmasq.* && mkdir /etc/avahi /etc/dnsmasq.d")


def start_avahi(host: LabHost) -> None:
    host.run("sed -i 's/^hosts:.*/hosts: files mdns4_minimal [NOTFOUND=return] dns/' /etc/nsswitch.conf")
    host.run("cat >/etc/avahi/avahi-daemon.conf", stdin="[server]\nenable-dbus=no\n")
    host.run(AVAHI)


def start_resolved(host: LabHost) -> None:
    program = next(_ROOT.glob("**/systemd/systemd-resolved"))
    library = next(_ROOT.rglob("libsystemd-shared-*.so"))
    host.run(f"install -D -t /etc/dbus-1/system.d {_ROOT}/usr/share/dbus-1/system.d/*resolve1.conf")
    host.run(
        "mkdir -p /run/dbus /run/systemd;"
        " [ -S /run/dbus/system_bus_socket ] || dbus-daemon --system --fork --nopidfile"
    )
    host.run(f"LD_LIBRARY_PATH={library.parent} {program} >/run/resolved.log 2>&1 &")
    until(
        lambda: host.run("cat /run/resolved.log; busctl list --acquired | grep resolve1"),
        30,
        "systemd-resolved runs",
    )


def add_resolvectl(host: LabHost) -> None:
    library = next(_ROOT.rglob("libsystemd-shared-*.so"))
    script = f'#!/bin/sh\nLD_LIBRARY_PATH={library.parent} exec {_ROOT}/usr/bin/resolvectl "$@"\n'
    host.run("mkdir -p /run/bin && install /dev/stdin /run/bin/resolvectl", stdin=script)
    host.run("mount -t overlay overlay -o lowerdir=/run/bin:/usr/bin /usr/bin")


def start_sshd(host: LabHost, user: str, public_key: str) -> None:
    """Admit a new member of the group `docker`, who has Docker's programs in the PATH, but not weave."""
    host.run(f"useradd --no-log-init --groups docker --home-dir /tmp --password '*' {user}")
    host.run("mkdir -p /run/sshd && ssh-keygen -q -t ed25519 -N '' -f /run/ssh_host_key")
    host.run("cat >/run/authorized_keys", stdin=public_key)
    settings = (
        "HostKey /run/ssh_host_key",
        "AuthorizedKeysFile /run/authorized_keys",
        "PasswordAuthentication no",
        f"SetEnv PATH={':'.join(host.engine.path)}",
    )
    host.run("cat >/run/sshd_config", stdin="\n".join(settings))
    host.run(f"{_ROOT}/usr/sbin/sshd -f /run/sshd_config -E /run/sshd.log")
    until(lambda: host.run("ss -Hlnt 'sport = 22'"), 20, "sshd listens")
