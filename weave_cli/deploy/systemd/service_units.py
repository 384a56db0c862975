"""Generates the systemd units, and reads the commands in them. No I/O.

At boot, the plugin's sockets must listen before Docker starts, because Docker waits 15 s for a driver that
does not respond. Router and plugin start before Docker too, but Docker does not wait for them, and it starts
even if they fail.
"""

from __future__ import annotations

import json
import shlex
import sys
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Final

from weave_cli.base.constants import (
    DISCOVERY_DIRECTORY,
    GLOBAL_DRIVER,
    IPTABLES_LOCK,
    MESH_DRIVER,
    PLUGIN_SOCKET_DIRECTORY,
    PLUGIN_STATE,
    TUN_CONTROL,
    VIRTUAL_DEVICES,
)
from weave_cli.base.control_socket import ROUTER_DIRECTORY, control_socket
from weave_cli.base.settings import RESTARTED
from weave_cli.daemon.plugin_options import CONTAINERS_OPTION
from weave_cli.host.system.discovery_directory import SETTINGS_DIRECTORY

if TYPE_CHECKING:
    from weave_cli.deploy.config.launch_options import Component, Daemon

ROUTER_UNIT: Final = "weave-router.service"
PLUGIN_UNIT: Final = "weave-plugin.service"
SOCKET_UNIT: Final = "weave-plugin.socket"
RECOVERY_UNIT: Final = "weave-recovery.service"
UNITS: Final[dict[Component, str]] = {"router": ROUTER_UNIT, "plugin": PLUGIN_UNIT}
#: A drop-in for Docker's own unit.
DROP_IN: Final = "docker.service.d/weave.conf"

#: Replaces the state volume. Weave Net for Kubernetes uses /var/lib/weave.
SERVICE_STATE: Final = "/var/lib/weave-service"
SERVICE_PASSWORD: Final = f"{SERVICE_STATE}/password"
#: Written by a running router; with it, the next start of the service resumes with the last peers.
SERVICE_SENTINEL: Final = f"{SERVICE_STATE}/restart.sentinel"

#: A command does not show whether these were given or computed, so a comment in the unit has the given ones.
COMPUTED_NAMES: Final = (
    "--nickname",
    "--dns-listen-address",
    "--no-restart",
    "WEAVE_HTTP_CHANGES",
    "WEAVE_CONTAINER_NAME",
)
_GIVEN: Final = "# Given: "

UNIT_HEADER: Final = "# Written by `weave install-service`. To change options, run `weave relaunch`."
_HEAD: Final = f"{UNIT_HEADER}\n[Unit]"
#: Every release has written the first. The others identify a unit that has no comments.
_SIGNATURES: Final = (
    "# Written by `weave install-service`.",
    '"-m" "weave_cli.',
    f"--state-dir={SERVICE_STATE}",
    "Description=Sockets on which Docker calls the network plugin of weave",
)

#: Directories below /run into which /etc/resolv.conf may link, and that of Avahi's socket.
_RESOLVERS: Final = (
    "systemd/resolve",
    "NetworkManager",
    "resolvconf",
    "netconfig",
    "connman",
    "avahi-daemon",
)
#: The router parses untrusted input, and runs as root, which owns the host's files and the sockets of Docker
#: and systemd. So it gets a private /run and a mostly read-only file system. See systemd.exec(5).
_ROUTER_SANDBOX: Final = f"""\
TemporaryFileSystem=/run
RuntimeDirectory={ROUTER_DIRECTORY.removeprefix("/run/")}
RuntimeDirectoryPreserve=yes
StateDirectory={DISCOVERY_DIRECTORY.removeprefix("/var/lib/")}
StateDirectory={SETTINGS_DIRECTORY.removeprefix("/var/lib/")}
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

#: iptables-legacy loads its kernel modules on first use, which the sandbox forbids. `+` runs a command
#: outside the sandbox, and `-` ignores its failure.
_LOAD_MODULES: Final = """\
ExecStartPre=-+/usr/bin/env iptables --wait 5 --list-rules INPUT 1
ExecStartPre=-+/usr/bin/env ip6tables --wait 5 --list-rules INPUT 1"""

#: StartLimit: stop a failing service and its sockets after half a minute, so Docker's calls fail at once.
#: Type=exec: Docker starts at the same time; its calls wait in the sockets. The order matters for shutdown:
#: the services run until Docker has stopped.
#: KillMode: only the daemon gets SIGTERM. It stops its children itself, and reports any other end of one.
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
{_GIVEN}{{given}}
ExecStart={{command}}
StateDirectory={SERVICE_STATE.rpartition("/")[2]}
StateDirectoryMode=0700
CapabilityBoundingSet={{capabilities}} CAP_DAC_READ_SEARCH
NoNewPrivileges=yes
LimitNOFILE=65536
Restart={{restart}}
KillMode=mixed
TimeoutStopSec=10
{{extra}}

[Install]
WantedBy=multi-user.target
"""

#: RemoveOnStop: a socket file without a listener costs Docker 15 s per call.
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
#: Docker waits for drivers that do not respond yet; a timeout would kill it repeatedly.
_DOCKER: Final = f"""{_HEAD}
After={{units}}

[Service]
TimeoutStartSec=0
"""

_RECOVERY: Final = """[Unit]
Description=Repairs an interrupted change of weave's daemons
After=docker.service

[Service]
Type=exec
ExecStart={command}
Environment={variable}

[Install]
WantedBy=multi-user.target
"""


def make_units(
    daemons: Iterable[Daemon],
    docker_socket: str,
    installed: Iterable[str] = (),
    containers_directory: str = "",
) -> dict[str, str]:
    """Return unit files by their path in the systemd directory.

    installed: existing units that are kept. containers_directory: where the plugin must correct /etc/hosts.
    """
    units = {}
    for daemon in daemons:
        if daemon.component == "router":
            units[ROUTER_UNIT] = _format_router_unit(daemon)
        else:
            plugin = _format_plugin_unit(daemon, docker_socket, containers_directory)
            units |= {PLUGIN_UNIT: plugin, SOCKET_UNIT: _SOCKETS}
    return units | {DROP_IN: _DOCKER.format(units=" ".join(sorted({*units, *installed} - {DROP_IN})))}


def _format_router_unit(router: Daemon) -> str:
    restarted = f"Environment={RESTARTED}=yes\n" if router.restarts else ""
    devices = "" if router.password is None else f"\nReadWritePaths=-{VIRTUAL_DEVICES}"
    return _format_service(
        router,
        *([] if router.password is None else [f"--password-file={SERVICE_PASSWORD}"]),
        f"--state-dir={SERVICE_STATE}",
        "--resolv-conf=/etc/resolv.conf",
        f"--control-socket={control_socket(router.http_address, ROUTER_DIRECTORY)}",
        description="Router of the weave network",
        # A container would also start only after the network is up.
        dependencies="Wants=network-online.target\nAfter=network-online.target firewalld.service",
        capabilities="CAP_NET_ADMIN CAP_NET_RAW CAP_NET_BIND_SERVICE CAP_SETUID CAP_SETGID CAP_KILL",
        # Not the plugin's working directory: Python imports from there, and the router can write there.
        extra=f"{restarted}WorkingDirectory={SERVICE_STATE}\n{_LOAD_MODULES}\n{_ROUTER_SANDBOX}{devices}",
    )


def _format_plugin_unit(plugin: Daemon, docker_socket: str, containers_directory: str) -> str:
    return _format_service(
        plugin,
        f"--journal={SERVICE_STATE}/{PLUGIN_STATE}/plugin.db",
        *([f"{CONTAINERS_OPTION}={containers_directory}"] if containers_directory else ()),
        description="Docker network plugin of weave",
        dependencies=f"Requires={SOCKET_UNIT}\nAfter={SOCKET_UNIT}",
        # Another user may own Docker's socket and, with userns-remap, the /etc/hosts of containers.
        # The last two are for changing the MTU inside containers.
        capabilities="CAP_NET_ADMIN CAP_NET_RAW CAP_DAC_OVERRIDE CAP_SYS_ADMIN CAP_SYS_PTRACE",
        extra=f"Environment={_quote(f'DOCKER_HOST=unix://{docker_socket}')}",
    )


def _format_service(daemon: Daemon, *arguments: str, **fields: str) -> str:
    program = (sys.executable, "-m", f"weave_cli.{daemon.component}")
    command = (*program, *daemon.arguments, f"--http-addr={daemon.http_address}", *arguments, *daemon.peers)
    return _SERVICE.format(
        command=_format_command(command),
        given=json.dumps({name: daemon.values[name] for name in COMPUTED_NAMES if name in daemon.values}),
        restart="always\nRestartSec=1" if daemon.restarts else "no",
        **fields,
    )


def make_recovery_unit(arguments: Iterable[str], docker_socket: str) -> str:
    command = _format_command((sys.executable, "-m", *arguments))
    return _RECOVERY.format(command=command, variable=_quote(f"DOCKER_HOST=unix://{docker_socket}"))


def _format_command(command: Iterable[str]) -> str:
    return " ".join(map(_quote, command)).replace("$", "$$")  # only ExecStart expands variables


def _quote(argument: str) -> str:
    """Quote an argument for systemd, and escape its % specifiers."""
    return '"' + argument.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%") + '"'


def is_our_unit(unit: str) -> bool:
    """Whether weave wrote this unit, which may have been edited since."""
    return any(signature in unit for signature in _SIGNATURES)


def read_command(unit: str) -> tuple[str, ...]:
    """Return the command in a unit that weave wrote, or an empty tuple."""
    prefix = "ExecStart="
    lines = unit.replace("\\\n", " ").splitlines()  # an edit may have wrapped the long line
    line = next((line for line in lines if line.startswith(prefix)), prefix)
    return tuple(
        argument.replace("%%", "%").replace("$$", "$") for argument in shlex.split(line.removeprefix(prefix))
    )


def read_given(unit: str) -> dict[str, Any] | None:
    """Return the given values of `COMPUTED_NAMES`; None for a unit from before 0.5.0. Raises ValueError."""
    line = next((line for line in unit.splitlines() if line.startswith(_GIVEN)), None)
    return None if line is None else dict(json.loads(line.removeprefix(_GIVEN)))
