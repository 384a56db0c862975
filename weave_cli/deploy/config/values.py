"""A daemon's stored options and variables, and their conversion from and to a launch's. No I/O."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any, Final, Literal

from weave_cli.base.constants import (
    DEFAULT_DOMAIN,
    DEFAULT_RANGE,
    DOCKER_BRIDGE,
    HTTP_ADDRESS,
    MESH_PORT,
    PROXY_SOCKET,
    ROUTER_CONTAINER,
)
from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import join_words
from weave_cli.base.json_values import Json
from weave_cli.base.settings import Settings
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.extra_options import redact_extra_options, resolve_variables
from weave_cli.deploy.config.flags import DECLARED, DECLARED_OPTIONS
from weave_cli.deploy.config.launch_options import Component, LaunchOptions

Section = Component | Literal["swarm-plugin"]
#: By flag or variable name. A switch has the value True, and -H a list.
Values = Mapping[str, Any]

#: The options of each kind that `Option` explains. An error names the first one, so range and port lead.
MESH_WIDE: Final = sorted(
    (flag for flag, option in DECLARED.items() if option.sharing == "mesh-wide"),
    key=lambda flag: flag not in (flags.IPALLOC_RANGE, flags.PORT),
)
INHERITED: Final = MESH_WIDE + [flag for flag, option in DECLARED.items() if option.sharing == "inherited"]
PERMANENT: Final = [flag for flag, option in DECLARED.items() if option.storage == "permanent"]
DOCKER_ARGS: Final[Mapping[Component, str]] = {
    "router": "WEAVE_DOCKER_ARGS",
    "plugin": "WEAVEPLUGIN_DOCKER_ARGS",
    "proxy": "WEAVEPROXY_DOCKER_ARGS",
}

_DEFAULTS: Final = {
    "--ipalloc-range": DEFAULT_RANGE,
    "--port": MESH_PORT,
    "--dns-domain": DEFAULT_DOMAIN.removesuffix("."),
    "WEAVE_HTTP_ADDR": HTTP_ADDRESS,
    "WEAVE_CONTAINER_NAME": ROUTER_CONTAINER,
    "DOCKER_BRIDGE": DOCKER_BRIDGE,
    "-H": [f"unix://{PROXY_SOCKET}"],
}
#: Variables that are stored as the equivalent option.
_AS_OPTION: Final = {
    "WEAVE_PORT": "--port",
    "WEAVE_MTU": "--mtu",
    "WEAVE_NO_FASTDP": "--no-fastdp",
    "WEAVE_STATUS_ADDR": "--status-addr",
}
_TLS_SWITCHES: Final = ("--no-detect-tls", "--tls", "--tlsverify")
TLS_FILES: Final = ("--tlscacert", "--tlscert", "--tlskey")
_TLS: Final = (*_TLS_SWITCHES, *TLS_FILES)
#: A launch keeps these even if it drops the other stored options, because their defaults are more open.
PROTECTIONS: Final = frozenset(
    {*PERMANENT, flags.HOST, "--no-discovery", "--no-default-ipalloc", *_TLS} - {flags.NO_DETECT_TLS}
)
#: Flag -> field of LaunchOptions, for the options that no daemon declares.
_FIELDS: Final = {"-H": "listen", **{flag: flag[2:].replace("-", "_") for flag in (*_TLS, "--no-restart")}}
_READERS: Final[Mapping[type, Callable[[Json], object]]] = {
    bool: Json.boolean,
    dict: Json.fields,
    int: Json.integer,
    list: Json.texts,
    str: Json.text,
}


def _list_names(component: Component, *others: str) -> frozenset[str]:
    flags = {option.flag for option in DECLARED_OPTIONS[component] if option.storage != "none"}
    return frozenset({*flags, *others, "--no-restart", "WEAVE_HTTP_ADDR", DOCKER_ARGS[component]})


_MANAGED: Final = [option.flag for option in DECLARED_OPTIONS["plugin"] if option.reaches_managed]
#: The flags and variables that affect each daemon.
NAMES: Final[Mapping[Section, frozenset[str]]] = {
    "router": _list_names("router", "DOCKER_BRIDGE", "WEAVE_HTTP_CHANGES", "WEAVE_CONTAINER_NAME"),
    "proxy": _list_names("proxy", "DOCKER_BRIDGE", "--mtu", "-H", *_TLS),
    "plugin": _list_names("plugin"),
    "swarm-plugin": frozenset({*_MANAGED, "WEAVE_HTTP_ADDR"}),
}
#: The flags and variables that affect only the proxy.
PROXY_NAMES: Final = NAMES["proxy"] - NAMES["router"] - NAMES["plugin"]


def collect_values(options: LaunchOptions, settings: Settings) -> Values:
    """Return the options and variables that a command was given. Options take precedence."""
    values: dict[str, Any] = resolve_variables(settings.launch_variables)
    parsed = (settings.port, settings.mtu_bytes, True, settings.status_address)
    for (variable, flag), value in zip(_AS_OPTION.items(), parsed, strict=True):
        if values.pop(variable, None):
            values[flag] = value
    for flag, name in _FIELDS.items():
        if value := getattr(options, name):
            values[flag] = list(value) if flag == "-H" else value
    return {**values, **options.daemon_values}


def select_values(section: Section, values: Values) -> dict[str, Any]:
    return {name: value for name, value in values.items() if name in NAMES[section]}


def expand_values(values: Values, settings: Settings) -> tuple[LaunchOptions, Settings]:
    """Return the options and settings of a launch with exactly these values."""
    options = LaunchOptions(
        daemon_values={flag: value for flag, value in values.items() if flag in DECLARED},
        **{name: values[flag] for flag, name in _FIELDS.items() if flag in values},
    )
    variables = {name: value for name, value in values.items() if not name.startswith("-")}
    variables.setdefault("WEAVE_CONTAINER_NAME", settings.router_container)
    return options, options.apply_to(settings.with_launch_variables(variables))


def find_type(name: str) -> type:
    """Return the type of a flag's or variable's stored value."""
    if option := DECLARED.get(name):
        return bool if option.is_switch else int if option.limits else str
    return list if name == "-H" else bool if name in (*_TLS_SWITCHES, "--no-restart") else str


def has_type(value: Json, kind: type) -> bool:
    """Whether a stored value has this type. A list must hold strings."""
    return value.read_or(_READERS[kind], None) is not None


def are_valid(section: Section, values: object) -> bool:
    """Whether a file's content has only names of this daemon, with values of their types."""
    table = Json(values).read_or(Json.table, None)
    return table is not None and all(
        name in NAMES[section] and has_type(value, find_type(name)) for name, value in table.items()
    )


def find_effective(values: Values, name: str) -> object:
    """Return a value in a form that can be compared, whether it was given or is the default."""
    if name == "--ipv6":
        return values.get(name, flags.IPV6_SUBNET in values) or None
    value = values.get(name, _DEFAULTS.get(name))
    return value.removesuffix(".").lower() if name == "--dns-domain" else value


def describe_value(value: object) -> str:
    """Return the words that follow "has" in a message about an option."""
    return "it" if value is True else str(value or "none")


def list_changed(old: Values, new: Values) -> list[str]:
    return sorted(name for name in {*old, *new} if find_effective(old, name) != find_effective(new, name))


def parse_name(text: str) -> str:
    """Return the stored name of a variable, or of an option with or without dashes. Raises UsageError."""
    aliases = {**_AS_OPTION, "WEAVE_PASSWORD": "--password", "password-file": "--password"}
    aliases["init-peer-count"] = "--ipalloc-init"
    aliases |= {name.lstrip("-"): name for names in (*NAMES.values(), ["--password"]) for name in names}
    if (name := aliases.get(text.lstrip("-"))) is None:
        raise UsageError(
            f"{text!r} is not a stored option or variable", hint="'weave status config' lists them."
        )
    return name


def redact_values(values: Values) -> dict[str, Any]:
    return {
        name: redact_extra_options(value) if name in DOCKER_ARGS.values() else value
        for name, value in sorted(values.items())
    }


def format_values(values: Values) -> list[str]:
    """Return each value as it is written in a shell, without secrets."""
    return [
        name if item is True else f"{name}={join_words([str(item)])}"
        for name, value in redact_values(values).items()
        for item in (value if isinstance(value, list) else [value])
    ]
