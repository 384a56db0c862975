"""The manual page weave(1), from the help texts of the commands."""

from __future__ import annotations

from collections.abc import Iterable, Iterator

import click

from weave_cli import __version__
from weave_cli.base.error_codes import ExitStatus
from weave_cli.cli.framework.examples import EXAMPLES
from weave_cli.cli.registry import COMMANDS
from weave_cli.cli.root import weave


def render_manual() -> str:
    """Render the page as roff."""
    root = click.Context(weave, info_name="weave")
    lines = [
        f'.TH WEAVE 1 "" "weave {__version__}"',
        ".nh\n.ad l",
        ".SH NAME\nweave \\- one network for the containers of many Docker hosts",
        ".SH SYNOPSIS\n.B weave\n[OPTIONS] COMMAND [ARGUMENT]...",
        ".SH DESCRIPTION",
        "Containers reach each other by address and by name, whichever host they run on.",
        "Run weave as root or as a member of the group docker.",
        ".SH OPTIONS",
        *_options(root),
        ".SH COMMANDS",
        *(line for name in COMMANDS for line in _command(root, name)),
        ".SH EXIT STATUS",
        *_definitions((str(status.value), status.meaning) for status in ExitStatus),
        ".SH SEE ALSO",
        _escape("docker(1), /usr/share/doc/weave-cli/README.md"),
    ]
    return "\n".join(lines) + "\n"


def _command(root: click.Context, name: str) -> Iterator[str]:
    command = weave.get_command(root, name)
    assert command is not None, "the registry names commands that exist"
    context = click.Context(command, info_name=name, parent=root)
    yield ".SS " + _escape(" ".join(["weave", name, *command.collect_usage_pieces(context)]))
    yield "\n.PP\n".join(map(_escape, (command.help or "").split("\n\n")))
    yield from _options(context)
    if name in EXAMPLES:
        yield ".PP\nExamples:"
        yield from _definitions(EXAMPLES[name])


def _options(context: click.Context) -> Iterator[str]:
    options = (param for param in context.command.params if "--help" not in param.opts)
    return _definitions(record for option in options if (record := option.get_help_record(context)))


def _definitions(pairs: Iterable[tuple[str, str]]) -> Iterator[str]:
    return (f".TP\n\\fB{_escape(term)}\\fR\n{_escape(meaning)}" for term, meaning in pairs)


def _escape(text: str) -> str:
    """Escape text as one literal roff line, so that options and quotes can be copied."""
    line = " ".join(text.replace("\b", "").split())
    return "\\&" + line.replace("\\", "\\e").replace("-", "\\-").replace("'", "\\(aq")
