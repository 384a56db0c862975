"""Shows, enables and disables weaveDNS as Docker's default name server."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import suppress

import click

from weave_cli.attach.dns import find_dns_server, find_domain
from weave_cli.base.constants import DNS_PORT
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError, UsageError, WeaveError
from weave_cli.base.host_port import join_host_port
from weave_cli.base.lock import host_lock
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.dns_default import changes, notices
from weave_cli.cli.dns_default.changes import Edit, apply_edits
from weave_cli.cli.dns_default.server_list import MAX_FALLBACKS
from weave_cli.cli.dns_default.state import DockerDns, read_docker_dns
from weave_cli.cli.framework.output_options import get_output, print_dry_run
from weave_cli.cli.framework.session import root_session
from weave_cli.cli.output.progress import Progress
from weave_cli.host.system.host_resolver import list_name_servers, list_resolver_options
from weave_cli.host.system.replaced_servers import is_usable
from weave_cli.router_api.responses import NoDnsError


def show() -> None:
    with root_session() as (settings, progress):
        _report(settings, read_docker_dns(settings), _find_address(settings), progress)


def enable(fallback: tuple[str, ...], *, no_fallback: bool, dry_run: bool) -> None:
    chosen = _check_fallbacks(fallback, no_fallback=no_fallback)
    with root_session() as (settings, progress), host_lock(progress):
        state = read_docker_dns(settings)
        address = _get_address(settings)
        if address in fallback:
            raise UsageError(
                f"--fallback {address} is weaveDNS itself",
                hint="Use a name server that works while weave is stopped.",
                code=Code.BAD_ADDRESS,
            )
        plan = changes.plan_enable(
            state, address, chosen, list_name_servers(), list_resolver_options(), progress
        )
        notices.report_cut_off(settings, plan.servers, progress)
        if _apply(plan.edits, "enabled", progress, dry_run=dry_run):
            if plan.upstream:
                notices.confirm_upstream(settings, plan.upstream, progress)
            notices.report_name_limit(settings, progress)
            _report(settings, state, address, progress)


def disable(*, dry_run: bool) -> None:
    with root_session() as (settings, progress), host_lock(progress):
        state = read_docker_dns(settings)
        address = _find_address(settings)
        if _apply(changes.plan_disable(state, address), "disabled", progress, dry_run=dry_run):
            record = state.record
            upstream = state.interpret(record.servers[0]).upstream if record and record.upstream else ()
            if upstream and state.dockerd and not state.needs_restart:
                progress.notice(f"WARNING: until Docker restarts, containers bypass {', '.join(upstream)}.")
            _report(settings, state, address, progress)


def _apply(edits: Sequence[Edit], outcome: str, reporter: Reporter, *, dry_run: bool) -> bool:
    """Execute the edits, or only print them. Returns whether they were executed."""
    if dry_run:
        print_dry_run(planned for edit in edits for planned in edit.actions)
        return False
    apply_edits(edits)
    if not edits:
        reporter.notice(f"Nothing to do: it is already {outcome}.", NoticeCode.NOTHING_TO_DO)
    return True


def _report(settings: Settings, before: DockerDns, address: str | None, progress: Progress) -> None:
    state = read_docker_dns(settings)
    needs_restart = state.needs_restart or (state.dockerd is not None and state.text != before.text)
    if needs_restart:
        changes.report_restart(progress)
    progress.clear()
    _emit(state, address, needs_restart=needs_restart)


def _find_address(settings: Settings) -> str | None:
    with suppress(WeaveError):
        return _get_address(settings)
    return None


def _check_fallbacks(servers: tuple[str, ...], *, no_fallback: bool) -> list[str] | None:
    """Return the servers that the user chose; None if they are to be detected."""

    if servers and no_fallback:
        raise click.UsageError("--fallback and --no-fallback exclude each other")
    if len(set(servers)) > MAX_FALLBACKS:
        raise click.UsageError(f"containers use at most {MAX_FALLBACKS} servers from --fallback")
    for server in servers:
        if not is_usable(server):
            raise UsageError(
                f"--fallback {server!r} is not an IP address that containers can reach",
                hint="Use an address such as 192.0.2.53, without a port, and not a loopback address.",
                code=Code.BAD_ADDRESS,
            )
    return list(servers) if servers or no_fallback else None


def _get_address(settings: Settings) -> str:
    """Return the address of weaveDNS. Raises WeaveError if containers cannot use it."""

    if find_domain(settings) is None:
        raise NoDnsError
    address, port = find_dns_server(settings)
    if port != DNS_PORT or not is_usable(address):
        raise HostError(
            f"weaveDNS listens on {join_host_port(address, port)}, where containers cannot query it",
            hint="Run 'weave relaunch --unset dns-listen-address'.",
            code=Code.DNS_UNREACHABLE,
        )
    return address


def _emit(state: DockerDns, current: str | None, *, needs_restart: bool) -> None:
    address = state.find_weave_dns(current)
    if address is None:
        text = "disabled: containers use weaveDNS only with 'weave dns-args', --dns or the proxy\n"
    else:
        source = "the command line of dockerd" if state.flags else state.file
        text = (
            f"enabled in {source}{' (after a restart of Docker)' if needs_restart else ''}\n"
            f"weaveDNS: {address}\nfallback: {' '.join(state.servers[1:]) or 'none'}\n"
        )
        if current not in (None, address):
            get_output().notice(f"WARNING: weaveDNS has moved to {current}: weave dns-default enable")
    data = {
        "enabled": address is not None,
        "restartNeeded": needs_restart,
        "file": None if state.flags else state.file,
        "servers": state.servers,
    }
    get_output().emit("DnsDefault", data, text=text)
