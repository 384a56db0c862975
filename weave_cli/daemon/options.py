"""Declares the options of the daemons. No I/O.

An option is a field of the options class of each daemon that has it, created by a `Section`. Everything else
is derived from that field: the daemon's argparse parser (here), the click option of `weave launch`
(cli/launch/options.py), how it is stored (deploy/config/values.py), and the argument that launch passes to
the daemon (deploy/config/launch_options.py).

Containers and systemd units keep their arguments across upgrades, so never remove or rename a flag.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, fields
from enum import Enum
from typing import TYPE_CHECKING, Any, Literal, NamedTuple

from weave_cli import __version__
from weave_cli.base.constants import LOG_LEVELS
from weave_cli.net.only_networks import parse_only_networks

if TYPE_CHECKING:
    from argparse import ArgumentParser


class Option(NamedTuple):
    """The declaration of a command-line option."""

    section: Section
    flag: str
    help: str
    metavar: str | None = None
    """For a list, it ends in `,...`."""
    is_switch: bool = False
    parse: Callable[[str], object] = str
    """Converts the argument for the daemon; raises UsageError."""
    normalize: Callable[[str], str | None] | None = None
    """Validates the argument in `weave launch`, and returns the text to pass on, or None to omit the option.
    Without it, launch validates with `parse` and passes the text unchanged."""
    prefixes_errors: bool = True
    """Whether `weave launch` puts the flag in front of a validation error."""
    limits: tuple[int, int | None] | None = None
    """Makes the value an integer, with the minimum and maximum that `weave launch` accepts."""
    choices: Sequence[str] | None = None
    bare: str | None = None
    """Makes the value, a duration, optional in `weave launch`, which passes on this one if none is given."""
    repeatable: bool = False
    """Whether the option can be repeated, which makes its value a tuple. For internal options only."""
    aliases: tuple[str, ...] = ()
    """Former flags that the daemon still accepts."""
    sharing: Literal["own", "inherited", "mesh-wide"] = "own"
    """A new host gets the last two kinds from its inviter. It may override those that are not mesh-wide."""
    storage: Literal["none", "usual", "permanent"] = "usual"
    """permanent: it stays until `--unset`, and all daemons that have it get the router's value."""
    reaches_managed: bool = True
    """Whether the managed plugin gets this option of the plugin. If not, its launch refuses the option."""


class Section(Enum):
    """Where the help of the launch commands shows an option. The value is the section's title."""

    RELAUNCH = "Relaunch options"
    JOINING = "Joining and encryption"
    NETWORK = "Docker network"
    ADDRESSES = "Addresses"
    HOST = "This host and its connections"
    DNS = "weaveDNS"
    PROXY = "Docker API proxy"
    TLS = "TLS of the proxy"
    OTHER = "Other options"
    HIDDEN = "Accepted, but not shown"
    INTERNAL = "Accepted only by the daemon"

    def option(self, flag: str, metavar: str | None, text: str, default: object = None, **more: Any) -> Any:
        """Declare an option that takes a value. text: its help. more: further attributes of `Option`."""
        return field(default=default, metadata={"option": Option(self, flag, text, metavar, **more)})

    def switch(self, flag: str, text: str, *, default: bool = False, **more: Any) -> Any:
        """Declare an option without a value, which sets the field to the opposite of `default`."""
        return self.option(flag, None, text, default, is_switch=True, **more)


def multicast_switch() -> Any:
    """Declare --no-multicast-route, which the plugin and the proxy share."""
    return Section.NETWORK.switch(
        "--no-multicast-route", "Do not add a multicast route to containers", default=True
    )


def only_networks_option() -> Any:
    """Declare --only-networks, which all daemons have."""
    return Section.JOINING.option(
        "--only-networks",
        "NAME,...",
        "Let other hosts reach only the containers on these networks from 'weave network create'. The"
        " network 'weave' cannot be listed, so it is cut off too (default: no limit)",
        default=(),
        parse=parse_only_networks,
        normalize=lambda text: ",".join(parse_only_networks(text)),
        storage="permanent",  # it protects the host
        reaches_managed=False,
    )


@dataclass(frozen=True, kw_only=True)
class DaemonOptions:
    """The options that all daemons have."""

    log_level: str = Section.OTHER.option(
        "--log-level", None, "Log level of the daemons (default info)", default="info", choices=LOG_LEVELS
    )


def list_launch_options(options_class: type[DaemonOptions]) -> list[Option]:
    """Return the options that `weave launch` accepts for a daemon, in the order of their declaration."""
    declared = (item.metadata["option"] for item in fields(options_class) if item.metadata)
    return [declaration for declaration in declared if declaration.section is not Section.INTERNAL]


def parse_arguments(
    parser: ArgumentParser, daemon: str, options_class: type[DaemonOptions], arguments: Sequence[str]
) -> dict[str, Any]:
    """Add the declared options to `parser`, and return the values of those given, by field name."""
    from argparse import SUPPRESS  # imported late: the CLI uses this module without argparse

    parser.add_argument("--version", action="version", version=f"weave {daemon} {__version__}")
    for item in fields(options_class):
        if (declaration := item.metadata.get("option")) is None:
            continue
        if declaration.is_switch:
            details: dict[str, Any] = {"action": "store_false" if item.default else "store_true"}
        else:
            details = {
                "action": "append" if declaration.repeatable else "store",
                "type": int if declaration.limits else declaration.parse,
                "choices": declaration.choices,
                "metavar": declaration.metavar,
            }
        flags = (declaration.flag, *declaration.aliases)
        help_text = declaration.help.replace("%", "%%")
        parser.add_argument(*flags, dest=item.name, default=SUPPRESS, help=help_text, **details)
    values = vars(parser.parse_intermixed_args(list(arguments)))
    return {name: tuple(value) if isinstance(value, list) else value for name, value in values.items()}
