"""Rewrites arguments that click cannot parse: optional values, `--flag=false`, surrounding whitespace."""

from __future__ import annotations

from collections.abc import Callable, Container, Iterator, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

from weave_cli.base.errors import UsageError
from weave_cli.base.go_booleans import FALSE_VALUES, TRUE_VALUES
from weave_cli.base.settings import is_completing

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

#: Boolean values that Go's flag parser accepts, and that scripts for Weave Net therefore use.
_BOOLEANS: Final = dict.fromkeys(TRUE_VALUES, True) | dict.fromkeys(FALSE_VALUES, False)

#: Options whose values keep their whitespace.
_VERBATIM_OPTIONS: Final = frozenset({"--password", "-f", "--hostname-match", "--hostname-replacement"})


class OptionalValue(click.Option):
    """An option with an optional value: `--wait`, `--wait=1m` and `--wait 1m`.

    Plain click would take any following argument, such as a peer, as the value.
    """

    def __init__(self, *arguments: Any, bare: str, takes: Callable[[str], bool], **attributes: Any) -> None:
        """Declare an option whose value may be omitted.

        `bare` is the value if none is given; `takes` decides whether the next argument is the value.
        """
        super().__init__(*arguments, **attributes)
        self.bare = bare
        self.takes = takes
        self.has_completer = "shell_complete" in attributes

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        """Attach a metavar such as `=false` to the option: after a space it would be an argument."""
        record = super().get_help_record(ctx)
        return None if record is None else (record[0].replace(" =", "="), record[1])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        if self.has_completer:
            return super().shell_complete(ctx, incomplete)
        # The option may be complete already, so offer the command's arguments.
        arguments = [param for param in ctx.command.params if isinstance(param, click.Argument)]
        return arguments[0].shell_complete(ctx, incomplete) if arguments else []


def list_options(command: click.Command) -> dict[str, click.Option]:
    """Return the command's options, keyed by each of their names."""
    return {name: param for param in command.params if isinstance(param, click.Option) for name in param.opts}


def normalize_arguments(command: click.Command, arguments: Sequence[str]) -> list[str]:
    """Rewrite arguments into a form that click can parse.

    Each OptionalValue becomes `--option=value`. Flags may have a value, as in Weave Net. Whitespace around an
    argument (perhaps read from a file) is stripped, as the shell did for the original script.
    """
    options = list_options(command)
    result: list[str] = []
    rest = list(arguments)
    while rest:
        argument = rest.pop(0)
        if argument == "--":
            return [*result, argument, *map(_trim, rest)]
        name, equals, text = argument.partition("=")
        option = options.get(name)
        if isinstance(option, OptionalValue):
            if not equals:
                text = rest.pop(0) if rest and option.takes(rest[0]) else option.bare
            result.append(f"{name}={_trim(text)}")
        elif option is not None and option.is_flag:
            is_on = _BOOLEANS.get(_trim(text)) if equals else True
            if is_on is False:  # it overrides an earlier occurrence
                result = [earlier for earlier in result if earlier not in option.opts]
            else:  # pass an invalid boolean through, so that click reports it
                result.append(name if is_on else argument)
        elif option is not None:
            if rest and not equals:
                check_value_given(name, rest[0], options)
            value = text if equals else rest.pop(0) if rest else None
            if value is not None and not _is_verbatim(option):
                value = _trim(value)
            # click parses -H=VALUE as -H with the value "=VALUE".
            result += [name] if value is None else [f"{name}={value}"] if name[:2] == "--" else [name, value]
        else:
            result.append(argument if argument.startswith("-") else _trim(argument))
    return result


def check_value_given(name: str, following: str, options: Container[str]) -> None:
    """Refuse another option as the value, as in `--nickname $UNSET --encrypt`. A password can be anything."""
    other = following.partition("=")[0]
    if name != "--password" and other in options and not is_completing():
        raise UsageError(
            f"{name} needs a value, but is followed by the option {other}",
            hint=f"Is a variable empty? If that is the value, write {name}={other}.",
        )


def find_first_argument(commands: Sequence[click.Command], arguments: Sequence[str]) -> int | None:
    """Return the index of the first argument that is neither an option of these commands nor its value."""
    options = {name: option for command in commands for name, option in list_options(command).items()}
    rest = enumerate(arguments)
    for index, argument in rest:
        if not argument.startswith("-"):
            return index
        # In a group of short options, such as -qo, the last one may take a value.
        is_group = all(f"-{letter}" in options for letter in argument[1:])
        option = options.get(f"-{argument[-1]}" if is_group else argument)
        if option is not None and not option.is_flag:
            next(rest, None)
    return None


def list_false_flags(command: click.Command, arguments: Sequence[str]) -> Iterator[str]:
    """Yield the flags that are last given as `--flag=false`, which `normalize_arguments` removes."""
    options = list_options(command)
    last_values = {name: text for name, _, text in (argument.partition("=") for argument in arguments)}
    for name, text in last_values.items():
        if name in options and options[name].is_flag and _BOOLEANS.get(_trim(text)) is False:
            yield name


def list_option_values(arguments: Sequence[str], option: str) -> Iterator[str]:
    """Yield the values of `OPTION=VALUE` and `OPTION VALUE` in another program's command line."""
    rest = iter(arguments)
    for argument in rest:
        name, equals, value = argument.partition("=")
        if name == option:
            yield value if equals else next(rest, "")


def _is_verbatim(option: click.Option) -> bool:
    return isinstance(option.type, click.Path) or not _VERBATIM_OPTIONS.isdisjoint(option.opts)


def _trim(argument: str) -> str:
    """Strip whitespace, unless that would leave an empty argument."""
    return argument.strip() or argument
