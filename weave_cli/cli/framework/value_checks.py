"""Checks the values of every command's options: none is too long, and none is dropped in silence.

These rules apply only to what is typed. A daemon accepts whatever an earlier launch has stored.
"""

from __future__ import annotations

from collections.abc import Sequence
from copy import copy
from typing import Final

import click

from weave_cli.base.constants import MAX_DNS_NAME_LENGTH
from weave_cli.base.errors import UsageError
from weave_cli.net.dns_names import check_dns_name

#: The limit in characters, unless the option's metavar has its own. It is that of a path.
_MAX_LENGTH: Final = 4096
_MAX_LIST_LENGTH: Final = 65_536
_MAX_LENGTHS: Final = {
    "NAME": 255,
    "DOMAIN": MAX_DNS_NAME_LENGTH,
    **dict.fromkeys(("HOW", "PASSWORD", "TEMPLATE"), _MAX_LIST_LENGTH),
}

#: Weave Net's scripts append options to these commands in order to override earlier ones.
_LAUNCH_COMMANDS: Final = ("launch", "relaunch", "launch-router", "launch-plugin", "launch-proxy")


def check_values(ctx: click.Context, arguments: Sequence[str]) -> list[str]:
    """Raise UsageError for an invalid or conflicting value. Return a warning for each overridden option."""
    # click keeps only the last value, so parse with copies of the options that collect all of them.
    options = [param for param in ctx.command.params if isinstance(param, click.Option)]
    copies = [copy(option) for option in options]
    for option in copies:
        option.multiple = True
    parser = click.Command(None, params=[*copies], add_help_option=False).make_parser(ctx)
    given, positional, _ = parser.parse_args(list(arguments))
    for text in positional:
        _check_length("an argument", text, _MAX_LENGTH)
    warnings = []
    for option in options:
        if not option.is_flag and (values := given.get(option.name or "")):
            for text in values:
                _check_value(ctx.command, option, text)
            if not option.multiple and _drops_value(option, values):
                warnings.append(_explain_override(ctx.command, option))
    return warnings


def _is_list(option: click.Option) -> bool:
    return ",..." in (option.metavar or "")


def _check_value(command: click.Command, option: click.Option, text: str) -> None:
    if option.metavar != "FQDN":
        limit = _MAX_LIST_LENGTH if _is_list(option) else _MAX_LENGTHS.get(option.metavar or "", _MAX_LENGTH)
        _check_length(f"the value of {option.opts[-1]}", text, limit)
    elif command.name != "dns-remove":  # it must remove any name that is stored
        check_dns_name(text)


def _check_length(subject: str, text: str, limit: int) -> None:
    if len(text) > limit:
        raise UsageError(f"{subject} has {len(text)} characters", hint=f"Use at most {limit}.")


def _drops_value(option: click.Option, values: Sequence[str]) -> bool:
    """Whether the last of these values lacks something that an earlier one has."""
    items = [set(text.split(",")) if _is_list(option) else {text} for text in values]
    return not all(earlier <= items[-1] for earlier in items)


def _explain_override(command: click.Command, option: click.Option) -> str:
    """Return the warning for a repeated option. Raises UsageError if the user probably means all values."""
    flag = option.opts[-1]
    if _is_list(option):
        # Lists grant access, so merging them could undo an override that was meant to narrow one.
        advice = "To give several values, separate them with commas."
        if flag == "--trusted-subnets":  # as in Weave Net; traffic to a dropped subnet is merely encrypted
            return f"WARNING: only the last {flag} is used. {advice}"
    else:
        advice = "It takes one value. For several, run the command once for each."
        is_setting = isinstance(option.type, click.types.IntParamType | click.Choice)
        if is_setting or "TIME" in (option.metavar or "") or command.name in _LAUNCH_COMMANDS:
            return f"WARNING: only the last {flag} is used."
    raise UsageError(f"{flag} is repeated with different values", hint=advice)
