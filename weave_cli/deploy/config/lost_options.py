"""Recovers a host's missing configuration from its containers, units, resumer and network.json.

That is also how a host gets its first one if a release before 0.4.0 launched it, which stored none. So this
module reads the daemons' arguments as every release has written them.
"""

from __future__ import annotations

import json
import socket
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from typing import Any, Final, NamedTuple

from weave_cli.base.constants import (
    DOCKER_BRIDGE,
    HTTP_ADDRESS,
    LABEL,
    MESH_PORT,
    NO_UPDATE_LABELS,
    OPTIONS_LABEL,
    ROUTER_CONTAINER,
    TUN_CONTROL,
)
from weave_cli.base.errors import StoreError
from weave_cli.base.host_files import on_host
from weave_cli.base.host_port import split_host_port
from weave_cli.base.password_file import read_password_file
from weave_cli.base.secret_files import (
    CONTAINER_KEY,
    NETWORK_FILE,
    DamagedFileError,
    describe_damage,
    read_secret_file,
)
from weave_cli.base.settings import RESTARTED, Settings, is_older
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.extra_options import format_extra_options
from weave_cli.deploy.config.host_config import HostConfig, read_config, write_config
from weave_cli.deploy.config.launch_options import COMPONENTS, Component, container_name
from weave_cli.deploy.config.values import DOCKER_ARGS, NAMES, Section, Values, are_valid, find_type
from weave_cli.deploy.container_copies import ContainerCopy, copy_container, read_copied_password
from weave_cli.deploy.helper.resume_container import list_stored_copies
from weave_cli.deploy.managed_plugin import find_ours
from weave_cli.deploy.specs import CAPABILITIES, LOG_LIMITS, MAPPED_CAPABILITIES
from weave_cli.deploy.state_files import find_state_directory
from weave_cli.deploy.systemd import services
from weave_cli.deploy.systemd.service_units import SERVICE_PASSWORD, UNITS, read_command, read_given
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.managed_spec import ManagedPlugin

#: Arguments and variables of daemons that a launch takes under another name.
_RENAMED: Final = {
    "--http-addr": "WEAVE_HTTP_ADDR",
    "--http-changes": "WEAVE_HTTP_CHANGES",
    "--docker-bridge": "DOCKER_BRIDGE",
    "WEAVE_MTU": "--mtu",
}
_OUR_VARIABLES: Final = (
    "WEAVE_CIDR", "WEAVE_HTTP_ADDR", "WEAVE_CONTAINER_NAME", "WEAVE_MTU", "WEAVE_HELPER_ROOT", RESTARTED,
    "DOCKER_BRIDGE", "DOCKER_HOST", CONTAINER_KEY,
)  # fmt: skip
#: Prefixes of the paths at which any release has mounted something.
_OUR_MOUNTS: Final = ("/weave/", "/weavedb", "/run/weave", "/run/docker/plugins", "/run/xtables.lock")


class _Launched(NamedTuple):
    """How a daemon was launched."""

    section: Section
    values: Values
    peers: tuple[str, ...] = ()
    password: bytes | None = None


def load_config(client: Docker, settings: Settings) -> HostConfig:
    """Return the host's configuration, and store it if it was migrated. Raises StoreError."""
    config = find_config(client, settings)
    write_config(config)
    return config


def find_config(client: Docker, settings: Settings) -> HostConfig:
    """Return the host's configuration without changing anything. Raises StoreError."""
    stored = read_config() or HostConfig()
    settings = use_stored_name(settings, stored)
    return _add_network_file(client, settings, add_daemons(client, settings, stored))


def use_stored_name(settings: Settings, config: HostConfig) -> Settings:
    """Return the settings with the stored name of the router's container, unless one is given."""
    variable = flags.CONTAINER_NAME
    name = settings.launch_variables.get(variable) or config.get("router", variable)
    return replace(settings, router_container=name or settings.router_container)


def add_daemons(client: Docker, settings: Settings, stored: HostConfig) -> HostConfig:
    """Return the configuration with the options of the daemons that it does not describe."""
    config = stored
    containers = list(_read_containers(client, settings, stored))
    for daemon in (*containers, *_read_units(stored), *_read_managed(client, stored)):
        config = replace(config, daemons={**config.daemons, daemon.section: daemon.values})
        if daemon.section == "router":
            is_member = stored.is_member and daemon.password == stored.password
            peers = daemon.peers or stored.peers
            config = replace(config, peers=peers, password=daemon.password, is_member=is_member)
    if not stored.daemons and any(daemon.section == "router" for daemon in containers):
        config = replace(config, disabled=frozenset(COMPONENTS).difference(config.daemons))
    return config


def _add_network_file(client: Docker, settings: Settings, config: HostConfig) -> HostConfig:
    """Add the settings in network.json to the configuration. A host with that file is a member."""
    directory = None if config.is_member else find_state_directory(client, settings)
    if directory is None or not (path := directory / NETWORK_FILE).exists():
        return config
    try:
        network = read_secret_file(path, "password")
        password = bytes.fromhex(network["password"])
        if not password or not are_valid("router", network.get("options", {})):
            raise ValueError("invalid value")
    except (DamagedFileError, ValueError) as error:
        if config.password is None:
            raise describe_damage(path) from error
        return replace(config, is_member=True)
    if "options" in network and "router" not in config.daemons:
        config = config.with_values("router", network["options"])
    return replace(config, password=config.password or password, is_member=True)


def _read_containers(client: Docker, settings: Settings, stored: HostConfig) -> Iterator[_Launched]:
    copies = {copy["name"]: copy for copy in list_stored_copies(client)}
    for component in COMPONENTS:
        if component in stored.daemons:
            continue
        name = container_name(component, settings)
        container = lookup.find_our_container(client, name)
        if container is not None and container.version is not None:
            yield _read_container(client, component, copy_container(client, container))
        elif name in copies:
            yield _read_container(client, component, copies[name])


def _read_container(client: Docker, component: Component, copy: ContainerCopy) -> _Launched:
    config = copy["config"]
    host_config = copy["config"]["HostConfig"]
    variables = [*(config.get("Env") or ()), f"WEAVE_CONTAINER_NAME={copy['name']}"]
    values, peers = parse_command(component, config["Cmd"] or (), variables)
    if is_older(config["Labels"][LABEL], "0.2"):  # weaveDNS always listened on Docker's bridge
        values.pop(flags.DNS_LISTEN_ADDRESS, None)
    given = json.loads(config["Labels"].get(OPTIONS_LABEL) or "null")  # releases before 0.5.0 set no label
    _use_given_nickname(values, given)
    if (host_config.get("RestartPolicy") or {}).get("Name") in ("no", ""):
        values[flags.NO_RESTART] = True
    sources = {_find_target(bind): bind.partition(":")[0] for bind in host_config.get("Binds") or ()}
    values |= {flag: sources[path] for flag, path in values.items() if flag.startswith("--tls")}
    if flags.TLSCERT not in values and any(
        address.startswith("tcp:") for address in flags.LISTEN.read(values, ())
    ):
        values[flags.NO_DETECT_TLS] = True
    # Docker adds settings of its own to a container, such as its default ulimits.
    may_have_extra = given is None or DOCKER_ARGS[component] in given
    if may_have_extra and (extra := _find_extra_options(client, component, copy)):
        values[DOCKER_ARGS[component]] = extra
    password = read_copied_password(copy)
    if password is None and has_password(config["Cmd"] or ()):
        raise StoreError(
            f"container {copy['name']} has lost its password",
            hint="Removing it discards its options, and you must launch with the password or a token."
            f" To go ahead, run 'docker rm -f {copy['name']}'.",
        )
    return _Launched(component, values, peers, password)


def _use_given_nickname(values: dict[str, Any], given: Values | None) -> None:
    """A command does not show whether its nickname was given, because the hostname may have changed since."""
    if given is not None:
        values.pop(flags.NICKNAME, None)
        values |= {name: value for name, value in given.items() if name == flags.NICKNAME}


def _find_target(bind: str) -> str:
    return bind.split(":")[:2][-1]


def has_password(command: Sequence[str]) -> bool:
    return any(argument.startswith("--password-file=") for argument in command)


def _find_extra_options(client: Docker, component: Component, copy: ContainerCopy) -> str:
    """Return the `docker run` options for the settings that weave itself does not give a container."""
    config = copy["config"]
    extra = {key: value for key, value in config["HostConfig"].items() if value}
    ours: Mapping[str, Sequence[object]] = {
        "CapAdd": (*CAPABILITIES[component], *MAPPED_CAPABILITIES),
        "SecurityOpt": ("label=disable", *(["apparmor=unconfined"] if component != "router" else [])),
        "Binds": [bind for bind in extra.get("Binds", ()) if _find_target(bind).startswith(_OUR_MOUNTS)],
        "Devices": [device for device in extra.get("Devices", ()) if device["PathOnHost"] == TUN_CONTROL],
    }
    extra["CapAdd"] = [name.removeprefix("CAP_") for name in extra.get("CapAdd", ())]
    extra |= {key: [item for item in extra.get(key, ()) if item not in own] for key, own in ours.items()}
    if extra.get("RestartPolicy", {}).get("Name") in ("always", "no", ""):
        del extra["RestartPolicy"]
    if (log := extra.get("LogConfig")) and not LOG_LIMITS.items() <= (log["Config"] or {}).items():
        extra |= {"log driver": log["Type"], "log options": [*map("=".join, (log["Config"] or {}).items())]}
    extra["labels"] = [
        f"{key}={text}"
        for key, text in config["Labels"].items()
        if not key.startswith(LABEL) and NO_UPDATE_LABELS.get(key) != text
    ]
    image = copy.get("image_id", config["Image"])  # the resumer of 0.2.0 has no ID
    if lookup.has_image(client, image):  # otherwise the image's variables cannot be told apart
        inherited = lookup.read_image_environment(client, image)
        extra["environment"] = [
            variable
            for variable in config.get("Env") or ()
            if variable not in inherited and variable.partition("=")[0] not in _OUR_VARIABLES
        ]
    return format_extra_options(extra)


def _read_units(stored: HostConfig) -> Iterator[_Launched]:
    for component, unit in UNITS.items():
        text = services.read_unit(unit)
        if text is None or component in stored.daemons:
            continue
        values, peers = parse_command(component, command := read_command(text))
        with suppress(ValueError):  # the unit was edited
            _use_given_nickname(values, read_given(text))
        if "Restart=no" in text.splitlines():
            values[flags.NO_RESTART] = True
        password = read_password_file(str(on_host(SERVICE_PASSWORD))) if has_password(command) else None
        yield _Launched(component, values, peers, password)


def _read_managed(client: Docker, stored: HostConfig) -> Iterator[_Launched]:
    plugin = find_ours(client)
    if plugin is not None and "swarm-plugin" not in stored.daemons:
        yield _Launched("swarm-plugin", parse_managed(plugin))


def parse_managed(plugin: ManagedPlugin) -> Values:
    return parse_command("swarm-plugin", plugin.entrypoint, [*map("=".join, plugin.environment.items())])[0]


def parse_command(
    section: Section, command: Sequence[str], variables: Sequence[str] = ()
) -> tuple[dict[str, Any], tuple[str, ...]]:
    """Return the values and peers in a daemon's command of any release. variables: each is NAME=VALUE."""
    arguments = command[command.index("-m") + 2 if "-m" in command else 1 :]
    values: dict[str, Any] = {}
    for argument in (*variables, *arguments):
        name, _, text = argument.partition("=")
        if (name := _RENAMED.get(name, name)) not in NAMES[section]:
            continue
        kind = find_type(name)
        values[name] = [*values.get(name, ()), text] if kind is list else True if kind is bool else kind(text)
    # Remove what the launch computed, so that it is computed again.
    computed = {
        "--port": MESH_PORT,
        "--nickname": socket.gethostname(),
        "WEAVE_HTTP_ADDR": HTTP_ADDRESS,
        "WEAVE_CONTAINER_NAME": ROUTER_CONTAINER,
        "DOCKER_BRIDGE": DOCKER_BRIDGE,
    }
    follows_bridge = not {"--dns-follows-bridge", "--dns-address-may-come"}.isdisjoint(arguments)
    if follows_bridge and split_host_port(flags.DNS_LISTEN_ADDRESS.read(values, ""))[1] == "53":
        del values[flags.DNS_LISTEN_ADDRESS]
    given = {name: value for name, value in values.items() if computed.get(name) != value}
    return given, tuple(argument for argument in arguments if not argument.startswith("-"))
