"""The table of commands: their modules, their groups in `weave help`, and suggestions for typos.

Each module is imported when its command runs, so that `weave dns-args` does not load the code of `weave
launch`. The summaries repeat the first line of each command's help; a test compares them.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final, NamedTuple

from weave_cli.base.constants import CONFIG_DIRECTORY, ROUTER_CONTAINER
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError


class CommandEntry(NamedTuple):
    """The module that declares a command, and the command's summary in `weave help`."""

    module: str
    summary: str = ""


GROUPS: Final[Mapping[str, Mapping[str, CommandEntry]]] = {
    "Hosts": {
        "launch": CommandEntry("launch.commands", "Start weave on this host, or join a mesh"),
        "invite": CommandEntry("members.commands", "Print the command with which another host joins"),
        "connect": CommandEntry("commands.peers", "Add peers to connect to"),
        "relaunch": CommandEntry("launch.commands", "Change options, or upgrade the running daemons"),
        "stop": CommandEntry("launch.stop_commands", "Stop weave on this host"),
        "reset": CommandEntry("launch.stop_commands", "Leave the mesh and remove weave's daemons and data"),
        "revoke": CommandEntry("members.commands", "Lock a host out of an encrypted mesh"),
        "forget": CommandEntry("commands.peers", "Stop trying to connect to peers"),
        "rmpeer": CommandEntry("commands.peers", "Take over the addresses of permanently removed hosts"),
        "rejoin": CommandEntry("commands.peers", "Bring a copied or removed host back into the mesh"),
        "prime": CommandEntry("commands.peers", "Wait until addresses can be allocated"),
    },
    "Networks": {
        "place": CommandEntry("place.command", "Choose which Compose services run on this host"),
        "network": CommandEntry("commands.network", "Create, list or remove networks shared by all hosts"),
        "discovery": CommandEntry(
            "commands.discovery", "Let Traefik or Prometheus find containers on all hosts"
        ),
        "expose": CommandEntry("commands.expose", "Let this host reach the containers of a network"),
        "hide": CommandEntry("commands.expose", "Remove the addresses that 'weave expose' gave this host"),
        "forward": CommandEntry("forward.command", "Forward a local port to a container on any host"),
    },
    "Names": {
        "dns-default": CommandEntry(
            "dns_default.command", "Make weaveDNS the default name server of containers"
        ),
        "dns-args": CommandEntry("commands.dns", "Print the 'docker run' options that enable weaveDNS"),
        "dns-lookup": CommandEntry("commands.dns", "Look up a name in weaveDNS"),
        "dns-add": CommandEntry("commands.dns", "Add a name to weaveDNS"),
        "dns-remove": CommandEntry("commands.dns", "Remove names from weaveDNS"),
    },
    "State": {
        "status": CommandEntry("status.command", "Show the state of this host and of the mesh"),
        "ps": CommandEntry("commands.ps", "List containers with their weave addresses"),
        "doctor": CommandEntry("doctor.command", "Find problems on this host and between hosts"),
        "connectivity": CommandEntry("doctor.connectivity.command", "Test connections between containers"),
        "report": CommandEntry("status.command", "Print the full state of the router as JSON"),
        "version": CommandEntry("setup", "Show the versions of weave and its daemons"),
    },
    "Single daemons": {
        "launch-router": CommandEntry("launch.commands", "Start the router only"),
        "launch-plugin": CommandEntry("launch.commands", "Start the network plugin only"),
        "launch-proxy": CommandEntry("launch.commands", "Start the Docker API proxy only"),
        "stop-router": CommandEntry("launch.stop_commands", "Stop the router only"),
        "stop-plugin": CommandEntry("launch.stop_commands", "Stop the network plugin only"),
        "stop-proxy": CommandEntry("launch.stop_commands", "Stop the Docker API proxy only"),
    },
    "Containers without --net": {
        "env": CommandEntry(
            "launch.proxy_commands", "Print the shell command that points docker at the proxy"
        ),
        "config": CommandEntry("launch.proxy_commands", "Print the option that points docker at the proxy"),
        "run": CommandEntry("commands.run", "Run a container in the background on the weave network"),
        "attach": CommandEntry("commands.attach", "Attach a running container to the weave network"),
        "detach": CommandEntry("commands.attach", "Remove weave addresses from a running container"),
        "start": CommandEntry("commands.run", "Start a stopped container and attach it to the network"),
        "restart": CommandEntry("commands.run", "Restart a container and keep its addresses"),
    },
    "Installation": {
        "install-service": CommandEntry("launch.commands", "Run the router and plugin as systemd services"),
        "setup": CommandEntry("setup", "Build the image for the router, plugin and proxy"),
        "completion": CommandEntry("setup", "Print the completion script for a shell"),
        "help": CommandEntry("setup", "Show help for weave or a command"),
    },
}

#: Name -> entry, in the order of `weave help --all`.
COMMANDS: Final[Mapping[str, CommandEntry]] = {
    name: entry for group in GROUPS.values() for name, entry in group.items()
}

#: Key of click's `Context.meta`: whether the help lists all commands.
ALL_COMMANDS: Final = "weave.all_commands"

#: The commands that `weave --help` lists. It must fit on one screen.
EVERYDAY: Final = frozenset({
    "launch", "invite", "connect", "relaunch", "stop", "reset", "revoke",
    "place", "network", "discovery", "expose", "forward", "dns-args",
    "status", "ps", "doctor", "connectivity", "version", "launch-router", "launch-plugin", "env",
})  # fmt: skip

#: Commands that `weave help --all` does not list: steps of other commands, and removed commands.
HIDDEN: Final[Mapping[str, CommandEntry]] = {
    "setup-cni": CommandEntry("commands.hidden"),
    "create-bridge": CommandEntry("commands.hidden"),
    "attach-bridge": CommandEntry("commands.hidden"),
    "attach-router": CommandEntry("commands.hidden"),
    "bridge-type": CommandEntry("commands.hidden"),
    "docker-bridge-ip": CommandEntry("commands.dns"),
    "proxy-env": CommandEntry("launch.proxy_commands"),
    "proxy-config": CommandEntry("launch.proxy_commands"),
    "store-placement": CommandEntry("place.command"),
    "launch-dns": CommandEntry("commands.hidden"),
    "stop-dns": CommandEntry("commands.hidden"),
}

#: Commands of docker, tailscale, cilium, linkerd and Kubernetes -> the weave command that does the same.
ALIASES: Final[Mapping[str, str]] = {
    "check": "doctor", "diagnose": "doctor", "health": "doctor",
    "connections": "status connections", "ipam": "status ipam", "peers": "status peers",
    "targets": "status targets", "topology": "status topology", "dns": "status dns",
    "hosts": "status", "host": "status", "nodes": "status", "node": "status",
    "members": "status members", "services": "status services", "containers": "status services",
    "disconnect": "forget", "join": "launch --join TOKEN",
    "down": "stop", "up": "launch", "init": "launch", "install": "launch",
    "info": "status", "inspect": "report", "ls": "ps", "list": "ps", "ip": "ps",
    "kill": "stop", "leave": "reset", "uninstall": "reset",
    "lookup": "dns-lookup", "resolve": "dns-lookup", "nslookup": "dns-lookup",
    "port-forward": "forward", "compose": "place",
    "net": "network", "networks": "network ls",
    "ping": "connectivity test", "netcheck": "connectivity test", "test": "connectivity test",
    "pull": "setup", "upgrade": "relaunch", "update": "relaunch", "set": "relaunch",
    "service": "install-service", "systemd": "install-service",
    "proxy": "launch-proxy", "plugin": "launch-plugin", "router": "launch-router",
}  # fmt: skip

_REMOVAL: Final = (
    "To remove a host, run 'weave reset' on it. If it is lost, see what removing it would do:\n"
    "In an encrypted mesh: weave revoke --dry-run HOST\n"
    "Without encryption: weave rmpeer --dry-run HOST"
)
_BACKUP: Final = (
    f"A host's backup is a copy of {CONFIG_DIRECTORY}, which holds its secrets.\n"
    "The steps to make and restore one are in the manual, in docs/guides/backup.md."
)
#: Tasks that no single command does.
_TASKS: Final = {
    "rm": _REMOVAL,
    "remove": _REMOVAL,
    "delete": _REMOVAL,
    "backup": _BACKUP,
    "restore": _BACKUP,
}


def suggest_command(name: str) -> str | None:
    """Return the command line that the user probably meant, such as `weave status`."""
    name = name.lower()
    if name in ("log", "logs"):
        from weave_cli.deploy.systemd.services import format_log_command  # too heavy for help and completion

        return format_log_command(ROUTER_CONTAINER)
    match = ALIASES.get(name)
    if match is None:
        from difflib import get_close_matches  # only typos need it

        close = get_close_matches(name, list(COMMANDS), n=1, cutoff=0.7)
        match = close[0] if close else None
    return None if match is None else f"weave {match}"


def unknown_command(name: str) -> UsageError:
    """Build the error for an unknown command."""
    suggested = suggest_command(name)
    advice = _TASKS.get(name.lower()) or (suggested and f"Did you mean '{suggested}'?")
    hint = "\n".join(filter(None, (advice, "Run 'weave help --all' for a list of commands.")))
    return UsageError(f"unknown command: {name}", hint=hint, code=Code.UNKNOWN_COMMAND)
