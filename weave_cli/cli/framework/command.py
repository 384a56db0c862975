"""The `command` decorator, which declares a weave command, and its click classes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Any, Final, cast

import click

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.settings import docker_config_warning, read_settings
from weave_cli.cli.framework.arguments import find_first_argument, normalize_arguments
from weave_cli.cli.framework.location import Needs, RemoteCommand, runs_remotely
from weave_cli.cli.framework.output_options import get_output, output_option
from weave_cli.cli.framework.value_checks import check_values
from weave_cli.cli.output.console import print_wrapped, show
from weave_cli.cli.output.result import DONE_KIND

#: Keys of click's `Context.meta`: the arguments of `weave`, and whether `--local` was given.
ARGUMENTS: Final = "weave.arguments"
LOCAL: Final = "weave.local"
_HAS_SUBCOMMAND: Final = "weave.has_subcommand"
_OVERRIDE_WARNINGS: Final = "weave.override_warnings"
_SUBCOMMAND_ALIASES: Final = {"list": "ls", "remove": "rm"}

Function = Callable[..., Any]


def _show_help(context: click.Context, _parameter: click.Parameter, is_set: bool) -> None:
    if is_set and not context.resilient_parsing:
        show(context.get_help())
        context.exit(0)


def help_option(function: Function, *, is_short: bool = True) -> Function:
    """Add `--help`, and `-h` unless the command uses it for something else. Help goes to stdout, for grep."""
    taken = {name for param in getattr(function, "__click_params__", ()) for name in param.opts}
    return click.option(
        *(("-h", "--help") if is_short and "-h" not in taken else ("--help",)),
        is_flag=True,
        is_eager=True,
        expose_value=False,
        callback=_show_help,
        help="Show this help",
    )(function)


class _Number(click.types.IntParamType):
    """Checks a range without showing it in the help, where click would print `[0<=x<=2147483647]`."""

    def __init__(self, limits: click.IntRange) -> None:
        self._limits = limits

    def convert(self, value: Any, param: click.Parameter | None, ctx: click.Context | None) -> Any:
        number = super().convert(value, param, ctx)
        if self._limits.min is not None and number < self._limits.min:
            self.fail(f"must be at least {self._limits.min}, not {number}.", param, ctx)
        if self._limits.max is not None and number > self._limits.max:
            self.fail(f"must be at most {self._limits.max}, not {number}.", param, ctx)
        return number


class WeaveCommand(click.Command):
    """The base class of weave's commands.

    A command runs locally or on the Docker host, shows examples in its help, and always has a JSON result.
    """

    #: Determines where the command runs; see location.py.
    needs: Needs = Needs.HOST
    #: The name of the command of which this is a subcommand.
    group_name: str | None = None

    def format_epilog(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        from weave_cli.cli.framework.examples import EXAMPLES

        examples = [
            example
            for example in EXAMPLES.get(self.group_name or self.name or "", ())
            if self.group_name is None or f"{self.group_name} {self.name}" in example[0]
        ]
        if examples:
            with formatter.section("Example" if len(examples) == 1 else "Examples"):
                for line, description in examples:
                    formatter.write_text(f"# {description}")
                    formatter.write(f"{'':{formatter.current_indent}}{line}\n")

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        try:
            if not ctx.ignore_unknown_options:
                args = normalize_arguments(self, args)
                if not ctx.resilient_parsing:
                    ctx.meta[_OVERRIDE_WARNINGS] = check_values(ctx, args)
            return super().parse_args(ctx, args)
        except click.UsageError as error:
            error.ctx = error.ctx or ctx  # click omits it if an option lacks its value
            raise

    def invoke(self, ctx: click.Context) -> Any:
        from weave_cli.cli.framework.engine_check import check_engine_for

        warning = docker_config_warning()
        needs = self.find_needs(ctx)
        if needs is not Needs.NOTHING and not ctx.meta.get(LOCAL):
            settings = read_settings()
            if settings.endpoint.host and (needs is Needs.HOST or settings.docker_url.startswith("tcp://")):
                from weave_cli.deploy.proxy_bypass import bypass_proxy

                settings = bypass_proxy(settings)
            if runs_remotely(needs, settings):
                from weave_cli.cli.framework.remote import forward

                if warning:  # on stderr, because a JSON document comes from the remote command
                    print_wrapped(warning)
                return forward(settings, needs, self.make_remote_command(ctx))
        output = get_output(ctx)
        for text in filter(None, (warning, *ctx.meta.get(_OVERRIDE_WARNINGS, ()))):
            output.notice(text, NoticeCode.IGNORED)
        check_engine_for(self.name, output.notice)
        status = super().invoke(ctx)
        if not output.has_result:
            output.emit(DONE_KIND, {"command": self.group_name or self.name})
        return status

    def find_needs(self, ctx: click.Context) -> Needs:
        """Return what the command needs with these arguments."""
        return self.needs

    def make_remote_command(self, ctx: click.Context) -> RemoteCommand:
        """Return the command line for the Docker host, without references to local files."""
        return RemoteCommand(arguments=ctx.meta[ARGUMENTS])


def replace_file(arguments: Sequence[str], option: str) -> tuple[str, ...]:
    """Replace the file names given for an option with a single `-` (stdin or stdout)."""
    result: list[str] = []
    dash_option = f"{option}=-"
    rest = iter(arguments)
    for argument in rest:
        if argument == "--":
            return (*result, argument, *rest)
        if argument == option:
            next(rest, None)
            argument = dash_option
        elif argument.startswith(f"{option}="):
            argument = dash_option
        if argument != dash_option or dash_option not in result:
            result.append(argument)
    return tuple(result)


def command(
    name: str,
    *,
    kind: type[WeaveCommand] = WeaveCommand,
    needs: Needs = Needs.HOST,
    **attributes: Any,
) -> Callable[[Function], WeaveCommand]:
    """Declare a command, like `click.command`, with the options --output and --help.

    A command that passes its arguments to `docker run` has neither -h nor --output.
    """
    is_passthrough = bool(attributes.get("context_settings", {}).get("ignore_unknown_options"))

    def declare(function: Function) -> WeaveCommand:
        with_help = help_option(function, is_short=not is_passthrough)
        declared = click.command(name, cls=kind, add_help_option=False, **attributes)(with_help)
        declared.needs = needs
        for parameter in declared.params:
            if isinstance(parameter.type, click.Choice):
                parameter.type.case_sensitive = False
            elif isinstance(parameter.type, click.IntRange):
                parameter.type = _Number(parameter.type)
        return declared if is_passthrough else output_option(declared)

    return declare


class WeaveGroup(WeaveCommand, click.Group):
    """A command with subcommands, whose options may also precede their name."""

    def subcommand(self, name: str) -> Callable[[Function], WeaveCommand]:
        """Declare a subcommand that has the needs of this group."""

        def declare(function: Function) -> WeaveCommand:
            declared = command(name, needs=self.needs)(function)
            declared.group_name = self.name
            self.add_command(declared)
            return declared

        return declare

    def get_command(self, ctx: click.Context, cmd_name: str) -> click.Command | None:
        name = cmd_name.strip().lower()
        return super().get_command(ctx, _SUBCOMMAND_ALIASES.get(name, name))

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        index = find_first_argument([self, *self.commands.values()], args)
        ctx.meta[_HAS_SUBCOMMAND] = index is not None
        if index is None:
            return super().parse_args(ctx, args)
        return click.Group.parse_args(self, ctx, [args[index], *args[:index], *args[index + 1 :]])

    def invoke(self, ctx: click.Context) -> Any:
        """Run the subcommand, or the group's own function if there is none."""
        if self.invoke_without_command and not ctx.meta[_HAS_SUBCOMMAND]:
            return super().invoke(ctx)
        return click.Group.invoke(self, ctx)


def group(name: str, **attributes: Any) -> Callable[[Function], WeaveGroup]:
    """Declare a command that has subcommands."""
    declare = command(name, kind=WeaveGroup, no_args_is_help=False, **attributes)
    return lambda function: cast(WeaveGroup, declare(function))
