"""The `weave` command group: runs a subcommand, and turns errors into messages and exit statuses."""

from __future__ import annotations

import os
import sys
from collections.abc import Sequence
from importlib import import_module
from typing import TYPE_CHECKING

import click

from weave_cli.base.busy_containers import collect_busy
from weave_cli.base.error_codes import Code, ExitStatus
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.interrupts import Interrupted
from weave_cli.base.settings import wants_traceback
from weave_cli.cli.framework.command import ARGUMENTS, LOCAL, WeaveCommand, help_option
from weave_cli.cli.framework.output_options import asks_for_json, get_output, output_option
from weave_cli.cli.output.console import BUG_HINT, describe_bug, print_bug, print_stderr
from weave_cli.cli.output.result import Output
from weave_cli.cli.registry import ALL_COMMANDS, COMMANDS, EVERYDAY, GROUPS, HIDDEN, unknown_command

if TYPE_CHECKING:
    from click.shell_completion import CompletionItem


class CommandTree(click.Group):
    """The top-level command, which imports the module of a subcommand only when it is needed."""

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        ctx.meta[ARGUMENTS] = tuple(args)
        try:
            return super().parse_args(ctx, args)
        except click.UsageError as error:
            error.ctx = error.ctx or ctx
            raise

    def list_commands(self, ctx: click.Context) -> list[str]:
        return list(COMMANDS)

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name = cmd_name.lower()
        entry = COMMANDS.get(name) or HIDDEN.get(name)
        if entry is None:
            return None
        members = vars(import_module(f"weave_cli.cli.{entry.module}")).values()
        return next(item for item in members if isinstance(item, WeaveCommand) and item.name == name)

    def format_commands(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        shows_all = ctx.meta.get(ALL_COMMANDS, False)
        listed = COMMANDS.keys() if shows_all else EVERYDAY
        width = max(map(len, listed))  # so that the summaries of all groups are aligned
        for title, group in GROUPS.items():
            rows = [(f"{name:{width}}", entry.summary) for name, entry in group.items() if name in listed]
            if rows:
                with formatter.section(title):
                    formatter.write_dl(rows)
        formatter.write_paragraph()
        formatter.write_text("Run 'weave help COMMAND' for details of a command.")
        if not shows_all:
            formatter.write_text("Run 'weave help --all' to list all commands.")

    def shell_complete(self, ctx: click.Context, incomplete: str) -> list[CompletionItem]:
        if incomplete.startswith("-"):
            return super().shell_complete(ctx, incomplete)
        from weave_cli.cli.framework.suggestions import command_names

        return command_names(ctx, self.params[0], incomplete)

    def resolve_command(
        self, ctx: click.Context, args: list[str]
    ) -> tuple[str | None, click.Command | None, list[str]]:
        # Shell completion must not print errors.
        if args[0].lower() not in {*COMMANDS, *HIDDEN} and not ctx.resilient_parsing:
            raise unknown_command(args[0])
        return super().resolve_command(ctx, [args[0].lower(), *args[1:]])


def _show_version(context: click.Context, _: click.Parameter, is_set: bool) -> None:
    if is_set and not context.resilient_parsing:
        from weave_cli.cli.versions import show_versions

        show_versions(needs_docker=False)
        context.exit(ExitStatus.SUCCESS)


def _set_local(context: click.Context, _: click.Parameter, is_set: bool) -> None:
    context.meta[LOCAL] = is_set


@click.group(
    cls=CommandTree,
    name="weave",
    invoke_without_command=True,
    add_help_option=False,
    context_settings={"max_content_width": 100},
)
@help_option
@output_option
@click.option(
    "--version",
    is_flag=True,
    expose_value=False,
    callback=_show_version,
    help="Show versions, like 'weave version'",
)
@click.option(
    "--local",
    is_flag=True,
    hidden=True,
    expose_value=False,
    callback=_set_local,
    help="Run on this host, wherever Docker is",
)
@click.pass_context
def weave(context: click.Context) -> None:
    """Join Docker hosts into a mesh, where containers reach each other by name.

    \b
      host1$ weave launch --encrypt
      host1$ weave invite  # prints a command: run it on host2
      host1$ weave network create shop
      host1$ docker run -dit --name web --net=shop busybox
      host2$ docker run --rm --net=shop $(weave dns-args) busybox ping -c1 web
    """
    if context.invoked_subcommand is None:
        if get_output(context).is_json:
            raise UsageError(
                "missing command", hint="'weave help --all' lists the commands.", code=Code.USAGE
            )
        print_stderr(context.get_help())
        context.exit(ExitStatus.FAILURE)


def run(arguments: Sequence[str]) -> int:
    """Run one command and return its exit status; errors are printed on stderr, or as JSON."""
    _open_closed_streams()
    output = Output()
    try:
        with collect_busy() as busy:
            status = _run(arguments, output)
        if busy:
            output.notice(
                f"Skipped the details of busy containers: {', '.join(sorted(busy.values()))}."
                " Docker locks a container during 'docker cp', for example."
            )
        output.finish()
        sys.stdout.flush()
        return status
    except OSError as error:
        # Redirect stdout, or the interpreter's flush at exit would fail again.
        os.dup2(os.open(os.devnull, os.O_WRONLY), sys.stdout.fileno())
        if not isinstance(error, BrokenPipeError):
            print_stderr(f"cannot write output: {error.strerror or error}")
        return ExitStatus.FAILURE


def _open_closed_streams() -> None:
    """Replace streams that the shell closed (`>&-`), which Python sets to None, with /dev/null."""
    for name in ("stdout", "stderr"):
        if getattr(sys, name) is None:
            setattr(sys, name, open(os.devnull, "w", encoding="utf-8"))


def _run(arguments: Sequence[str], output: Output) -> int:
    try:
        status = weave.main(list(arguments), prog_name="weave", standalone_mode=False, obj=output)
        return status if isinstance(status, int) else ExitStatus.SUCCESS
    except click.UsageError as error:
        # click may fail before it has parsed --output.
        output.is_json = output.is_json or asks_for_json(arguments)
        context = error.ctx
        hint = None if context is None else f"{context.get_usage()}\nTry '{context.command_path} --help'."
        output.fail(UsageError(error.format_message(), hint=hint))
    except WeaveError as error:
        output.is_json = output.is_json or asks_for_json(arguments)
        output.fail(error)
        return error.exit_status
    except (click.Abort, KeyboardInterrupt):
        output.fail(WeaveError("interrupted", code=Code.INTERRUPTED))
        return ExitStatus.INTERRUPTED
    except BrokenPipeError:
        raise
    except Interrupted as interrupt:
        output.fail(WeaveError(f"interrupted: {interrupt.outcome}", code=Code.INTERRUPTED))
        return interrupt.status
    except UnicodeEncodeError as error:
        text = ascii(error.object[error.start : error.end])
        output.fail(UsageError(f"argument is not valid UTF-8: {text}"))
    except Exception as error:  # users see a traceback only with WEAVE_DEBUG
        if isinstance(error.__cause__, KeyboardInterrupt):  # during an import; see __main__.py
            output.fail(WeaveError("interrupted", code=Code.INTERRUPTED))
            return ExitStatus.INTERRUPTED
        if output.is_json:
            output.fail(WeaveError(describe_bug(error), hint=BUG_HINT, code=Code.BUG))
        if not output.is_json or wants_traceback():
            print_bug(error, wants_trace=wants_traceback())
    return ExitStatus.FAILURE
