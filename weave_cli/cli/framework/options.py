"""Options and arguments that several commands share, and their parsers."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, TypeVar

import click

from weave_cli.base.durations import looks_like_duration, parse_duration
from weave_cli.base.errors import UsageError
from weave_cli.cli.framework.arguments import OptionalValue
from weave_cli.cli.framework.suggestions import Source, addresses_then_container
from weave_cli.net.addresses import AddressSpec, explain_invalid_address, is_address_spec, split_address_specs

Function = TypeVar("Function", bound=Callable[..., Any])


def parsed_by(parse: Callable[[str], object]) -> Callable[[click.Context, click.Parameter, Any], object]:
    """Return a callback that parses an option's value and names the option in errors."""

    def callback(_: click.Context, option: click.Parameter, text: str | None) -> object:
        try:
            return None if text is None else parse(text)
        except UsageError as error:
            message = f"{option.opts[0]}: {error.message}"
            raise UsageError(message, hint=error.hint, code=error.code) from error

    return callback


def duration_option(name: str, *, bare: str, help: str) -> Callable[[Function], Function]:  # noqa: A002
    """Declare an option for a duration in seconds; `bare` is used if it is given without a value."""
    return click.option(
        name,
        cls=OptionalValue,
        bare=bare,
        takes=looks_like_duration,
        metavar="[TIME]",
        # At least 0.1 s, to avoid polling the router in a busy loop.
        callback=parsed_by(lambda text: max(0.1, parse_duration(text))),
        help=help,
    )


addresses_argument = click.argument("arguments", nargs=-1, metavar="[ADDRESS]...")
multicast_option = click.option("--no-multicast-route", is_flag=True, help="Do not add a multicast route")


def addresses_and_container(containers: Source) -> Callable[[Function], Function]:
    """Declare the argument for `split_container`; the shell completes these containers."""
    complete = addresses_then_container(containers)
    return click.argument("arguments", nargs=-1, metavar="[ADDRESS]... CONTAINER", shell_complete=complete)


def split_container(arguments: Sequence[str]) -> tuple[tuple[AddressSpec, ...], str]:
    specs, rest = split_address_specs(arguments)
    if not rest:
        raise click.UsageError("missing container")
    if len(rest) > 1:
        first, *others = rest
        if advice := explain_invalid_address(first):
            raise UsageError(f"invalid address: {first}", hint=advice)
        trailing = [argument for argument in others if is_address_spec(argument)]
        if trailing == others:
            line = f"weave {click.get_current_context().info_name} {' '.join(trailing)} {first}"
            raise UsageError(f"address after the container: {others[0]}", hint=f"Use: {line}")
        raise click.UsageError(f"more than one container: {' '.join(rest)}")
    return specs, rest[0]


def split_addresses_only(arguments: Sequence[str]) -> tuple[AddressSpec, ...]:
    """Parse addresses where no other argument is allowed."""
    specs, rest = split_address_specs(arguments)
    if rest and (advice := explain_invalid_address(rest[0])):
        raise UsageError(f"invalid address: {rest[0]}", hint=advice)
    if rest:
        raise click.UsageError(f"invalid address: {rest[0]}")
    return specs
