"""The commands connect, forget, rmpeer and prime."""

from __future__ import annotations

from functools import partial

import click

from weave_cli.commands.command import command
from weave_cli.commands.location import Needs
from weave_cli.commands.no_effect import report_no_effect
from weave_cli.commands.output_options import dry_run_option, get_output, print_dry_run
from weave_cli.commands.suggestions import known_targets, lost_owners, new_targets, one_of
from weave_cli.error_codes import ExitStatus, NoticeCode
from weave_cli.errors import RouterProblem, UsageProblem
from weave_cli.output.answer import describe_problem
from weave_cli.settings import read_settings


@command("connect", needs=Needs.SOCKETS)
@click.option("--replace", is_flag=True, help="Forget all other peers; without PEER, forget all")
@click.argument("peers", nargs=-1, metavar="[PEER]...", shell_complete=one_of(new_targets))
def connect(*, replace: bool, peers: tuple[str, ...]) -> None:
    """Add peers to connect to.

    PEER is an address or a name, with :PORT if that is not 6783. The router keeps trying to connect until
    'weave forget'.
    """
    from weave_cli.operations.connect import connect as act

    if not peers and not replace:
        raise UsageProblem("connect needs at least one peer", hint="Usage: weave connect [--replace] PEER...")
    act(read_settings(), peers, replace=replace)


@command("forget", needs=Needs.SOCKETS)
@click.argument("peers", nargs=-1, required=True, metavar="PEER...", shell_complete=one_of(known_targets))
@dry_run_option
def forget(*, peers: tuple[str, ...], dry_run: bool) -> None:
    """Stop trying to connect to peers.

    Use the same PEER as for 'weave launch' or 'weave connect'. Existing connections stay.
    """
    from weave_cli.operations.connect import find_target
    from weave_cli.operations.plan import PlannedAction
    from weave_cli.operations.router_call import call_router
    from weave_cli.operations.status import read_report

    settings = read_settings()
    router = read_report(settings)["Router"]
    targets = router["Targets"] or ()
    peers = tuple(dict.fromkeys(find_target(peer, targets, router["Port"]) or peer for peer in peers))
    for peer in peers:
        if peer not in targets:
            _tell_unknown(f"{peer} is not a target; 'weave status targets' lists them.")
    if dry_run:
        print_dry_run(
            PlannedAction(act="forget", kind="target", name=peer) for peer in peers if peer in targets
        )
    else:
        call_router(lambda api: api.forget(peers), settings)


@command("rmpeer", needs=Needs.SOCKETS)
@click.argument("peers", nargs=-1, required=True, metavar="PEER...", shell_complete=one_of(lost_owners))
@dry_run_option
def rmpeer(*, peers: tuple[str, ...], dry_run: bool) -> int:
    """Take over the addresses of hosts that are gone for good.

    PEER is the nickname or the peer name from 'weave status ipam'. Run this on one host only, and only if
    the other host never comes back: otherwise its addresses are allocated twice.
    """
    if dry_run:
        from weave_cli.operations.dry_run import plan_takeover

        print_dry_run(plan_takeover(read_settings(), peers, _tell_unknown))
        return ExitStatus.SUCCESS
    from weave_cli.api.sync import RouterClient
    from weave_cli.operations.router_call import call_router

    settings, output = read_settings(), get_output()
    takeovers = []
    statuses = [ExitStatus.SUCCESS]
    for peer in peers:
        try:
            sentence = call_router(partial(RouterClient.take_over, peer=peer), settings)
        except RouterProblem as problem:
            output.fail(problem)
            statuses.append(ExitStatus.FAILURE)
            takeovers.append({"peer": peer, "message": None, "error": describe_problem(problem)})
        else:
            output.show(sentence)
            if sentence.startswith("0 "):
                reason = f"no other host named {peer} owns addresses; see 'weave status ipam'."
                statuses.append(report_no_effect(reason))
            takeovers.append({"peer": peer, "message": sentence, "error": None})
    output.answer("Takeovers", {"takeovers": takeovers})
    return max(statuses)


@command("prime", needs=Needs.ROUTER)
def prime() -> None:
    """Wait until addresses can be allocated.

    That is when the hosts have agreed who allocates which part of the range. Prints nothing.
    """
    from weave_cli.operations.router_call import call_router

    call_router(lambda api: api.wait_for_ring(), read_settings())


def _tell_unknown(text: str) -> None:
    get_output().tell(text, NoticeCode.NOTHING_TO_DO)
