"""All environment variables that weave reads. No other module uses `os.environ`.

Names and defaults follow Weave Net's script. Variables for features that do not exist here are not read,
unless ignoring them silently would mislead; see `Settings.ignored`.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Final

from weave_cli.base.constants import (
    DOCKER_BRIDGE,
    HTTP_ADDRESS,
    MESH_PORT,
    PLUGIN_CONTAINER,
    PROXY_CONTAINER,
    PROXY_PORT,
    PROXY_SOCKET,
    ROUTER_CONTAINER,
)
from weave_cli.base.control_socket import TcpChanges
from weave_cli.base.docker_endpoint import (
    Endpoint,
    find_config_warning,
    find_endpoint,
    may_lead_to,
    split_client_arguments,
)
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.host_port import parse_listener, split_url

#: The oldest supported Docker Engine.
MIN_ENGINE_VERSION: Final = "20.10"
#: The first Linux with isolated bridge ports.
MIN_KERNEL_VERSION: Final = "4.18"

DOCKER_SOCKET: Final = "/var/run/docker.sock"

#: Set by the completion scripts to request completions.
COMPLETION_VARIABLE: Final = "_WEAVE_COMPLETE"

#: Variables that a launch stores with its options.
_LAUNCH_VARIABLES: Final = (
    "DOCKER_BRIDGE", "WEAVE_PORT", "WEAVE_HTTP_ADDR", "WEAVE_HTTP_CHANGES", "WEAVE_MTU",
    "WEAVE_CONTAINER_NAME", "WEAVE_STATUS_ADDR", "WEAVE_NO_FASTDP", "WEAVE_DOCKER_ARGS",
    "WEAVEPLUGIN_DOCKER_ARGS", "WEAVEPROXY_DOCKER_ARGS",
)  # fmt: skip

_IGNORED: Final = ("WEAVE_NO_BRIDGED_FASTDP",)

#: Set in containers that have the host's root directory mounted elsewhere, to that path.
HOST_ROOT: Final = "WEAVE_HELPER_ROOT"
#: Set in those of our containers that Docker restarts after any exit status.
RESTARTED: Final = "WEAVE_RESTARTED"

#: Variables that affect commands or terminal output, besides those that start with WEAVE.
_FORWARDED: Final = frozenset(
    {
        "CHECKPOINT_DISABLE", "DOCKER_API_VERSION", "DOCKER_BRIDGE", "DOCKER_CLIENT_HOST", "ORIG_DOCKER_HOST",
        "PROXY_HOST", "TERM", "COLORTERM", "NO_COLOR", "FORCE_COLOR", "CLICOLOR", "CLICOLOR_FORCE", "COLUMNS",
        "LINES", "LC_ALL", "LC_CTYPE", "LANG",
    }
)  # fmt: skip


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """Settings from the environment."""

    endpoint: Endpoint
    """The engine selected by DOCKER_HOST, DOCKER_CONTEXT, DOCKER_CLIENT_ARGS and related variables."""
    client_arguments: tuple[str, ...]
    """DOCKER_CLIENT_ARGS: global options to pass when running the Docker CLI."""
    api_version: str | None
    """DOCKER_API_VERSION; None to negotiate the highest common version."""
    original_docker_host: str | None
    """ORIG_DOCKER_HOST, which `env --restore` restores. Empty differs from unset (None)."""
    client_host: str
    """The user's DOCKER_HOST, or DOCKER_CLIENT_HOST when running for a remote user. Empty if unset."""
    certificate_directory: str | None
    """DOCKER_CERT_PATH, or `~/.docker`."""
    proxy_host: str
    """PROXY_HOST: replaces a wildcard in the proxy's addresses. Empty to use Docker's host."""
    docker_bridge: str
    """DOCKER_BRIDGE: the name of Docker's default bridge."""
    port: int
    """WEAVE_PORT: the mesh's TCP port. Data uses the next UDP port."""
    http_address: str
    """WEAVE_HTTP_ADDR: `ip:port` of the router's HTTP API."""
    http_changes: TcpChanges | None
    """WEAVE_HTTP_CHANGES: who may change the router over TCP. None allows only the control socket."""
    mtu_bytes: int | None
    """WEAVE_MTU: MTU of the bridge and containers. None to derive it from the underlay."""
    router_container: str
    """WEAVE_CONTAINER_NAME: the name of the router's container."""
    status_address: str | None
    """WEAVE_STATUS_ADDR: `ip:port` of the router's read-only status API. None to disable it."""
    wants_fastdp: bool
    """Whether to use the kernel's VXLAN data path. WEAVE_NO_FASTDP disables it."""
    router_arguments: str
    """WEAVE_DOCKER_ARGS: extra `docker run` options for the router's container."""
    plugin_arguments: str
    """WEAVEPLUGIN_DOCKER_ARGS: extra `docker run` options for the plugin's container."""
    proxy_arguments: str
    """WEAVEPROXY_DOCKER_ARGS: extra `docker run` options for the proxy's container."""
    helper_arguments: str
    """WEAVEEXEC_DOCKER_ARGS: extra `docker run` options for helper containers."""
    wants_plugin: bool
    """Whether launch, stop and reset include the plugin. False if WEAVE_NO_PLUGIN is set."""
    wants_proxy: bool
    """Whether launch starts the proxy. False if WEAVE_NO_PROXY is set."""
    password: str | None = field(repr=False)
    """WEAVE_PASSWORD; None when unset."""
    join: str | None = field(repr=False)
    """WEAVE_JOIN; None when unset."""
    ignored: tuple[str, ...]
    """Variables of Weave Net's script that are set but have no effect."""
    launch_variables: Mapping[str, str] = field(repr=False, compare=False)
    """The variables that a launch stores, if they are not empty."""

    def with_launch_variables(self, variables: Mapping[str, str]) -> Settings:
        """Return the settings with these launch variables in place of the environment's."""
        return replace(self, **_read_launch_variables(variables))

    @property
    def docker_socket(self) -> str:
        """The path of Docker's unix socket on the engine's host, for mounting into a container."""
        host = self.endpoint.host
        return host.removeprefix("unix://") if host and self.endpoint.is_socket else DOCKER_SOCKET

    @property
    def proxy_name(self) -> str:
        """The host that replaces a wildcard in the proxy's addresses: PROXY_HOST, or that of DOCKER_HOST."""
        host = split_url(self.client_host)[0] if self.client_host.startswith("tcp://") else ""
        return self.proxy_host or host or "127.0.0.1"

    @property
    def state_volume(self) -> str:
        """The state volume of the router and plugin, named after the router's container."""
        return f"{self.router_container}db"

    @property
    def docker_url(self) -> str:
        """Docker's URL, for messages."""
        return self.endpoint.host or f"unix://{DOCKER_SOCKET}"


def read_settings(environment: Mapping[str, str] | None = None) -> Settings:
    """Parse `environment`, by default that of this process. Raises UsageError for an invalid value."""
    variables = _trim(os.environ if environment is None else environment)
    return Settings(
        endpoint=_find_endpoint(variables),
        client_arguments=tuple(split_client_arguments(variables.get("DOCKER_CLIENT_ARGS", ""))),
        api_version=_read_api_version(variables),
        original_docker_host=variables.get("ORIG_DOCKER_HOST"),
        client_host=variables.get("DOCKER_CLIENT_HOST") or variables.get("DOCKER_HOST", ""),
        certificate_directory=variables.get("DOCKER_CERT_PATH")
        or (f"{variables['HOME']}/.docker" if variables.get("HOME") else None),
        proxy_host=variables.get("PROXY_HOST", ""),
        helper_arguments=variables.get("WEAVEEXEC_DOCKER_ARGS", ""),
        wants_plugin=not variables.get("WEAVE_NO_PLUGIN"),
        wants_proxy=not variables.get("WEAVE_NO_PROXY"),
        password=variables.get("WEAVE_PASSWORD"),
        join=variables.get("WEAVE_JOIN"),
        ignored=tuple(name for name in _IGNORED if variables.get(name)),
        **_read_launch_variables(variables),
    )


def _read_launch_variables(variables: Mapping[str, str]) -> dict[str, Any]:
    return dict(
        launch_variables={name: variables[name] for name in _LAUNCH_VARIABLES if variables.get(name)},
        docker_bridge=variables.get("DOCKER_BRIDGE") or DOCKER_BRIDGE,
        port=_read_number(variables, "WEAVE_PORT", lowest=1, highest=65534) or MESH_PORT,
        http_address=_read_listen_address(variables, "WEAVE_HTTP_ADDR") or HTTP_ADDRESS,
        http_changes=_read_tcp_changes(variables),
        mtu_bytes=_read_number(variables, "WEAVE_MTU", lowest=576, highest=65535),
        router_container=_read_container_name(variables),
        status_address=_read_listen_address(variables, "WEAVE_STATUS_ADDR"),
        wants_fastdp=not variables.get("WEAVE_NO_FASTDP"),
        router_arguments=variables.get("WEAVE_DOCKER_ARGS", ""),
        plugin_arguments=variables.get("WEAVEPLUGIN_DOCKER_ARGS", ""),
        proxy_arguments=variables.get("WEAVEPROXY_DOCKER_ARGS", ""),
    )


def _trim(variables: Mapping[str, str]) -> dict[str, str]:
    """Strip surrounding whitespace from the values of our variables, as a shell script would."""
    return {
        name: text if name == "WEAVE_PASSWORD" or not _is_forwarded(name) else text.strip()
        for name, text in variables.items()
    }


def _find_endpoint(variables: Mapping[str, str]) -> Endpoint:
    """Find Docker itself if the endpoint is its proxy, which the command may be stopping.

    This recognizes the default socket, and the default port on the host of the original engine. Any other
    address needs proof: see deploy/proxy_bypass.py.
    """
    endpoint = find_endpoint(variables)
    url = endpoint.host or ""
    has_port = "ORIG_DOCKER_HOST" in variables and may_lead_to(url, f"tcp://:{PROXY_PORT}")
    if has_port or _is_proxy_socket(endpoint):
        original = find_endpoint(_with_original_host(variables))
        if endpoint.is_socket or split_url(url)[0] == split_url(original.host or "")[0]:
            return original
    return endpoint


def _is_proxy_socket(endpoint: Endpoint) -> bool:
    return may_lead_to(endpoint.host or "", f"unix://{PROXY_SOCKET}")


def _with_original_host(variables: Mapping[str, str]) -> dict[str, str]:
    """Undo `weave env`. If that does not lead to the engine behind the proxy, select the default socket."""
    restored = {**variables, "DOCKER_HOST": variables.get("ORIG_DOCKER_HOST", "")}
    proxy, original = find_endpoint(variables), find_endpoint(restored)
    is_other_host = proxy.is_socket and not original.is_socket
    if is_other_host or original.host == proxy.host or _is_proxy_socket(original):
        return {**variables, "DOCKER_HOST": f"unix://{DOCKER_SOCKET}", "DOCKER_CLIENT_ARGS": ""}
    return restored


def read_original_settings() -> Settings:
    """Return the settings as they were before `weave env`."""
    return read_settings(_with_original_host(os.environ))


def restore_docker_host() -> None:
    """Undo `weave env` for this process. `Settings.client_host` remains the user's DOCKER_HOST."""
    os.environ.update(_with_original_host(os.environ), DOCKER_CLIENT_HOST=read_settings().client_host)


def docker_config_warning() -> str | None:
    """Return a warning if Docker's config.json is invalid."""
    return find_config_warning(os.environ)


def is_older(version: str, lowest: str) -> bool:
    """Compare major and minor numbers. A version that does not start with them is not older."""
    match = re.match(r"(\d+)\.(\d+)", version, re.ASCII)
    return match is not None and [*map(int, match.groups())] < [*map(int, lowest.split(".")[:2])]


def host_root() -> str | None:
    """Return where the host's root directory is mounted in a helper container; None on the host."""
    return os.environ.get(HOST_ROOT)


def forwarded_environment(environment: Mapping[str, str] | None = None) -> dict[str, str]:
    """Return the variables to pass to a command that runs on Docker's host.

    DOCKER_HOST is included only if it is a socket path. Contexts and certificates only serve to reach that
    host.
    """
    variables = os.environ if environment is None else environment
    result = {name: variables[name] for name in variables if _is_forwarded(name)}
    endpoint = _find_endpoint(variables)
    if endpoint.is_socket:
        if endpoint.host is not None:
            result["DOCKER_HOST"] = endpoint.host
    elif endpoint.host is not None:
        result.setdefault("DOCKER_CLIENT_HOST", endpoint.host)
    return result


def adopt_environment(environment: Mapping[str, str], *, root: str) -> None:
    """In a helper container, replace our variables with the user's. `root` is the host's root directory."""
    for name in [name for name in os.environ if _is_forwarded(name) or name == "DOCKER_HOST"]:
        del os.environ[name]
    os.environ.update(environment)
    os.environ[HOST_ROOT] = root


def _is_forwarded(name: str) -> bool:
    return name in _FORWARDED or (name.startswith("WEAVE") and name != HOST_ROOT)


def count_activated_sockets() -> int:
    """Return the number of sockets that systemd passed (LISTEN_FDS), starting at descriptor 3."""
    variables = os.environ
    count = variables.get("LISTEN_FDS", "")
    return int(count) if variables.get("LISTEN_PID") == str(os.getpid()) and count.isdecimal() else 0


def is_restarted() -> bool:
    """Whether Docker restarts this container after any exit."""
    return RESTARTED in os.environ


def read_variable(name: str) -> str | None:
    """Read a variable that the user passes by name, as in `docker run -e NAME`."""
    return os.environ.get(name)


def wants_traceback() -> bool:
    """Whether to show tracebacks of unexpected errors (WEAVE_DEBUG).

    This works even if other variables are invalid.
    """
    return bool(os.environ.get("WEAVE_DEBUG"))


def is_completing() -> bool:
    """Whether this process was started for shell completion."""
    return bool(os.environ.get(COMPLETION_VARIABLE))


def read_bash_line() -> tuple[str, str]:
    """Return the bash command line up to the cursor, and bash's word-break characters."""
    line = os.environ.get("COMP_LINE", "")
    point = os.environ.get("COMP_POINT", "")
    # COMP_POINT counts bytes.
    until = line.encode()[: int(point)].decode("utf-8", "replace") if point.isdigit() else line
    return until, os.environ.get("COMP_WORDBREAKS", "")


def has_compose_file_variable() -> bool:
    """Whether COMPOSE_FILE selects the files that Compose reads."""
    return bool(os.environ.get("COMPOSE_FILE"))


def wants_colour() -> bool:
    """Whether to use colours: not if NO_COLOR is set (no-color.org) or the terminal has none."""
    return not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"


def has_desktop() -> bool:
    """Whether a graphical display is available."""
    return bool(os.environ.get("DISPLAY") or os.environ.get("WAYLAND_DISPLAY"))


def wants_ascii() -> bool:
    """Whether the locale is not UTF-8. Python uses UTF-8 in the C locale, but the terminal may not."""
    variables = os.environ
    locale = variables.get("LC_ALL") or variables.get("LC_CTYPE") or variables.get("LANG") or ""
    return "utf8" not in locale.lower().replace("-", "")


def _invalid(name: str, text: str, hint: str) -> UsageError:
    return UsageError(f"invalid value in {name}: {text!r}", hint=hint, code=Code.BAD_SETTING)


def _read_container_name(variables: Mapping[str, str]) -> str:
    text = variables.get("WEAVE_CONTAINER_NAME") or ROUTER_CONTAINER
    taken = (PLUGIN_CONTAINER, PROXY_CONTAINER)
    if not re.fullmatch(r"[a-zA-Z0-9][a-zA-Z0-9_.-]+", text, re.ASCII) or text in taken:
        hint = f"Expected a valid container name other than {' or '.join(taken)}."
        raise _invalid("WEAVE_CONTAINER_NAME", text, hint)
    return text


def _read_api_version(variables: Mapping[str, str]) -> str | None:
    text = variables.get("DOCKER_API_VERSION")
    if text and not re.fullmatch(r"v?\d+\.\d+", text, re.ASCII):
        raise _invalid("DOCKER_API_VERSION", text, "Expected a version such as 1.41.")
    return text.removeprefix("v") if text else None


def _read_number(variables: Mapping[str, str], name: str, *, lowest: int, highest: int) -> int | None:
    text = variables.get(name)
    if not text:
        return None
    if not (text.isascii() and text.isdigit() and lowest <= int(text) <= highest):
        raise _invalid(name, text, f"Expected a number from {lowest} to {highest}.")
    return int(text)


def _read_tcp_changes(variables: Mapping[str, str]) -> TcpChanges | None:
    text = variables.get("WEAVE_HTTP_CHANGES")
    if text and text not in list(TcpChanges):
        raise _invalid("WEAVE_HTTP_CHANGES", text, f"Expected one of {', '.join(TcpChanges)}.")
    return TcpChanges(text) if text else None


def _read_listen_address(variables: Mapping[str, str], name: str) -> str | None:
    text = variables.get(name)
    if not text:
        return None
    address = text if ":" in text else f":{text}"
    try:
        host, _ = parse_listener(address)
    except UsageError:
        raise _invalid(name, text, f"Expected IP:PORT, such as {HTTP_ADDRESS} or [::1]:6784.") from None
    # The spelling is kept, because it is part of the control socket's name.
    return address if host else f"127.0.0.1{address.removeprefix('[]')}"
