"""Changes the router's peers, and takes over the addresses of removed hosts."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress
from functools import partial
from typing import Final

from weave_cli.base.clock import poll
from weave_cli.base.error_codes import Code, ExitStatus, NoticeCode
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.escaping import redact_passwords
from weave_cli.base.host_files import on_host
from weave_cli.base.host_port import parse_host_port, split_host_port
from weave_cli.base.plan import PlannedAction
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.commands.connect_result import wait_for_result
from weave_cli.cli.commands.dry_run import plan_takeover
from weave_cli.cli.framework.output_options import get_output, print_dry_run, report_no_effect
from weave_cli.cli.members.sole_services import report_sole_services
from weave_cli.cli.output.result import describe_error
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.reinstalled_hosts import find_takeover_hint
from weave_cli.local.router_call import call_router
from weave_cli.local.status import read_report
from weave_cli.net.addresses import normalize_ip, split_target
from weave_cli.net.join_token import PREFIX as TOKEN_PREFIX
from weave_cli.router_api.error_reasons import RequestRefusedError
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import RouterClient

#: The plugin checks the host's /etc/hosts every 2 s and copies changes for the router.
_HOSTS_FILE_TIMEOUT_S: Final = 5.0
_POLL_S: Final = 0.5


def connect(*, replace: bool, peers: tuple[str, ...]) -> None:
    if not peers and not replace:
        raise UsageError("connect needs at least one peer", hint="Usage: weave connect [--replace] PEER...")
    if any(TOKEN_PREFIX in peer for peer in peers):  # the router would log it
        raise UsageError(
            "a token is not a peer",
            hint="To join with it, run 'weave launch --join TOKEN', or 'weave relaunch --join TOKEN' if weave"
            " is running.",
            code=Code.BAD_TOKEN,
        )
    _add_targets(peers, replace=replace)
    with suppress(RouterError):  # the targets are stored, even if the router stops now
        wait_for_result(RouterClient(read_settings().http_address), peers, get_output())


def _add_targets(peers: tuple[str, ...], *, replace: bool) -> None:
    for _ in poll(_HOSTS_FILE_TIMEOUT_S, _POLL_S):
        try:
            return call_router(lambda api: api.connect(peers, replace=replace), read_settings())
        except RequestRefusedError as error:
            refusal = error
        if not _is_waiting_for_hosts_file(peers):
            break
    refusal.hint = _advise_on_syntax(peers) or refusal.hint
    raise refusal


def _advise_on_syntax(peers: Sequence[str]) -> str | None:
    """Return the remedy for the first malformed peer. The router's response has none."""
    for peer in peers:
        try:
            split_target(peer)
        except UsageError as error:
            return error.hint
    return None


def forget(*, peers: tuple[str, ...], dry_run: bool) -> None:
    settings = read_settings()
    router = read_report(settings)["Router"]
    targets = router["Targets"] or ()
    peers = tuple(dict.fromkeys(find_target(peer, targets, router["Port"]) or peer for peer in peers))
    for peer in peers:
        if peer not in targets:
            _report_unknown_peer(f"{peer} is not a target; 'weave status targets' lists them.")
    if dry_run:
        print_dry_run(
            PlannedAction(act="forget", kind="target", name=peer) for peer in peers if peer in targets
        )
    else:
        call_router(lambda api: api.forget(peers), settings)


def rmpeer(*, peers: tuple[str, ...], dry_run: bool) -> int:
    peers = tuple(map(redact_passwords, peers))  # the result would repeat a join token
    if dry_run:
        print_dry_run(plan_takeover(read_settings(), peers, _report_unknown_peer))
        return ExitStatus.SUCCESS

    settings = read_settings()
    output = get_output()
    takeovers = []
    statuses = [ExitStatus.SUCCESS]
    report = None
    with suppress(RouterError):  # each takeover reports that
        report = read_report(settings)
    for peer in peers:
        try:
            message, count = call_router(partial(RouterClient.take_over, peer=peer), settings)
        except RouterError as error:
            with suppress(RouterError):
                error.hint = find_takeover_hint(read_report(settings)["Router"], peer) or error.hint
            output.fail(error)
            statuses.append(ExitStatus.FAILURE)
            takeovers.append({"peer": peer, "message": None, "error": describe_error(error)})
        else:
            output.show(message)
            if count == 0:
                reason = f"no other host named {peer} owns addresses; see 'weave status ipam'."
                statuses.append(report_no_effect(reason))
            elif report:
                report_sole_services(report, _find_absent(report, peer), is_dry_run=False)
            _warn_about_membership(peer, settings)
            takeovers.append({"peer": peer, "message": message, "error": None})
    output.emit("Takeovers", {"takeovers": takeovers})
    return max(statuses)


def _find_absent(report: Report, peer: str) -> list[str]:
    """Return the peer names that `peer` stands for. A connected host may have the same nickname."""
    hosts = list_hosts(report)
    return [host.key for host in hosts if peer in (host.key, host.label) and not host.is_in_mesh]


def _warn_about_membership(peer: str, settings: Settings) -> None:
    with suppress(RouterError):  # the takeover has succeeded
        for member in read_report(settings)["Router"].get("Members", ()):
            if peer in (member["Name"], member["NickName"]) and not member["IsInMesh"]:
                get_output().notice(
                    f"{member['NickName'] or peer} is still a member of the encrypted mesh."
                    f" To lock it and its backups out for good, run 'weave revoke {member['Name']}'.",
                    NoticeCode.NOTE,
                )


def _report_unknown_peer(text: str) -> None:
    get_output().notice(text, NoticeCode.NOTHING_TO_DO)


def _is_waiting_for_hosts_file(peers: Sequence[str]) -> bool:
    """Whether all peers that the router refused are valid, with names from the host's /etc/hosts."""
    try:
        refused = set(peers).difference(read_report(read_settings())["Router"]["Targets"] or ())
        names = {parse_host_port(peer.lower(), default_port=0)[0] for peer in refused}
        lines = on_host("/etc/hosts").read_text("utf-8", errors="replace").lower().splitlines()
    except (RouterError, UsageError, OSError):
        return False
    known = {name for line in lines for name in line.partition("#")[0].split()[1:]}
    return bool(names) and names <= known


def find_target(peer: str, targets: Sequence[str], port: int) -> str | None:
    """Find the target that `peer` refers to, perhaps as ADDRESS:PORT from `weave status connections`.

    `port` is the default for targets without one.
    """

    def split(text: str) -> tuple[str, str]:
        host, explicit_port = split_host_port(text.lower())
        with suppress(UsageError):  # a host name
            host = normalize_ip(host)
        return host, explicit_port or str(port)

    if peer in targets:
        return peer
    return next((target for target in targets if split(target) == split(peer)), None)
