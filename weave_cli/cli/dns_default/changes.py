"""The plans that make weaveDNS the default of Docker, and that undo it."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterable, Iterator, Sequence
from functools import partial
from typing import NamedTuple

from weave_cli.base.docker_service import RESTART_COST, advise_on_docker_restart
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import HostError
from weave_cli.base.fixes import Message
from weave_cli.base.interrupts import FINISHED, uninterruptible
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.base.reporter import Reporter
from weave_cli.cli.dns_default import daemon_json, files, resolver_options
from weave_cli.cli.dns_default.server_list import ServerList, choose_fallbacks
from weave_cli.cli.dns_default.state import DockerDns
from weave_cli.host.system.identity import read_boot_id


class Edit(NamedTuple):
    """A change of files, and its lines in a dry run."""

    run: Callable[[], object]
    actions: Iterable[PlannedAction]


class EnablePlan(NamedTuple):
    edits: list[Edit]
    """Empty if nothing would change."""
    servers: Sequence[str]
    """Docker's name servers afterwards: weaveDNS, then the fallback servers."""
    upstream: Sequence[str] = ()


def apply_edits(edits: Iterable[Edit]) -> None:
    with uninterruptible(FINISHED):
        for edit in edits:
            edit.run()


def plan_enable(
    state: DockerDns,
    address: str,
    chosen: list[str] | None,
    host_servers: Sequence[str],
    host_options: Sequence[str],
    reporter: Reporter,
) -> EnablePlan:
    """Plan to put weaveDNS in front of the name servers that containers have.

    address: of weaveDNS. chosen: the fallback servers from the command line, or None to detect them.
    """
    if state.dockerd is None:
        raise HostError(
            "cannot find the process of dockerd, whose options decide where its name servers are set",
            hint="Start Docker, and run the command on the machine where dockerd runs as root.",
        )
    if state.flags[:1] == [address] and chosen in (None, state.flags[1:]):
        return EnablePlan([], state.flags)
    record = state.record
    if record is not None and record.file != state.file:
        raise HostError(
            f"weaveDNS was made the default in {record.file}, but Docker now reads {state.file}",
            hint="Run 'weave dns-default disable' first.",
        )
    listed = state.interpret(address)
    former, upstream = listed.own_value, listed.upstream
    chosen = listed.chosen_fallbacks if chosen is None else chosen
    detected = state.flags or listed.own_servers or host_servers
    ours = {address, *(record.servers[:1] if record else ())}
    fallbacks = choose_fallbacks(detected if chosen is None else chosen, ours)
    servers = [address, *fallbacks]
    if state.flags:
        raise HostError(
            "dockerd runs with --dns, and would not start if its configuration file also had name servers",
            hint=f'{RESTART_COST}. To go ahead, move those servers to "dns" in {state.file}'
            " ('systemctl cat docker' shows where --dns is set), restart Docker and try again."
            f" Or give up forwarding to them, with: {' '.join(f'--dns={server}' for server in servers)}",
        )
    text = resolver_options.remove_options(state.text or "", record)
    options = resolver_options.choose_options(text, state.option_flags, host_options)
    text = resolver_options.set_options(daemon_json.set_value(text, "dns", json.dumps(servers)), options)
    if daemon_json.parse(text) == daemon_json.parse(state.text or ""):
        if record is None:  # the user has listed weaveDNS, so it replaces nothing
            return EnablePlan([], servers)
        # The daemons compare the next edit with the recorded servers.
        if record.upstream == upstream and (not upstream or record.servers == servers):
            return EnablePlan([], servers, upstream)
        updated = record._replace(servers=servers, former=former, chosen=chosen, upstream=upstream)
        update = partial(files.write_record, updated)
        return EnablePlan([Edit(update, [PlannedAction("write", "file", files.RECORD)])], servers, upstream)
    _report_ndots(state, options, reporter)
    if not fallbacks and chosen is None:
        reporter.notice(
            "WARNING: containers cannot reach any name server of this host, so they will resolve no names"
            " while weave is stopped. Add one: weave dns-default enable --fallback ADDRESS"
        )
    changed = files.SavedChanges(
        file=state.file,
        servers=servers,
        former=former,
        was_missing=state.text is None or (record is not None and record.was_missing),
        chosen=chosen,
        boot_id=read_boot_id(),
        uptime_s=files.read_uptime(),
        options=options,
        upstream=upstream,
        was_listed=listed.has_only_fallbacks,
    )

    def enable() -> None:
        files.write_record(changed)  # first, so that a crash cannot lose the former value
        try:
            files.write(state.file, text)
        except HostError:
            files.write_record(record)
            raise

    edit = Edit(enable, [PlannedAction("write", "file", files.RECORD), _describe(state.file, text)])
    return EnablePlan([edit], servers, upstream)


def plan_disable(state: DockerDns, address: str | None) -> list[Edit]:
    """Return no edit if nothing would change. address: of weaveDNS, for a value that was set manually."""
    if state.record is not None:
        return _plan_undo(state.record, address)
    if address in state.flags:
        raise HostError(
            f"dockerd runs with --dns={address}, which weave cannot change",
            hint="Remove it from its command line ('systemctl cat docker' shows where it is set), and restart"
            " Docker.",
        )
    if state.text is None or address not in state.configured:
        return []
    text = daemon_json.set_value(state.text, "dns", state.interpret(address).own_value)
    return [Edit(partial(files.write, state.file, text), [_describe(state.file, text)])]


def plan_reset(reporter: Reporter) -> Iterator[Edit]:
    """Undo what `enable` did. A file that cannot be restored causes a warning, so that the reset goes on."""

    def warn(error: HostError) -> None:
        reporter.notice(
            f"WARNING: weaveDNS is still Docker's default name server: {error.message}. Correct that, then"
            " run 'weave dns-default disable'."
        )

    def undo(edit: Edit) -> None:
        try:
            edit.run()
        except HostError as error:
            warn(error)
        else:
            report_restart(reporter)

    try:
        record = files.read_record()
        edits = [] if record is None else _plan_undo(record, None)
    except HostError as error:
        warn(error)
        return
    yield from (Edit(partial(undo, edit), edit.actions) for edit in edits)


def report_restart(reporter: Reporter) -> None:
    message = Message("Docker needs a restart to use the changed name servers:", advise_on_docker_restart())
    reporter.notice(message, NoticeCode.RESTART_NEEDED)


def _report_ndots(state: DockerDns, added: list[str] | None, reporter: Reporter) -> None:
    effect = "Docker does not pass names without a dot to weaveDNS"
    if added is not None:
        reporter.notice(
            f'With this host\'s resolver option ndots, {effect}. "dns-opts": {json.dumps(added)} keeps it'
            " from containers."
        )
    elif resolver_options.has_ndots(state.options):
        reporter.notice(
            f"WARNING: with ndots in its dns-opts, {effect}. Remove that option, or give containers weave's"
            " search domain."
        )


def _plan_undo(record: files.SavedChanges, address: str | None) -> list[Edit]:
    before = text = files.read_config(record.file)
    if before is not None:
        text = resolver_options.remove_options(before, record)
        text = daemon_json.set_value(text, "dns", ServerList(before, record, address).restored_value)
        # dockerd does not start if a file that --config-file names is missing.
        if record.was_missing and record.file == files.DAEMON_JSON and not daemon_json.parse(text):
            text = None

    def undo() -> None:
        if text != before:
            files.write(record.file, text)
        files.write_record(None)

    actions = [] if text == before else [_describe(record.file, text)]
    return [Edit(undo, [*actions, removal("file", files.RECORD)])]


def _describe(path: str, text: str | None) -> PlannedAction:
    if text is None:
        return removal("file", path)
    servers = daemon_json.read_servers(text)
    return PlannedAction(
        "write", "file", path, f'with "dns": {json.dumps(servers)}' if servers else 'without "dns"'
    )
