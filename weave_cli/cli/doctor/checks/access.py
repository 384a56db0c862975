"""Checks for a mesh, proxy or HTTP API that is more open than needed, and for rejected API clients."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from typing import TypeGuard

from weave_cli.base.control_socket import TcpChanges, control_socket
from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import quote_word
from weave_cli.base.fixes import advise, decide
from weave_cli.base.host_port import host_of, parse_host_port
from weave_cli.base.plurals import format_count
from weave_cli.cli.doctor.checks.devices import read_missing_filters
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.framework.arguments import list_option_values
from weave_cli.deploy.config import flags
from weave_cli.diagnosis.advice import advise_on_refused_change
from weave_cli.diagnosis.decisions import advise_on_encryption
from weave_cli.diagnosis.findings import Finding, note, ok, warning
from weave_cli.engine.container_values import OurContainer
from weave_cli.host.devices.wanted_filters import Purpose
from weave_cli.host.system.tcp_owner import find_tcp_program
from weave_cli.net.addresses import is_loopback
from weave_cli.net.proxy_listeners import parse_listen_address
from weave_cli.router_api.report.reports import RefusedProgram
from weave_cli.router_api.sync import RouterClient


def check_access(context: CheckContext) -> Iterator[Finding]:
    if _is_running(context.proxy):
        yield _check_proxy(context.proxy.command, context.config.get("proxy", flags.LISTEN) or ())
    if _is_running(context.router):
        yield _check_api(context.router.command)
    if context.report and not context.report["Router"]["Encryption"]:
        allowed = context.config.get("router", flags.ALLOW_FROM)
        machines = "any machine with a private address" + (f", or in {allowed}," if allowed else "")
        yield note(
            "access.open-mesh",
            f"the mesh is open to {machines} that can reach port {context.report['Router']['Port']}",
            why="without encryption, such a machine can join and reach the containers",
            fix=advise_on_encryption(),
        )
    if context.report and (listed := context.report.get("OnlyNetworks")):
        yield from _check_only_networks(context, listed)
    for client in context.report.get("RefusedPrograms", ()) if context.report else ():
        is_local = client["User"] is not None and host_of(client["Address"])
        process = find_tcp_program(parse_host_port(client["Address"])) if is_local else None
        yield explain_refusal(client, str(process or ""), control_socket(context.settings.http_address))


def _check_only_networks(context: CheckContext, listed: Sequence[str]) -> Iterator[Finding]:
    # The category `devices` names the filters that are missing.
    if all(entry.purpose is not Purpose.ONLY_NETWORKS for entry in read_missing_filters(context)):
        yield ok("access.only-networks", f"other hosts reach only the containers on {', '.join(listed)}")
    defined = {network.name for network in RouterClient(context.settings.http_address).list_networks()}
    for name in (name for name in listed if name not in defined):
        yield note(
            "access.listed-network",
            f"--only-networks lists {name}, but the mesh has no such network",
            why="this host will accept the first definition that any host gives it",
            fix=advise(f"run 'weave network create {name}', or correct the list with 'weave relaunch'"),
        )


def _is_running(daemon: OurContainer | None) -> TypeGuard[OurContainer]:
    return daemon is not None and daemon.is_ours and daemon.is_running and bool(daemon.command)


def explain_refusal(client: RefusedProgram, process: str, socket: str) -> Finding:
    """Describe a client whose changes were rejected. `process` is empty if it is no longer connected."""
    name = ", ".join(filter(None, (process, client["Program"]))) or "an unnamed program"
    user = "" if client["User"] is None else f" of user {client['User']}"
    return warning(
        "access.refused",
        f"the router refused {format_count(client['Count'], 'change')} by {name}{user};"
        f" the last was {client['Request']}",
        why="those changes are missing, and most such programs do not report the error",
        fix=advise(advise_on_refused_change(client["User"], socket)),
    )


def _check_proxy(command: Sequence[str], stored_listeners: Sequence[str]) -> Finding:
    code = "access.proxy"
    exposed = []
    for text in list_option_values(command, "-H"):
        with suppress(UsageError):
            listener = parse_listen_address(text)
            if listener.is_exposed:
                exposed.append(listener)
    if not exposed or list(list_option_values(command, "--tlscacert")):
        return ok(code, "the proxy accepts only local clients and clients with a certificate")
    kept = [text for text in stored_listeners if parse_listen_address(text) not in exposed]
    local = dict.fromkeys([*kept, *(f"tcp://127.0.0.1:{listener.port}" for listener in exposed)])
    options = " ".join(f"-H {quote_word(text)}" for text in local)
    return warning(
        code,
        f"the proxy accepts any client that can reach {' or '.join(map(str, exposed))}",
        why="access to Docker gives root access to this host",
        fix=advise("Require client certificates with --tlscacert, or listen only locally.")
        + decide("That cuts off the proxy's clients on other hosts", f"weave relaunch {options}"),
    )


def _check_api(command: Sequence[str]) -> Finding:
    code = "access.http-api"
    address = next(list_option_values(command, "--http-addr"), "127.0.0.1:6784")
    if TcpChanges.ANYONE in list_option_values(command, "--http-changes"):
        return warning(
            code,
            f"any client that can reach {address} can change the router",
            why="it can expose this host and connect it to other hosts",
            fix=decide("Such clients can then only read", "weave relaunch --unset WEAVE_HTTP_CHANGES"),
        )
    host, port = parse_host_port(address)
    if not is_loopback(host):
        cost = "This cuts off its clients on other hosts; monitoring can use WEAVE_STATUS_ADDR instead"
        return warning(
            code,
            f"the router's HTTP API listens on {address}",
            why="other hosts can read the names and addresses of all containers",
            fix=decide(cost, f"WEAVE_HTTP_ADDR=127.0.0.1:{port} weave relaunch"),
        )
    return ok(code, f"the router's HTTP API is local only ({address})")
