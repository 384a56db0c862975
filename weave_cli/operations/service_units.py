"""Text of the systemd units, and the commands in them. No I/O.

At boot, the plugin's sockets must listen before Docker starts, because Docker waits 15 s for a driver that
does not answer. Router and plugin start before Docker too, but Docker does not wait for them, and it starts
even if they fail.
"""

from __future__ import annotations

import shlex
import sys
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Final

from weave_cli.containers.specs import FOLLOW_NAMES, RESOLVER_FILE
from weave_cli.contracts.control_socket import ROUTER_DIRECTORY, control_socket
from weave_cli.names import (
    GLOBAL_DRIVER,
    IPTABLES_LOCK,
    MESH_DRIVER,
    PASSWORD_FILE,
    PLUGIN_SOCKET_DIRECTORY,
    PLUGIN_STATE,
    STATE_DIRECTORY,
    TUN_CONTROL,
)
from weave_cli.settings import RESTARTED

ROUTER_UNIT: Final = "weave-router.service"
PLUGIN_UNIT: Final = "weave-plugin.service"
SOCKET_UNIT: Final = "weave-plugin.socket"
#: A drop-in for Docker's own unit.
DROP_IN: Final = "docker.service.d/weave.conf"

#: Takes the place of the volume. Weave Net for Kubernetes uses /var/lib/weave.
SERVICE_STATE: Final = "/var/lib/weave-service"
SERVICE_PASSWORD: Final = f"{SERVICE_STATE}/password"
SERVICE_JOURNAL: Final = f"{SERVICE_STATE}/{PLUGIN_STATE}/plugin.db"

_HEAD: Final = "# Written by `weave install-service`.\n"
_DOCUMENTATION: Final = "Documentation=man:systemd.service(5)"

#: To read an installation below a home directory.
_READS_ANYWHERE: Final = "CAP_DAC_READ_SEARCH"
_ROUTER_RIGHTS: Final = (
    f"CAP_NET_ADMIN CAP_NET_RAW CAP_NET_BIND_SERVICE CAP_SETUID CAP_SETGID CAP_KILL {_READS_ANYWHERE}"
)
_PLUGIN_RIGHTS: Final = f"CAP_NET_ADMIN CAP_NET_RAW {_READS_ANYWHERE}"

#: Below /run: where /etc/resolv.conf may be a link to.
_RESOLVERS: Final = ("systemd/resolve", "NetworkManager", "resolvconf", "netconfig", "connman")
#: The router parses what other hosts send. It runs as root, who owns the sockets of Docker and systemd
#: and the host's files: so it gets a /run of its own, and can write little else. See systemd.exec(5).
_ROUTER_SANDBOX: Final = (
    "TemporaryFileSystem=/run",
    f"RuntimeDirectory={ROUTER_DIRECTORY.removeprefix('/run/')}",
    "RuntimeDirectoryPreserve=yes",
    f"BindPaths={ROUTER_DIRECTORY} -{IPTABLES_LOCK}",
    f"BindReadOnlyPaths={' '.join(f'-/run/{name}' for name in _RESOLVERS)}",
    f"InaccessiblePaths=-{SERVICE_STATE}/{PLUGIN_STATE}",
    "ProtectSystem=strict",
    "ProtectHome=read-only",
    "ProtectControlGroups=yes",
    "ProtectKernelTunables=yes",
    "ReadWritePaths=/proc/sys/net",
    "DevicePolicy=closed",
    f"DeviceAllow={TUN_CONTROL} rw",
    "RestrictNamespaces=yes",
    "SystemCallFilter=~@mount @debug open_by_handle_at process_vm_writev",
    "SystemCallErrorNumber=EPERM",
)

#: Prefixes of arguments that differ between containers and services.
_OF_PLACE: Final = (
    "--password-file=", "--resolv-conf=", "--state-dir=", "--dns-address-may-come", "--journal=",
    "--http-addr=", "--control-socket=", "--dns-follows-bridge", FOLLOW_NAMES,
)  # fmt: skip


@dataclass(frozen=True, slots=True, kw_only=True)
class ServicePlan:
    """Full commands of the services, with the interpreter; plugin: None if it is not wanted."""

    router: tuple[str, ...]
    plugin: tuple[str, ...] | None
    docker_host: str
    router_restarts: bool = True
    plugin_restarts: bool = True
    """Whether they restart after crashes and at boot."""


def router_service_command(command: Sequence[str]) -> tuple[str, ...]:
    options, peers = _split(command)
    return (
        *(sys.executable, "-m", "weave_cli.router"),
        *options,
        *([f"--password-file={SERVICE_PASSWORD}"] if has_password_file(command) else []),
        f"--state-dir={SERVICE_STATE}",
        "--resolv-conf=/etc/resolv.conf",
        f"--http-addr={find_http_address(command)}",
        f"--control-socket={control_socket(find_http_address(command), ROUTER_DIRECTORY)}",
        *_follow_bridge(options),
        *peers,
    )


def router_container_arguments(command: Sequence[str]) -> tuple[str, ...]:
    """Arguments for the router's container, from its service; it resumes with the last peers."""
    options, _ = _split(command)
    return (
        *(one for one in options if one != "--resume"),
        *([f"--password-file={PASSWORD_FILE}"] if has_password_file(command) else []),
        f"--resolv-conf={RESOLVER_FILE}",
        FOLLOW_NAMES,
        f"--http-addr={find_http_address(command)}",
        f"--control-socket={control_socket(find_http_address(command), STATE_DIRECTORY)}",
        f"--control-socket={control_socket(find_http_address(command), ROUTER_DIRECTORY)}",
        *_follow_bridge(options),
        "--resume",
    )


def _follow_bridge(options: Sequence[str]) -> list[str]:
    """Routers of earlier versions were not told to."""
    return [] if "--no-dns" in options else ["--dns-follows-bridge"]


def plugin_service_command(command: Sequence[str], *, http_address: str) -> tuple[str, ...]:
    options, _ = _split(command)
    return (
        *(sys.executable, "-m", "weave_cli.plugin"),
        *options,
        f"--http-addr={http_address}",
        f"--journal={SERVICE_JOURNAL}",
    )


def plugin_container_arguments(command: Sequence[str]) -> tuple[str, ...]:
    return tuple(_split(command)[0])


def has_password_file(command: Sequence[str]) -> bool:
    return any(word.startswith("--password-file=") for word in command)


def find_http_address(command: Sequence[str]) -> str:
    prefix = "--http-addr="
    return next(word.removeprefix(prefix) for word in command if word.startswith(prefix))


def write_units(plan: ServicePlan) -> dict[str, str]:
    """File names below the systemd directory -> contents."""
    units = {ROUTER_UNIT: _router(plan)}
    if plan.plugin is not None:
        units |= {PLUGIN_UNIT: _plugin(plan, plan.plugin), SOCKET_UNIT: _sockets()}
    return units | {DROP_IN: _docker_drop_in(units)}


def read_command(unit: str) -> tuple[str, ...]:
    """The command in a unit that we wrote, or an empty tuple."""
    prefix = "ExecStart="
    line = next((one for one in unit.splitlines() if one.startswith(prefix)), prefix)
    return tuple(
        word.replace("%%", "%").replace("$$", "$") for word in shlex.split(line.removeprefix(prefix))
    )


def restarts(unit: str) -> bool:
    return "Restart=no" not in unit.splitlines()


def _split(command: Sequence[str]) -> tuple[list[str], list[str]]:
    """Options that are the same for containers and services, and peers."""
    module = next((place for place, word in enumerate(command) if word == "-m"), -1)
    words = [word for word in command[module + 2 :] if not word.startswith(_OF_PLACE)]
    return [one for one in words if one.startswith("--")], [one for one in words if not one.startswith("--")]


def _router(plan: ServicePlan) -> str:
    return _HEAD + "\n".join(
        (
            "[Unit]",
            "Description=Router of the weave network",
            _DOCUMENTATION,
            # Containers, too, start after the network is up.
            "Wants=network-online.target",
            "After=network-online.target firewalld.service",
            "Before=docker.service",
            *_limits(),
            "",
            "[Service]",
            *_service(plan.router, _ROUTER_RIGHTS, has_restart=plan.router_restarts),
            *([f"Environment={RESTARTED}=yes"] if plan.router_restarts else []),
            # Not for the plugin: Python imports from there, and the router can write there.
            f"WorkingDirectory={SERVICE_STATE}",
            *_ROUTER_SANDBOX,
            "",
            "[Install]",
            "WantedBy=multi-user.target",
            "",
        )
    )


def _plugin(plan: ServicePlan, command: Sequence[str]) -> str:
    return _HEAD + "\n".join(
        (
            "[Unit]",
            "Description=Docker network plugin of weave",
            _DOCUMENTATION,
            f"Requires={SOCKET_UNIT}",
            f"After={SOCKET_UNIT}",
            "Before=docker.service",
            *_limits(),
            "",
            "[Service]",
            *_service(command, _PLUGIN_RIGHTS, has_restart=plan.plugin_restarts),
            f"Environment={_quoted(f'DOCKER_HOST={plan.docker_host}', has_variables=False)}",
            "",
            "[Install]",
            "WantedBy=multi-user.target",
            "",
        )
    )


def _sockets() -> str:
    return _HEAD + "\n".join(
        (
            "[Unit]",
            "Description=Sockets on which Docker calls the network plugin of weave",
            _DOCUMENTATION,
            "Before=docker.service",
            "",
            "[Socket]",
            *(f"ListenStream={PLUGIN_SOCKET_DIRECTORY}/{name}.sock" for name in (MESH_DRIVER, GLOBAL_DRIVER)),
            "SocketMode=0600",
            "DirectoryMode=0700",
            # A socket file without listener costs Docker 15 s per call.
            "RemoveOnStop=yes",
            "",
            "[Install]",
            "WantedBy=sockets.target",
            "",
        )
    )


def _docker_drop_in(units: Iterable[str]) -> str:
    names = " ".join(sorted(units))
    return _HEAD + "\n".join(
        (
            "[Unit]",
            # No Wants: services that `weave stop` disabled must stay disabled.
            f"After={names}",
            "",
            "[Service]",
            # Docker waits for drivers that do not answer yet; a timeout here would kill it again and again.
            "TimeoutStartSec=0",
            "",
        )
    )


def _limits() -> tuple[str, ...]:
    """Give up a broken service and its sockets after half a minute, so that Docker's calls fail at once."""
    return ("StartLimitIntervalSec=60", "StartLimitBurst=20")


def _service(command: Sequence[str], rights: str, *, has_restart: bool) -> tuple[str, ...]:
    return (
        # Docker starts at the same time; its calls wait in the sockets. The order matters for shutdown: the
        # services run until Docker has stopped.
        "Type=exec",
        f"ExecStart={' '.join(map(_quoted, command))}",
        f"StateDirectory={SERVICE_STATE.rpartition('/')[2]}",
        "StateDirectoryMode=0700",
        f"CapabilityBoundingSet={rights}",
        "NoNewPrivileges=yes",
        "LimitNOFILE=65536",
        *(("Restart=always", "RestartSec=1") if has_restart else ("Restart=no",)),
        "TimeoutStopSec=10",
    )


def _quoted(word: str, *, has_variables: bool = True) -> str:
    """Quote for systemd, with its specifiers and, in commands, variables."""
    escaped = word.replace("\\", "\\\\").replace('"', '\\"').replace("%", "%%")
    if has_variables:
        escaped = escaped.replace("$", "$$")
    return f'"{escaped}"'
