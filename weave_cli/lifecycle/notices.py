"""Tells the user what a launch command has changed, kept or lost."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import Final

from weave_cli.base.clock import poll
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError
from weave_cli.base.plan import PlannedAction
from weave_cli.base.reporter import Reporter
from weave_cli.deploy.config import flags
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.values import (
    PROTECTIONS,
    collect_values,
    expand_values,
    format_values,
    list_changed,
)
from weave_cli.deploy.host_state import PASSWORD, HostState, Instance
from weave_cli.deploy.state_files import find_state_directory, has_state
from weave_cli.diagnosis.connections import find_failure, find_peer, is_self
from weave_cli.lifecycle.goals import LaunchRequest
from weave_cli.lifecycle.planner import Plan
from weave_cli.lifecycle.session import Session
from weave_cli.lifecycle.transaction import Goal
from weave_cli.router_api.report.mesh import LocalConnection
from weave_cli.router_api.sync import CHANGE_TIMEOUT_S, RouterClient

_PAST_TENSE: Final = {"replace": "Replaced", "start": "Started", "stop": "Stopped", "remove": "Removed"}
#: Actions whose steps report their own outcome.
_SELF_REPORTING: Final = (("replace", "network"), ("write", "file"))
#: Options that can cut a host off from its peers.
_CONNECTION_OPTIONS: Final = (PASSWORD, "--port", "--host", "--ipalloc-range", "--min-protocol-version")
#: Peers that dial this host retry a few times within this period.
_RECONNECT_S: Final = 15.0
_POLL_S: Final = 0.2


def report_changes(plan: Plan, reporter: Reporter) -> None:
    actions = [action for action in plan.list_actions() if action.kind != "image"]
    for action in _merge_daemons(actions):
        if (action.act, action.kind) not in _SELF_REPORTING:
            reporter.notice(f"{action._replace(act=_PAST_TENSE.get(action.act, action.act.capitalize()))}.")
    if len(actions) == len(plan.options):
        reporter.notice("Nothing to restart: all daemons are up to date.", NoticeCode.NOTHING_TO_DO)


def _merge_daemons(actions: Sequence[PlannedAction]) -> list[PlannedAction]:
    """Name an option only once if several daemons have it."""
    daemons: dict[PlannedAction, list[str]] = {}
    for action in actions:
        daemons.setdefault(action._replace(of=""), []).append(action.of)
    return [action._replace(of=" and ".join(filter(None, names))) for action, names in daemons.items()]


def warn_about_losses(session: Session, old: HostConfig) -> None:
    """Warn if a router that resumes has lost its options, or all its peers."""
    if "router" not in old.daemons:
        warning = "WARNING: no options of an earlier launch are stored, so only the given ones apply."
        session.reporter.notice(warning, NoticeCode.OPTION_DROPPED)
    elif not old.peers and not has_state(find_state_directory(session.client, session.settings)):
        session.reporter.notice(
            "WARNING: the router has lost its state, and has no peers. If this host was in a mesh,"
            " run 'weave connect' with another host's address before you start containers.",
            NoticeCode.NOT_CONNECTED,
        )


def warn_about_unknown_networks(listed: Sequence[str], api: RouterClient, reporter: Reporter) -> None:
    """Warn about names in `--only-networks` that may be mistyped.

    A router that knows no network may not have heard from its mesh yet, so its list proves nothing.
    """
    with suppress(RouterError):  # the launch has succeeded, with or without this warning
        known = sorted(network.name for network in api.list_networks())
        if known and (unknown := [name for name in listed if name not in known]):
            reporter.notice(
                f"WARNING: --only-networks lists {', '.join(unknown)}, but the mesh has only"
                f" {', '.join(known)}.\n"
                "Correct the list with 'weave relaunch --only-networks', or run 'weave network create'."
            )


def explain_password_change(request: LaunchRequest, new: HostConfig) -> None:
    enrolment = request.enrolment
    is_changed = new.password not in (None, request.state.config.password) and not enrolment.changes_key
    if is_changed and enrolment.has_revocations():
        request.reporter.notice(
            "Since a revocation, members connect with their keys and a generated secret, so a new password"
            " locks none of them out.\nTo lock a host out and replace that secret: weave revoke HOST"
        )


def report_launch_options(request: LaunchRequest, goal: Goal) -> None:
    """Name the password and options of the last launch that this one has dropped, or kept implicitly."""
    old = request.state.config
    new = goal.config
    options = request.options
    reporter = request.reporter
    if old.password not in (None, new.password) and options.encrypt and not old.is_member:
        warning = (
            "WARNING: the password of the last launch was replaced. Hosts that use it need an invitation."
        )
        reporter.notice(warning, NoticeCode.OPTION_DROPPED)
    if options.has(flags.RESUME):
        return
    given = {*collect_values(options, request.settings), *options.unset}
    dropped = {}
    kept = {}
    for section in goal.run:
        values = old.values(section)
        changed = list_changed(values, new.values(section))
        for name in {*list_changed({}, values)}.intersection(values) - given:
            if name not in changed:
                kept[name] = values[name]
            elif name == "-H" or name not in new.values(section):
                dropped[name] = values[name]
    if "router" in goal.run:
        was_off = old.disabled.difference(options.list_switched(request.settings))
        dropped |= {f"--{name}": "false" for name in was_off & goal.run}
        kept |= {f"--{name}": "false" for name in was_off - goal.run if len(goal.run) > 1}
    if dropped:
        reporter.notice(
            f"WARNING: options of the last launch were dropped: {' '.join(format_values(dropped))}\n"
            "'weave relaunch' sets them again; 'weave launch --resume' keeps all options.",
            NoticeCode.OPTION_DROPPED,
        )
    if not (old.is_member and "router" in goal.run):  # the others are defaults that have not changed
        kept = {name: value for name, value in kept.items() if name in PROTECTIONS}
    has_password = options.has_password or request.settings.password
    if "router" in goal.run and new.password and not (new.is_member or has_password):
        kept[PASSWORD] = True
    if kept:
        reporter.notice(
            f"Options of the last launch were kept: {' '.join(format_values(kept))}\n"
            "To remove one, run 'weave relaunch --unset NAME'."
        )


@contextmanager
def watching_connections(session: Session, state: HostState, goal: Goal) -> Iterator[None]:
    """Warn afterwards if new options have cut this host off.

    That is not an error: it is the first step of changing the port or the password on all hosts.
    """
    old = state.find_running("router") if "router" in goal.run else None
    differences = old.list_differences("router", goal.config) if old else []
    changed = [name for name in differences if name in _CONNECTION_OPTIONS]
    if old is None or not changed:
        yield
        return
    before = _read_connections(expand_values(old.values, session.settings)[1].http_address)
    yield
    if not any(map(find_peer, before)):
        return
    session.reporter.progress("waiting for the other hosts")
    address = goal.config.router_settings(session.settings).http_address
    for _ in poll(_RECONNECT_S, _POLL_S, sleep=session.host.sleep):
        connections = _read_connections(address)
        if any(map(find_peer, connections)):
            return
    warning = _explain_cut_off(old, changed, connections, state.config, goal.config)
    session.reporter.notice(warning, NoticeCode.NOT_CONNECTED)


def _read_connections(http_address: str) -> list[LocalConnection]:
    with suppress(RouterError):
        report = RouterClient(http_address, timeout_s=CHANGE_TIMEOUT_S).read_report()
        return list(report["Router"]["Connections"])
    return []


def _explain_cut_off(
    old: Instance, changed: list[str], connections: list[LocalConnection], was: HostConfig, config: HostConfig
) -> str:
    failures = [entry for entry in connections if find_failure(entry).message and not is_self(entry)]
    reason = f" ({failures[0]['Address']}: {find_failure(failures[0]).message})" if failures else ""
    warning = f"WARNING: this host is cut off after the change of {', '.join(changed)}{reason}."
    if config.is_member and not was.is_member:
        return f"{warning}\nRun 'weave invite' here, and 'weave relaunch --join TOKEN' on each other host."
    arguments = ["--force"] if config.is_member else []
    for name in changed:
        if name == PASSWORD and old.password is not None:
            arguments.append("--password-file OLD_PASSWORD_FILE")
        elif name in old.values:
            arguments += format_values({name: old.values[name]})
        else:
            arguments.append(f"--unset {name.removeprefix('--')}")
    return f"{warning}\nMake the same change on all hosts, or go back: weave relaunch {' '.join(arguments)}"
