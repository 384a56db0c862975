"""Rewrites typed words that click would not parse: options without value, `--flag=false`, blanks."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import TYPE_CHECKING, Any, Final

import click

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem

#: What Go's flag parser, and so scripts for Weave Net, write for switches.
_SWITCHED: Final = {
    **dict.fromkeys(("1", "t", "T", "true", "TRUE", "True"), True),
    **dict.fromkeys(("0", "f", "F", "false", "FALSE", "False"), False),
}

#: Options in whose values blanks count.
_EXACT: Final = frozenset({"--password", "-f", "--hostname-match", "--hostname-replacement"})


class OptionalValue(click.Option):
    """An option whose value may be left out: `--wait`, `--wait=1m` and `--wait 1m`.

    click alone would take any following argument, such as a peer, for the value.
    """

    def __init__(self, *arguments: Any, bare: str, takes: Callable[[str], bool], **attributes: Any) -> None:
        """bare: the value if none is given; takes: whether the next argument is the value."""
        super().__init__(*arguments, **attributes)
        self.bare = bare
        self.takes = takes
        self.completes_itself = "shell_complete" in attributes

    def get_help_record(self, ctx: click.Context) -> tuple[str, str] | None:
        """A metavar such as `=false` is part of the option: after a space it would be an argument."""
        record = super().get_help_record(ctx)
        return None if record is None else (record[0].replace(" =", "="), record[1])

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        if self.completes_itself:
            return super().shell_complete(ctx, incomplete)
        # The option may be complete already, so offer the command's arguments.
        arguments = [one for one in ctx.command.params if isinstance(one, click.Argument)]
        return arguments[0].shell_complete(ctx, incomplete) if arguments else []


def list_options(command: click.Command) -> dict[str, click.Option]:
    """The command's options by each of their names."""
    return {name: one for one in command.params if isinstance(one, click.Option) for name in one.opts}


def normalize_words(command: click.Command, arguments: Sequence[str]) -> list[str]:
    """Rewrite what click would not parse.

    Each OptionalValue becomes `--option=value`. Switches may have a value, as in Weave Net. Blanks and line
    breaks around a word, perhaps from a file, are removed, as the shell did for the original script.
    """
    options = list_options(command)
    result: list[str] = []
    rest = list(arguments)
    while rest:
        word = rest.pop(0)
        if word == "--":
            return [*result, word, *map(_trim, rest)]
        name, equals, text = word.partition("=")
        option = options.get(name)
        if isinstance(option, OptionalValue):
            if not equals:
                text = rest.pop(0) if rest and option.takes(rest[0]) else option.bare
            result.append(f"{name}={_trim(text)}")
        elif option is not None and option.is_flag:
            is_on = _SWITCHED.get(_trim(text)) if equals else True
            # click explains what is no truth value.
            result += [word] if is_on is None else [name] if is_on else []
        elif option is not None:
            value = text if equals else rest.pop(0) if rest else None
            if value is not None and not _is_exact(option):
                value = _trim(value)
            # click takes -H=VALUE for -H with the value =VALUE.
            result += [name] if value is None else [f"{name}={value}"] if name[:2] == "--" else [name, value]
        else:
            result.append(word if word.startswith("-") else _trim(word))
    return result


def _is_exact(option: click.Option) -> bool:
    return isinstance(option.type, click.Path) or not _EXACT.isdisjoint(option.opts)


def _trim(word: str) -> str:
    """Without blanks around it; of blanks only, nothing becomes something else."""
    return word.strip() or word
