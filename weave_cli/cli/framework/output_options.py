"""The options --output and --dry-run, and the Output object that collects what a command prints."""

from __future__ import annotations

import sys
from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, Final

import click

from weave_cli.base.error_codes import Code, ExitStatus, NoticeCode
from weave_cli.base.errors import WeaveError
from weave_cli.cli.output.result import Output

if TYPE_CHECKING:
    from weave_cli.base.plan import PlannedAction
    from weave_cli.net.addresses import Cidr


_FORMATS: Final = ("text", "json")
_SPELLINGS: Final = ("-o", "--output")


def get_output(context: click.Context | None = None) -> Output:
    """The Output of the running command; a new one if none is running."""
    found = context or click.get_current_context(silent=True)
    return Output() if found is None else found.find_root().ensure_object(Output)


def _choose(context: click.Context, _parameter: click.Parameter, wanted: str | None) -> None:
    if wanted is not None:
        get_output(context).is_json = wanted == "json"


output_option = click.option(
    *_SPELLINGS,
    type=click.Choice(_FORMATS, case_sensitive=False),
    is_eager=True,
    expose_value=False,
    callback=_choose,
    help="Output format (default text)",
)


def asks_for_json(arguments: Iterable[str]) -> bool:
    """Whether a command line asks for JSON, even if it cannot be parsed: its error is then JSON too."""
    before = ""
    for argument in map(str.lower, arguments):
        if argument in ("-ojson", "--output=json") or (argument == "json" and before in _SPELLINGS):
            return True
        before = argument
    return False


dry_run_option = click.option("--dry-run", is_flag=True, help="List what would be done, without doing it")


def answer_launched(
    *,
    router: str | None = None,
    plugin: str | None = None,
    proxy: str | None = None,
    swarm_plugin: str | None = None,
    text: str = "",
) -> None:
    """The ids of what runs now; None for what was not asked for."""
    containers = {"router": router, "plugin": plugin, "proxy": proxy}
    data = {part: {"container": found} if found else None for part, found in containers.items()}
    data["swarmPlugin"] = {"plugin": swarm_plugin} if swarm_plugin else None
    get_output().answer("Launched", data, text=text)


def answer_addresses(cidrs: Sequence[Cidr]) -> None:
    """As text, on one line without prefix lengths, as the original script did."""
    from weave_cli.net.addresses import format_address

    found = [{"address": format_address(one.address), "prefixLength": one.prefix_len} for one in cidrs]
    text = " ".join(format_address(one.address) for one in cidrs)
    get_output().answer("Addresses", {"addresses": found}, text=f"{text}\n")


def print_dry_run(actions: Iterable[PlannedAction]) -> None:
    """Print planned actions on stdout, one per line, and say on stderr that nothing was done."""
    found = list(actions)
    data = {
        "deeds": [{"act": one.act, "kind": one.kind, "name": one.name, "of": one.of or None} for one in found]
    }
    output = get_output()
    output.answer("Rehearsal", data, text="".join(f"{one}\n" for one in found))
    output.tell("Nothing was done: this was a dry run.", NoticeCode.DRY_RUN)


def report_no_effect(reason: str) -> ExitStatus:
    """Nothing was done: an error on a terminal, but scripts for Weave Net with `set -e` rely on status 0."""
    if sys.stdout.isatty():
        get_output().fail(WeaveError(f"Error: {reason}", code=Code.NO_EFFECT))
        return ExitStatus.FAILURE
    get_output().tell(reason, NoticeCode.NOTHING_TO_DO)
    return ExitStatus.SUCCESS
