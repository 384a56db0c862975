"""Text of the systemd units, and the commands in them. No I/O.

At boot, the plugin's sockets must listen before Docker starts, because Docker waits 15 s for a driver that
does not answer. Router and plugin start before Docker too, but Docker does not wait for them, and it starts
even if they fail.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from weave_cli.base.control_socket import ROUTER_DIRECTORY, control_socket
from weave_cli.base.names import (
    GLOBAL_DRIVER,
    IPTABLES_LOCK,
    MESH_DRIVER,
    PLUGIN_SOCKET_DIRECTORY,
    PLUGIN_STATE,
    TUN_CONTROL,
)
from weave_cli.base.settings import RESTARTED

if TYPE_CHECKING:
    from weave_cli.deploy.launch_options import Daemon

ROUTER_UNIT: Final = "weave-router.service"
PLUGIN_UNIT: Final = "weave-plugin.service"
SOCKET_UNIT: Final = "weave-plugin.socket"
UNITS: Final = {"router": ROUTER_UNIT, "plugin": PLUGIN_UNIT}
#: A drop-in for Docker's own unit.
DROP_IN: Final = "docker.service.d/weave.conf"

#: Takes the place of the volume. Weave Net for Kubernetes uses /var/lib/weave.
SERVICE_STATE: Final = "/var/lib/weave-service"
SERVICE_PASSWORD: Final = f"{SERVICE_STATE}/password"

_HEAD: Final = "# Written by `weave install-service`.\n[Unit]"

#: Below /run: where /etc/resolv.conf may be a link to.
_RESOLVERS: Final = ("systemd/resolve", "NetworkManager", "resolvconf", "netconfig", "connman")
#: The router parses what other hosts send. It runs as root, who owns the sockets of Docker and systemd
#: and the host's files: so it gets a /run of its own, and can write little else. See systemd.exec(5).
_ROUTER_SANDBOX: Final = f"""\
TemporaryFileSystem=/run
RuntimeDirectory={ROUTER_DIRECTORY.removeprefix("/run/")}
RuntimeDirectoryPreserve=yes
BindPaths={ROUTER_DIRECTORY} -{IPTABLES_LOCK}
BindReadOnlyPaths={" ".join(f"-/run/{name}" for name in _RESOLVERS)}
InaccessiblePaths=-{SERVICE_STATE}/{PLUGIN_STATE}
ProtectSystem=strict
ProtectHome=read-only
ProtectControlGroups=yes
ProtectKernelTunables=yes
ReadWritePaths=/proc/sys/net
DevicePolicy=closed
DeviceAllow={TUN_CONTROL} rw
RestrictNamespaces=yes
SystemCallFilter=~@mount @debug open_by_handle_at process_vm_writev
SystemCallErrorNumber=EPERM"""

#: StartLimit: give up a broken service and its sockets after half a minute, so Docker's calls fail at once.
#: Type=exec: Docker starts at the same time; its calls wait in the sockets. The order matters for shutdown:
#: the services run until Docker has stopped.
#: CAP_DAC_READ_SEARCH: to read an installation below a home directory.
_SERVICE: Final = f"""{_HEAD}
Description={{description}}
Documentation=man:systemd.service(5)
{{dependencies}}
Before=docker.service
StartLimitIntervalSec=60
StartLimitBurst=20

[Service]
Type=exec
ExecStart={{command}}
StateDirectory={SERVICE_STATE.rpartition("/")[2]}
StateDirectoryMode=0700
CapabilityBoundingSet={{capabilities}} CAP_DAC_READ_SEARCH
NoNewPrivileges=yes
LimitNOFILE=65536
Restart={{restart}}
TimeoutStopSec=10
{{more}}

[Install]
WantedBy=multi-user.target
"""

#: RemoveOnStop: a socket file without listener costs Docker 15 s per call.
_SOCKETS: Final = f"""{_HEAD}
Description=Sockets on which Docker calls the network plugin of weave
Documentation=man:systemd.service(5)
Before=docker.service

[Socket]
ListenStream={PLUGIN_SOCKET_DIRECTORY}/{MESH_DRIVER}.sock
ListenStream={PLUGIN_SOCKET_DIRECTORY}/{GLOBAL_DRIVER}.sock
SocketMode=0600
DirectoryMode=0700
RemoveOnStop=yes

[Install]
WantedBy=sockets.target
"""

#: No Wants: services that `weave stop` disabled must stay disabled.
#: Docker waits for drivers that do not answer yet; a timeout would kill it again and again.
_DOCKER: Final = f"""{_HEAD}
After={{units}}

[Service]
TimeoutStartSec=0
"""


def make_units(
    daemons: Iterable[Daemon], docker_socket: str, installed: Iterable[str] = ()
) -> dict[str, str]:
    """File names below the systemd directory -> contents. installed: names of units that stay."""
    units = {}
    for daemon in daemons:
        if daemon.component == "router":
            units[ROUTER_UNIT] = _router(daemon)
        else:
            units |= {PLUGIN_UNIT: _plugin(daemon, docker_socket), SOCKET_UNIT: _SOCKETS}
    return units | {DROP_IN: _DOCKER.format(units=" ".join(sorted({*units, *installed} - {DROP_IN})))}


def _router(router: Daemon) -> str:
    restarted = f"Environment={RESTARTED}=yes\n" if router.restarts else ""
    return _service(
        router,
        *([] if router.password is None else [f"--password-file={SERVICE_PASSWORD}"]),
        f"--state-dir={SERVICE_STATE}",
        "--resolv-conf=/etc/resolv.conf",
        f"--control-socket={control_socket(router.http_address, ROUTER_DIRECTORY)}",
        description="Router of the weave network",
        # Containers, too, start after the network is up.
        dependencies="Wants=network-online.target\nAfter=network-online.target firewalld.service",
        capabilities="CAP_NET_ADMIN CAP_NET_RAW CAP_NET_BIND_SERVICE CAP_SETUID CAP_SETGID CAP_KILL",
        # Not the plugin's working directory: Python imports from there, and the router can write there.
        more=f"{restarted}WorkingDirectory={SERVICE_STATE}\n{_ROUTER_SANDBOX}",
    )


def _plugin(plugin: Daemon, docker_socket: str) -> str:
    return _service(
        plugin,
        f"--journal={SERVICE_STATE}/{PLUGIN_STATE}/plugin.db",
        description="Docker network plugin of weave",
        dependencies=f"Requires={SOCKET_UNIT}\nAfter={SOCKET_UNIT}",
        capabilities="CAP_NET_ADMIN CAP_NET_RAW",
        more=f"Environment={_quoted(f'DOCKER_HOST=unix://{docker_socket}')}",
    )


def _service(daemon: Daemon, *arguments: str, **fields: str) -> str:
    program = (sys.executable, "-m", f"weave_cli.{daemon.component}")
    command = (*program, *daemon.arguments, f"--http-addr={daemon.http_address}", *arguments, *daemon.peers)
    return _SERVICE.format(
        command=" ".join(map(_quoted, command)).replace("$", "$$"),  # only commands have variables
        restart="always\nRestartSec=1" if daemon.restarts else "no",
        **fields,
    )


def _quoted(word: str) -> str:
    """Quote for systemd, with its specifiers."""
    return '"' + word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%") + '"'


def read_command(unit: str) -> tuple[str, ...]:
    """The command in a unit that we wrote, or an empty tuple."""
    prefix = "ExecStart="
    line = next((one for one in unit.splitlines() if one.startswith(prefix)), prefix)
    return tuple(
        word.replace("%%", "%").replace("$$", "$") for word in shlex.split(line.removeprefix(prefix))
    )


def restarts(unit: str) -> bool:
    return "Restart=no" not in unit.splitlines()
