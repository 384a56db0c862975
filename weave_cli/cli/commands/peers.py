"""The commands connect, forget, rmpeer and prime."""

from __future__ import annotations

import re
import time
from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

import click

from weave_cli.base.error_codes import ExitStatus, NoticeCode
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.host_files import on_host
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.output_options import dry_run_option, get_output, print_dry_run, report_no_effect
from weave_cli.cli.framework.suggestions import known_targets, lost_owners, new_targets, one_of
from weave_cli.cli.output.result import describe_problem
from weave_cli.deploy.router_call import call_router
from weave_cli.net.addresses import normalize_ip, split_host_port

#: The plugin looks for changes of the host's /etc/hosts every other second, and copies them for the router.
_COPY_LIMIT_S: Final = 5.0
_POLL_S: Final = 0.5

_NOT_FOUND: Final = re.compile(r"lookup ([^:\s]+): .*")


@command("connect", needs=Needs.SOCKETS)
@click.option("--replace", is_flag=True, help="Forget all other peers; without PEER, forget all")
@click.argument("peers", nargs=-1, metavar="[PEER]...", shell_complete=one_of(new_targets))
def connect(*, replace: bool, peers: tuple[str, ...]) -> None:
    """Add peers to connect to.

    PEER is an address or a name, with :PORT if that is not 6783; an IPv6 address has brackets then. The
    router keeps trying to connect until 'weave forget'.
    """

    if not peers and not replace:
        raise UsageError("connect needs at least one peer", hint="Usage: weave connect [--replace] PEER...")
    deadline = time.monotonic() + _COPY_LIMIT_S
    while True:
        try:
            return call_router(lambda api: api.connect(peers, replace=replace), read_settings())
        except RouterError as error:
            if time.monotonic() > deadline or not _lacks_only_new_hosts(error.message):
                raise
        time.sleep(_POLL_S)


@command("forget", needs=Needs.SOCKETS)
@click.argument("peers", nargs=-1, required=True, metavar="PEER...", shell_complete=one_of(known_targets))
@dry_run_option
def forget(*, peers: tuple[str, ...], dry_run: bool) -> None:
    """Stop trying to connect to peers.

    Use the same PEER as for 'weave launch' or 'weave connect'. Existing connections stay.
    """
    from weave_cli.base.plan import PlannedAction
    from weave_cli.deploy.status import read_report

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
        from weave_cli.cli.commands.dry_run import plan_takeover

        print_dry_run(plan_takeover(read_settings(), peers, _tell_unknown))
        return ExitStatus.SUCCESS

    from weave_cli.router_api.sync import RouterClient

    settings, output = read_settings(), get_output()
    takeovers = []
    statuses = [ExitStatus.SUCCESS]
    for peer in peers:
        try:
            sentence = call_router(partial(RouterClient.take_over, peer=peer), settings)
        except RouterError as error:
            output.fail(error)
            statuses.append(ExitStatus.FAILURE)
            takeovers.append({"peer": peer, "message": None, "error": describe_problem(error)})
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

    call_router(lambda api: api.wait_for_ring(), read_settings())


def _tell_unknown(text: str) -> None:
    get_output().tell(text, NoticeCode.NOTHING_TO_DO)


def _lacks_only_new_hosts(message: str) -> bool:
    """Whether the router misses nothing but names that are in /etc/hosts."""
    missing = [_NOT_FOUND.fullmatch(line) for line in message.splitlines()]
    try:
        lines = on_host("/etc/hosts").read_text("utf-8", errors="replace").lower().splitlines()
    except OSError:
        return False
    known = {name for line in lines for name in line.partition("#")[0].split()[1:]}
    return bool(missing) and all(match and match[1].lower() in known for match in missing)


def find_target(peer: str, targets: Sequence[str], port: int) -> str | None:
    """The target that a user means, who may have its address and port from `weave status connections`.

    port: that of targets without one.
    """

    def split(text: str) -> tuple[str, str]:
        host, given = split_host_port(text.lower())
        with suppress(UsageError):  # a name
            host = normalize_ip(host)
        return host, given or str(port)

    if peer in targets:
        return peer
    return next((target for target in targets if split(target) == split(peer)), None)
