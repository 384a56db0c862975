"""Parses the `docker run` options that WEAVE_DOCKER_ARGS and similar variables add to weave's containers.

Unsupported options are errors. Those that cannot change anything are left out with a warning.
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
    """`host_config` as in Docker's API; its lists are appended to ours."""

    host_config: Mapping[str, Any] = field(default_factory=dict)
    environment: Mapping[str, str] = field(default_factory=dict, repr=False)
    labels: Mapping[str, str] = field(default_factory=dict)
    warnings: tuple[str, ...] = ()
    """A line for each option that has no effect."""


def _size(text: str) -> int:
    match = re.fullmatch(r"(\d+(?:\.\d+)?)([bkmg]?)(?:i?b)?", text.lower(), re.ASCII)
    if match is None:
        raise ValueError("expected a number with an optional unit b, k, m or g")
    return int(float(match[1]) * _UNITS[match[2]])


def _restart_policy(text: str) -> dict[str, Any]:
    name, _, count = text.partition(":")
    if name not in ("no", "always", "unless-stopped", "on-failure") or (count and name != "on-failure"):
        raise ValueError("expected no, always, unless-stopped or on-failure[:N]")
    return {"Name": name, "MaximumRetryCount": int(count or 0)}


def _limit(text: str) -> list[dict[str, Any]]:
    name, _, values = text.partition("=")
    soft, _, hard = values.partition(":")
    return [{"Name": name, "Soft": int(soft), "Hard": int(hard or soft)}]


def _device(text: str) -> list[dict[str, str]]:
    outside, _, rest = text.partition(":")
    inside, _, rights = rest.partition(":")
    if not rights and re.fullmatch("[rwm]+", inside):
        inside, rights = "", inside
    return [
        {"PathOnHost": outside, "PathInContainer": inside or outside, "CgroupPermissions": rights or "rwm"}
    ]


def _variable(text: str) -> list[str]:
    """As in docker, NAME alone passes on the caller's value, if there is one."""
    name, equals, _ = text.partition("=")
    if not name:
        raise ValueError("expected NAME or NAME=VALUE")
    if equals:
        return [text]
    value = read_variable(name)
    return [] if value is None else [f"{name}={value}"]


def _one(text: str) -> list[str]:
    return [text]


#: Option -> (key of HostConfig, parser); lists are appended, other values replaced.
_OPTIONS: Final[Mapping[str, tuple[str, Callable[[str], Any]]]] = {
    "--add-host": ("ExtraHosts", _one),
    "--cap-add": ("CapAdd", _one),
    "--cgroup-parent": ("CgroupParent", str),
    "--cpu-shares": ("CpuShares", int),
    "--cpus": ("NanoCpus", lambda text: int(float(text) * 1_000_000_000)),
    "--cpuset-cpus": ("CpusetCpus", str),
    "--device": ("Devices", _device),
    "--dns": ("Dns", _one),
    "--log-driver": ("log driver", str),
    "--log-opt": ("log options", _one),
    "--memory": ("Memory", _size),
    "--memory-reservation": ("MemoryReservation", _size),
    "--memory-swap": ("MemorySwap", lambda text: -1 if text == "-1" else _size(text)),
    "--oom-score-adj": ("OomScoreAdj", int),
    "--pids-limit": ("PidsLimit", int),
    "--restart": ("RestartPolicy", _restart_policy),
    "--security-opt": ("SecurityOpt", _one),
    "--ulimit": ("Ulimits", _limit),
    "--volume": ("Binds", _one),
    "--env": ("environment", _variable),
    "--label": ("labels", _one),
}
_SHORT: Final = {
    "-c": "--cpu-shares", "-e": "--env", "-l": "--label", "-m": "--memory", "-v": "--volume",
    "-p": "--publish", "-P": "--publish-all",
}  # fmt: skip

_HOST_NETWORK: Final = "the container uses the host's network"
#: Option -> why it changes nothing. Their values, if any, do not matter.
_INEFFECTIVE: Final[Mapping[str, str]] = {
    "--publish": _HOST_NETWORK,
    "--publish-all": _HOST_NETWORK,
    "--expose": _HOST_NETWORK,
    "--net=host": _HOST_NETWORK,
    "--network=host": _HOST_NETWORK,
    "--privileged": "the container has the capabilities that it needs",
}
#: Those of them that have a value.
_VALUED: Final = ("--publish", "--expose", "--net", "--network")


def parse_extra_options(variable: str, text: str) -> ExtraOptions:
    """Raises UsageError naming the invalid option."""
    try:
        words = iter(shlex.split(text))
    except ValueError as problem:
        raise _bad(variable, text, str(problem)) from problem
    found: dict[str, Any] = {}
    warnings = []
    for word in words:
        option, equals, value = word.partition("=")
        if option[:2] in _SHORT and not option.startswith("--"):
            option, value, equals = _SHORT[option[:2]], word[2:].removeprefix("="), word[2:]
        if not equals and (option in _OPTIONS or option in _VALUED):
            if (following := next(words, None)) is None:
                raise _bad(variable, word, "missing value")
            value = following
        reason = _INEFFECTIVE.get(option) or _INEFFECTIVE.get(f"{option}={value}")
        if reason is not None:
            warnings.append(f"WARNING: {option} in {variable} has no effect: {reason}.")
            continue
        if option not in _OPTIONS:
            raise _bad(variable, word, "unsupported option")
        key, read = _OPTIONS[option]
        try:
            given = read(value)
        except (ValueError, OverflowError) as error:
            raise _bad(variable, f"{option}={value}", str(error)) from error
        found[key] = [*found.get(key, ()), *given] if isinstance(given, list) else given
    environment, labels = _pairs(found.pop("environment", ())), _pairs(found.pop("labels", ()))
    driver, log_options = found.pop("log driver", None), _pairs(found.pop("log options", ()))
    if driver is not None or log_options:
        found["LogConfig"] = {"Type": driver or "json-file", "Config": log_options}
    return ExtraOptions(host_config=found, environment=environment, labels=labels, warnings=tuple(warnings))


def resolve_variables(environment: Mapping[str, str]) -> dict[str, str]:
    """Append the value of each `-e NAME` to its variable, for a command that runs in another environment."""
    resolved = dict(environment)
    for variable in environment.keys() & _VARIABLES:
        with suppress(UsageError):  # the command that uses the variable reports it
            passed = parse_extra_options(variable, environment[variable]).environment
            resolved[variable] += "".join(f" -e {shlex.quote('='.join(pair))}" for pair in passed.items())
    return resolved


def add_to_host_config(host_config: dict[str, Any], extra: ExtraOptions) -> None:
    """The user's values override ours."""
    for key, value in extra.host_config.items():
        if isinstance(value, list):
            host_config[key] = [*(host_config.get(key) or ()), *value]
        else:
            host_config[key] = value


def _pairs(texts: list[str] | tuple[str, ...]) -> dict[str, str]:
    split = [text.partition("=") for text in texts]
    return {name: value for name, _, value in split}


def _bad(variable: str, word: str, reason: str) -> UsageError:
    return UsageError(
        f"invalid value in {variable}: {word!r}: {reason}",
        hint=f"Supported options: {' '.join(_OPTIONS)}",
        code=Code.BAD_SETTING,
    )
