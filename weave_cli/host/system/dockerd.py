"""Where dockerd's settings are: on its command line, and in the file that this names.

dockerd does not start if a setting is in both. `weave dns-args` uses this module, so it imports little.
"""

from __future__ import annotations

import argparse
import os
from collections.abc import Mapping, Sequence
from typing import Any, Final, NamedTuple

from weave_cli.base.docker_service import PACKAGE
from weave_cli.base.go_booleans import FALSE_VALUES
from weave_cli.base.json_values import Json

PROGRAM: Final = "dockerd"

_SWITCHES: Final = ("iptables", "tls", "tlsverify")
_PATHS: Final = ("config-file", "tlscacert", "tlscert", "tlskey")
#: The key in the file -> the options that add to that list.
_LISTS: Final = {
    "dns": ("--dns",),
    "dns-opts": ("--dns-opt",),
    "dns-search": ("--dns-search",),
    "hosts": ("-H", "--host"),
}


class CommandLine(NamedTuple):
    """The default is that of a dockerd without options."""

    flags: Mapping[str, Any] = {}
    """The settings that weave needs, under the keys that they would have in the file."""
    config_file: str = PACKAGE.config_file


def parse_command_line(arguments: Sequence[str], directory: str) -> CommandLine | None:
    """Parse that of a process with this working directory; None if the process is not dockerd."""
    if not os.path.basename(arguments[0]).startswith(PROGRAM):  # also a name such as dockerd-29
        return None
    parser = argparse.ArgumentParser(add_help=False, allow_abbrev=False, argument_default=argparse.SUPPRESS)
    for key in _SWITCHES:
        # Unlike dockerd, argparse may take the next argument for the value. The switch is then on.
        parser.add_argument(
            f"--{key}", dest=key, nargs="?", const=True, type=lambda text: text not in FALSE_VALUES
        )
    for key in _PATHS:
        parser.add_argument(f"--{key}", dest=key, nargs="?", const="")
    for key, options in _LISTS.items():
        parser.add_argument(*options, dest=key, nargs="?", const="", action="append")
    flags = vars(parser.parse_known_args(arguments[1:])[0])
    if "dns" in flags:
        flags["dns"] = [server for value in flags["dns"] for server in value.split(",")]
    return CommandLine(flags, os.path.join(directory, flags.pop("config-file", "") or PACKAGE.config_file))


def parse_config(data: bytes) -> Mapping[str, Any]:
    """Return the settings in the file. Like dockerd, treat an empty file as none. Raises ValueError."""
    return Json.parse(data).fields() if data.strip() else {}
