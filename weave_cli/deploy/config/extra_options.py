"""Parses the `docker run` options that WEAVE_DOCKER_ARGS and similar variables add to weave's containers.

Unsupported options are errors. Options without effect are ignored with a warning.
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.settings import read_variable

_UNITS: Final = {"": 1, "b": 1, "k": 1 << 10, "m": 1 << 20, "g": 1 << 30}
_VARIABLES: Final = (
    "WEAVE_DOCKER_ARGS",
    "WEAVEPLUGIN_DOCKER_ARGS",
    "WEAVEPROXY_DOCKER_ARGS",
    "WEAVEEXEC_DOCKER_ARGS",
)


@dataclass(frozen=True, slots=True, kw_only=True)
class ExtraOptions:
    """The parsed options. `host_config` has the format of Docker's API; its lists are appended to ours."""

    host_config: Mapping[str, Any] = field(default_factory=dict)
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    labels: Mapping[str, str] = field(default_factory=dict)
    warnings: tuple[str, ...] = ()
    """One line for each option that has no effect."""


def _parse_size(text: str) -> int:
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([bkmg]?)(?:i?b)?", text.lower(), re.ASCII)
    if match is None:
        raise ValueError("expected a number with an optional unit b, k, m or g")
    return int(float(match[1]) * _UNITS[match[2]])


def _parse_restart_policy(text: str) -> dict[str, Any]:
    name, _, count = text.partition(":")
    if name not in ("no", "always", "unless-stopped", "on-failure") or (count and name != "on-failure"):
        raise ValueError("expected no, always, unless-stopped or on-failure[:N]")
    return {"Name": name, "MaximumRetryCount": int(count or 0)}


def _parse_ulimit(text: str) -> list[dict[str, Any]]:
    name, _, values = text.partition("=")
    soft, _, hard = values.partition(":")
    return [{"Name": name, "Soft": int(soft), "Hard": int(hard or soft)}]


def _parse_device(text: str) -> list[dict[str, str]]:
    outside, _, rest = text.partition(":")
    inside, _, permissions = rest.partition(":")
    if not permissions and re.fullmatch("[rwm]+", inside):
        permissions = inside
        inside = ""
    return [
        {
            "PathOnHost": outside,
            "PathInContainer": inside or outside,
            "CgroupPermissions": permissions or "rwm",
        }
    ]


def _parse_variable(text: str) -> list[str]:
    """Parse the value of `-e` into a list of at most one `NAME=VALUE`.

    As in docker, NAME alone passes on the caller's value, if there is one.
    """
    name, equals, _ = text.partition("=")
    if not name:
        raise ValueError("expected NAME or NAME=VALUE")
    if equals:
        return [text]
    value = read_variable(name)
    return [] if value is None else [f"{name}={value}"]


def _as_list(text: str) -> list[str]:
    return [text]


#: Option -> (key of HostConfig, parser); lists are appended, other values replaced.
_OPTIONS: Final[Mapping[str, tuple[str, Callable[[str], Any]]]] = {
    "--add-host": ("ExtraHosts", _as_list),
    "--cap-add": ("CapAdd", _as_list),
    "--cgroup-parent": ("CgroupParent", str),
    "--cpu-shares": ("CpuShares", int),
    "--cpus": ("NanoCpus", lambda text: int(float(text) * 1_000_000_000)),
    "--cpuset-cpus": ("CpusetCpus", str),
    "--device": ("Devices", _parse_device),
    "--dns": ("Dns", _as_list),
    "--log-driver": ("log driver", str),
    "--log-opt": ("log options", _as_list),
    "--memory": ("Memory", _parse_size),
    "--memory-reservation": ("MemoryReservation", _parse_size),
    "--memory-swap": ("MemorySwap", lambda text: -1 if text == "-1" else _parse_size(text)),
    "--oom-score-adj": ("OomScoreAdj", int),
    "--pids-limit": ("PidsLimit", int),
    "--restart": ("RestartPolicy", _parse_restart_policy),
    "--security-opt": ("SecurityOpt", _as_list),
    "--ulimit": ("Ulimits", _parse_ulimit),
    "--volume": ("Binds", _as_list),
    "--env": ("environment", _parse_variable),
    "--label": ("labels", _as_list),
}
_SHORT: Final = {
    "-c": "--cpu-shares", "-e": "--env", "-l": "--label", "-m": "--memory", "-v": "--volume",
    "-p": "--publish", "-P": "--publish-all",
}  # fmt: skip

_HOST_NETWORK: Final = "the container uses the host's network"
#: Option -> why it has no effect, whatever its value.
_INEFFECTIVE: Final[Mapping[str, str]] = {
    "--publish": _HOST_NETWORK,
    "--publish-all": _HOST_NETWORK,
    "--expose": _HOST_NETWORK,
    "--net=host": _HOST_NETWORK,
    "--network=host": _HOST_NETWORK,
    "--privileged": "the container has the capabilities that it needs",
}
_INEFFECTIVE_WITH_VALUE: Final = ("--publish", "--expose", "--net", "--network")


def parse_extra_options(variable: str, text: str) -> ExtraOptions:
    """Parse the value of `variable`. Raises UsageError for an invalid option."""
    try:
        arguments = iter(shlex.split(text))
    except ValueError as error:
        raise _invalid_value(variable, text, str(error)) from error
    host_config: dict[str, Any] = {}
    warnings = []
    for argument in arguments:
        option, equals, value = argument.partition("=")
        if option[:2] in _SHORT and not option.startswith("--"):
            option = _SHORT[option[:2]]
            value = argument[2:].removeprefix("=")
            equals = argument[2:]
        if not equals and (option in _OPTIONS or option in _INEFFECTIVE_WITH_VALUE):
            if (following := next(arguments, None)) is None:
                raise _invalid_value(variable, argument, "missing value")
            value = following
        reason = _INEFFECTIVE.get(option) or _INEFFECTIVE.get(f"{option}={value}")
        if reason is not None:
            warnings.append(f"WARNING: {option} in {variable} has no effect: {reason}.")
            continue
        if option not in _OPTIONS:
            raise _invalid_value(variable, argument, "unsupported option")
        key, parse = _OPTIONS[option]
        try:
            parsed = parse(value)
        except (ValueError, OverflowError) as error:
            raise _invalid_value(variable, f"{option}={value}", str(error)) from error
        host_config[key] = [*host_config.get(key, ()), *parsed] if isinstance(parsed, list) else parsed
    environment, labels, log_options = (
        {name: value for name, _, value in (pair.partition("=") for pair in host_config.pop(key, ()))}
        for key in ("environment", "labels", "log options")
    )
    driver = host_config.pop("log driver", None)
    if driver is not None or log_options:
        host_config["LogConfig"] = {"Type": driver or "json-file", "Config": log_options}
    return ExtraOptions(
        host_config=host_config, environment=environment, labels=labels, warnings=tuple(warnings)
    )


def resolve_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Append the value of each `-e NAME` to its variable, for a command that runs in another environment."""
    resolved = dict(environment)
    for variable in environment.keys() & _VARIABLES:
        with suppress(UsageError):  # the command that uses the variable reports it
            passed = parse_extra_options(variable, environment[variable]).environment
            given = {argument.removeprefix("--env=") for argument in shlex.split(environment[variable])}
            pairs = (pair for pair in map("=".join, passed.items()) if pair not in given)
            resolved[variable] += "".join(f" -e {shlex.quote(pair)}" for pair in pairs)
    return resolved


def format_extra_options(settings: Mapping[str, Any]) -> str:
    """Return the options that give a container these settings, which have the keys in `_OPTIONS`."""
    formats: Mapping[str, Callable[[Any], str]] = {
        "NanoCpus": lambda count: str(count / 1_000_000_000),
        "Devices": "{PathOnHost}:{PathInContainer}:{CgroupPermissions}".format_map,
        "RestartPolicy": lambda policy: "{Name}:{MaximumRetryCount}".format_map(policy).removesuffix(":0"),
        "Ulimits": "{Name}={Soft}:{Hard}".format_map,
    }
    return shlex.join(
        f"{option}={formats.get(key, str)(item)}"
        for option, (key, _) in _OPTIONS.items()
        if (value := settings.get(key))
        for item in (value if isinstance(value, list) else [value])
    )


def redact_extra_options(text: str) -> str:
    """Hide the value of each KEY=VALUE argument: variables and log options can hold secrets."""
    try:
        arguments = shlex.split(text)
    except ValueError:
        return "***"
    pair = re.compile(r"^((?:--[\w-]+=|-[el]=?)?[^-=][^=]*=).*", re.DOTALL)
    return " ".join(pair.sub(r"\1***", argument) for argument in arguments)


def add_to_host_config(host_config: dict[str, Any], extra: ExtraOptions) -> None:
    """Merge the user's options into `host_config`: lists are extended, other values are replaced."""
    for key, value in extra.host_config.items():
        host_config[key] = [*(host_config.get(key) or ()), *value] if isinstance(value, list) else value


def _invalid_value(variable: str, argument: str, reason: str) -> UsageError:
    return UsageError(
        f"invalid value in {variable}: {argument!r}: {reason}",
        hint=f"Supported options: {' '.join(_OPTIONS)}",
        code=Code.BAD_SETTING,
    )
