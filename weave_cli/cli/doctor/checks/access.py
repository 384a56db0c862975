"""What an operator has opened wider than needed: who reaches it is root, or reads and changes the network."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from weave_cli.base.control_socket import TcpChanges, control_socket
from weave_cli.base.errors import UsageError
from weave_cli.cli.doctor.context import Circumstances
from weave_cli.cli.doctor.findings import Finding, ok, warning
from weave_cli.host.system.tcp_owner import find_tcp_program
from weave_cli.net.addresses import is_loopback
from weave_cli.net.proxy_listeners import Place, parse_place
from weave_cli.router_api.report.refusals import RefusedProgram, explain_ways_out


def check_access(around: Circumstances) -> Iterator[Finding]:
    for found, check in ((around.proxy, _check_proxy), (around.router, _check_api)):
        if found is not None and found.is_ours and found.is_running and found.command:
            yield check(found.command)
    for told in around.report.get("RefusedPrograms", ()) if around.report else ():
        address, _, port = told["Address"].rpartition(":")
        process = find_tcp_program((address, int(port))) if address and told["User"] is not None else None
        yield explain_refusal(told, str(process or ""), control_socket(around.settings.http_address))


def explain_refusal(told: RefusedProgram, process: str, socket: str) -> Finding:
    """A program that may not change the router. process: empty if it is not connected now."""
    name = ", ".join(filter(None, (process, told["Program"]))) or "a program without a name"
    user = "" if told["User"] is None else f" of user {told['User']}"
    return warning(
        "access.refused",
        f"the router refused changes by {name}{user}: {told['Count']}, the last one {told['Request']}",
        why="what it registers or connects is missing, and most such programs do not say so",
        mend=explain_ways_out(told["User"], socket),
    )


def _check_proxy(command: Sequence[str]) -> Finding:
    code = "access.proxy"
    places = [place for text in _values(command, "-H") if (place := _parse(text)) is not None]
    opened = [place for place in places if place.path is None and not is_loopback(place.address)]
    verifies = bool(_values(command, "--tlscacert"))
    if not opened or verifies:
        return ok(code, "only clients with a certificate, or on this host, reach the proxy")
    return warning(
        code,
        f"the proxy admits everybody who reaches {' or '.join(map(str, opened))}",
        why="who reaches Docker through it is root on this host",
        mend="weave stop-proxy; weave launch-proxy -H tcp://127.0.0.1:12375. Or add --tlsverify.",
    )


def _check_api(command: Sequence[str]) -> Finding:
    code = "access.http-api"
    address = next(iter(_values(command, "--http-addr")), "127.0.0.1:6784")
    is_outside = not is_loopback(address.rpartition(":")[0].strip("[]"))
    if TcpChanges.ANYONE in _values(command, "--http-changes"):
        return warning(
            code,
            f"everybody who reaches {address} may change the router",
            why="they can expose this host, and connect it to others",
            mend="Launch the router without WEAVE_HTTP_CHANGES=anyone.",
        )
    if is_outside:
        return warning(
            code,
            f"the router's HTTP API listens on {address}",
            why="other hosts read names and addresses of all containers there",
            mend="Launch the router without WEAVE_HTTP_ADDR. For a monitor there is WEAVE_STATUS_ADDR.",
        )
    return ok(code, f"the router's HTTP API is for this host only ({address})")


def _values(command: Sequence[str], option: str) -> list[str]:
    prefix = f"{option}="
    return [word.removeprefix(prefix) for word in command if word.startswith(prefix)]


def _parse(text: str) -> Place | None:
    try:
        return parse_place(text)
    except UsageError:
        return None
