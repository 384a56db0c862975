"""The dns-default command."""

from __future__ import annotations

from contextlib import nullcontext, suppress
from typing import TYPE_CHECKING

import click

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError, UsageError, WeaveError
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.output_options import dry_run_option, get_output, print_dry_run
from weave_cli.cli.framework.session import root_session

if TYPE_CHECKING:
    from weave_cli.base.settings import Settings
    from weave_cli.cli.dns_default.state import DockerDns


@command("dns-default")
@click.option(
    "--fallback",
    multiple=True,
    metavar="ADDRESS",
    help="Name server for when weave is stopped; at most twice (default: Docker's or the host's)",
)
@click.option("--no-fallback", is_flag=True, help="List no name server besides weaveDNS")
@dry_run_option
@click.argument("action", type=click.Choice(("enable", "disable")), required=False)
def dns_default(*, action: str | None, fallback: tuple[str, ...], no_fallback: bool, dry_run: bool) -> None:
    """Make weaveDNS the default name server of containers.

    'enable' sets "dns" in Docker's daemon.json, so that containers on this host need neither 'weave dns-args'
    nor 'dns:' in a Compose file. 'disable' and 'weave reset' restore the former value. Docker must be
    restarted afterwards, which weave never does. Without an argument, shows the current state.
    """
    from weave_cli.base.lock import host_lock
    from weave_cli.base.plan import execute_plan
    from weave_cli.cli.dns_default import changes
    from weave_cli.cli.dns_default.state import read_docker_dns
    from weave_cli.host.system.host_resolver import list_name_servers

    if action != "enable" and (fallback or no_fallback):
        raise click.UsageError("--fallback and --no-fallback are for 'enable'")
    if action is None and dry_run:
        raise click.UsageError("--dry-run is for 'enable' and 'disable'")
    chosen = _check_fallbacks(fallback, no_fallback=no_fallback)
    with root_session() as (settings, progress), host_lock(progress) if action else nullcontext():
        state, address = read_docker_dns(settings), None
        if action == "enable":
            address = _get_address(settings)
            if address in fallback:
                raise UsageError(
                    f"--fallback {address} is weaveDNS itself",
                    hint="Use a name server that works while weave is stopped.",
                    code=Code.BAD_ADDRESS,
                )
            steps = changes.plan_enable(state, address, chosen, list_name_servers(), progress)
        else:
            with suppress(WeaveError):
                address = _get_address(settings)
            steps = changes.plan_disable(state, address) if action else []
        if dry_run:
            print_dry_run(planned for step in steps for planned in step.actions)
            return
        execute_plan(steps)
        if action and not steps:
            progress.notice(f"Nothing to do: it is already {action}d.", NoticeCode.NOTHING_TO_DO)
        before, state = state, read_docker_dns(settings)
        needs_restart = state.needs_restart or (state.dockerd is not None and state.servers != before.servers)
        if needs_restart:
            changes.report_restart(progress)
    _emit(state, address, needs_restart=needs_restart)


def _check_fallbacks(servers: tuple[str, ...], *, no_fallback: bool) -> list[str] | None:
    """Return the servers that the user chose; None if they are to be detected."""
    from weave_cli.cli.dns_default.changes import MAX_FALLBACKS, is_usable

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
    from weave_cli.attach.dns import DNS_PORT, find_dns_server, find_domain
    from weave_cli.cli.dns_default.changes import is_usable
    from weave_cli.router_api.responses import NoDnsError

    if find_domain(settings) is None:
        raise NoDnsError
    address, port = find_dns_server(settings)
    if port != DNS_PORT or not is_usable(address):
        raise HostError(
            f"weaveDNS listens on {address}:{port}, where containers cannot query it",
            hint="Launch weave without --dns-listen-address.",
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
