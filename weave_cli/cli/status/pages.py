"""The pages of `weave status`, and `weave report`. Pipes get the router's own pages, which scripts parse.

Modules that are slow to load, such as rich, are imported only by the pages that need them.
"""

from __future__ import annotations

import json
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import cache, partial
from typing import TYPE_CHECKING, Final, NamedTuple

from weave_cli.base.constants import SWARM_DRIVER
from weave_cli.base.daemon_changes import CHANGE_IN_PROGRESS, is_change_in_progress
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import RouterError, WeaveError
from weave_cli.base.escaping import join_words
from weave_cli.base.fixes import Message, split_fix
from weave_cli.base.host_port import join_host_port, parse_listener
from weave_cli.base.settings import Settings, has_desktop, read_settings
from weave_cli.cli.framework.location import Needs, find_remote_host, runs_remotely
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.output.console import paint, print_stderr, print_wrapped, show, show_raw, write_file
from weave_cli.cli.output.result import Output
from weave_cli.diagnosis.leaks import describe_leaks
from weave_cli.local.router_call import call_router
from weave_cli.local.status import read_daemon_status, read_report
from weave_cli.router_api.error_reasons import Reason, RequestRefusedError
from weave_cli.router_api.network_calls import list_networks
from weave_cli.router_api.responses import NoAllocatorError, NoDnsError
from weave_cli.router_api.sync import STATUS_TIMEOUT_S, RouterHangsError

if TYPE_CHECKING:
    from weave_cli.diagnosis.findings import Finding

#: The style of each state that ends a line in the router's pages.
_STYLES: Final = {"established": "good", "pending": "warn", "- unreachable!": "bad"}
_STATE: Final = re.compile(f"(?:{'|'.join(_STYLES)})(?= *$)", re.MULTILINE)


class _Overview(NamedTuple):
    is_ready: bool
    host_table: str
    """Empty unless the output is a terminal."""
    text: str
    """The router's page, or the error. Empty if the host table stands alone."""
    hangs: bool = False


def emit_page(page: str, settings: Settings, output: Output, *, wants_details: bool) -> bool:
    """Print a page, or the overview if `page` is empty, and return whether the router is ready."""
    is_ready = True
    hangs = False
    read_pending = cache(partial(_check_pending, settings))
    if page == "config":
        from weave_cli.cli.status.config_page import emit_config

        emit_config(output)
    elif output.is_json:
        from weave_cli.cli.status.json_output import emit_status

        is_ready = emit_status(page, settings, output, read_pending)
    elif page:
        is_ready, text = _read_page(page, settings)
        (show_raw if is_ready else print_stderr)(text)
    else:
        is_ready, host_table, text, hangs = _read_overview(settings, wants_details=wants_details)
        show(host_table)
        if text:
            (show if is_ready else print_wrapped)(text)
            show("\n".join([*_list_services(settings), ""]))
            if "PROBLEMS" in (headline := host_table.partition("\n")[0]):
                show(headline)  # repeated, because the top may have scrolled out of a small window
    # On a terminal, the overview has these in its host table, unless the router is down.
    lacks_table = not is_ready or output.is_json or not sys.stdout.isatty()
    if page == "config" or (not page and lacks_table and not hangs):  # the comparison calls the router
        for finding in read_pending() or ():
            problem, fix = split_fix(finding.summarize())
            output.notice(Message(f"WARNING: {problem}", fix), NoticeCode.PENDING)
    if page == "connections":
        _warn_about_firewall(settings, output)
    return is_ready


def watch(page: str, settings: Settings, *, every_s: float, wants_details: bool) -> None:
    """Print a page repeatedly until Ctrl-C."""
    from weave_cli.cli.status.watch import watch_page

    read = partial(_read_watched, page, settings, wants_details=wants_details)
    watch_page(read, title=f"weave status {page}".strip(), every_s=every_s)


def _read_overview(settings: Settings, *, wants_details: bool) -> _Overview:
    try:
        reply = call_router(lambda api: api.get_status(), settings, STATUS_TIMEOUT_S)
    except WeaveError as error:
        return _Overview(False, "", _describe(error), hangs=isinstance(error, RouterHangsError))
    host_table = ""
    if reply.is_success and sys.stdout.isatty():
        with suppress(RouterError):  # the router has just exited
            if not wants_details:
                networks = call_router(lambda api: api.send(list_networks()), settings, STATUS_TIMEOUT_S)
                return _Overview(True, _draw("", settings, len(networks)).rstrip("\n"), "")
            host_table = _draw("", settings)
    return _Overview(reply.is_success, host_table, reply.text.rstrip("\n"))


def _list_services(settings: Settings) -> Iterator[str]:
    """Yield the proxy and plugin sections, which the original script printed after the router's page."""
    services = read_daemon_status(settings)
    if services.proxy:
        yield f"\n        Service: proxy\n        Address: {' '.join(services.proxy)}"
    if services.has_plugin:
        leaks = describe_leaks(services.leaks) if services.leaks else ""
        line = f"\n          Leaks: {leaks}" if leaks else ""
        yield f"\n        Service: plugin\n     DriverName: weave{line}"
    if services.has_swarm_plugin:
        yield f"\n        Service: swarm plugin\n     DriverName: {SWARM_DRIVER}"


def _read_page(page: str, settings: Settings) -> tuple[bool, str]:
    """Return whether the router is ready, and the page's text."""
    if page == "members":
        from weave_cli.cli.members.table import format_members

        return True, format_members(read_report(settings, STATUS_TIMEOUT_S))
    if page == "services":
        from weave_cli.cli.status.service_table import format_services

        return True, format_services(read_report(settings, STATUS_TIMEOUT_S))
    if page == "topology" or (page in ("connections", "dns") and sys.stdout.isatty()):
        return True, _draw(page, settings)
    reply = call_router(lambda api: api.get_status([page]), settings, STATUS_TIMEOUT_S)
    if reply.status == 500 and page in ("dns", "ipam"):  # that subsystem is disabled
        raise NoDnsError if page == "dns" else NoAllocatorError
    if reply.status not in (200, 503):
        raise RouterError(
            f"the router has no status page {page}: {reply.text.strip() or reply.status}",
            hint="It may be disabled. See 'weave status'.",
            code=Code.UNKNOWN_PAGE,
        )
    return reply.is_success, _colour_states(reply.text)


def _read_watched(page: str, settings: Settings, *, wants_details: bool) -> str:
    """Return the page or the error, so that --watch continues while the router is down."""
    if not page:
        _, host_table, text, _ = _read_overview(settings, wants_details=wants_details)
        return "\n".join(filter(None, [host_table, text, *_list_services(settings)])) if text else host_table
    try:
        return _read_page(page, settings)[1]
    except RouterError as error:
        return _describe(error)


def _describe(error: WeaveError) -> str:
    if is_change_in_progress():  # the error would advise a launch
        return f"The router is unavailable, because {CHANGE_IN_PROGRESS}."
    return "\n".join(line for line in (error.message, error.hint) if line)


def _colour_states(text: str) -> str:
    painted = {state: paint(state, style) for state, style in _STYLES.items()}
    return _STATE.sub(lambda match: painted[match[0]], text)


def _draw(page: str, settings: Settings, networks: int | None = None) -> str:
    from weave_cli.cli.status.drawn_pages import draw_page

    return draw_page(
        page, read_report(settings, STATUS_TIMEOUT_S), [] if page else _check_pending(settings), networks
    )


def _check_pending(settings: Settings) -> list[Finding] | None:
    from weave_cli.cli.status.pending import check_pending

    return check_pending(settings)


def write_picture(settings: Settings, svg: str | None, *, wants_dot: bool) -> None:
    """Write the topology to an SVG file, print it for Graphviz, or both."""
    from weave_cli.cli.status.topology import read_topology
    from weave_cli.cli.status.topology_picture import draw_dot, draw_svg

    topology = read_topology(read_report(settings, STATUS_TIMEOUT_S))
    if svg == "-":
        show_raw(draw_svg(topology))
    elif svg is not None:
        write_file(svg, draw_svg(topology).encode())
    if wants_dot:
        show_raw(draw_dot(topology))


def open_web_page(settings: Settings) -> None:
    """Print the web page's URL, and open it if there is a desktop."""
    import webbrowser

    host, port = parse_listener(settings.http_address)
    address = join_host_port({"0.0.0.0": "127.0.0.1", "::": "::1"}.get(host, host), port)
    tunnel = join_words(["ssh", "-L", f"{port}:{address}", "HOST"])
    if runs_remotely(Needs.ROUTER, settings):
        show(f"http://127.0.0.1:{port}/")
        print_wrapped(f"The router is on the Docker host. Open a tunnel to it first: {tunnel}")
        return
    read_report(settings, STATUS_TIMEOUT_S)  # fails if the router does not run
    url = f"http://{address}/"
    show(url)
    if sys.stdout.isatty():
        # Without a desktop, this would start a text browser, which cannot run the page's script.
        if not (has_desktop() and webbrowser.open(url)):
            print_wrapped(f"To see it from another machine, open a tunnel there: {tunnel}")


def _warn_about_firewall(settings: Settings, output: Output) -> None:
    """If a connection is missing or slow, warn if this host's firewall is the cause."""
    from weave_cli.diagnosis.connections import may_be_blocked

    with suppress(WeaveError):  # already reported
        report = read_report(settings, STATUS_TIMEOUT_S)
        if may_be_blocked(report["Router"]["Connections"]):
            from weave_cli.cli.doctor.firewall_facts import find_firewall_problems

            where = f" on {host}, run" if (host := find_remote_host(settings)) else ""
            for finding in find_firewall_problems(settings, report):
                lead = f"WARNING: {finding.message}\nTo fix it{where}:"
                output.notice(Message(lead, finding.fix), NoticeCode.FIREWALL)


def report(*, template: str | None) -> None:
    output = get_output()
    try:
        text = call_router(lambda api: api.get_report(template), read_settings())
    except RequestRefusedError as error:
        if error.reason is Reason.TEMPLATE_FAILED:
            error.hint = "Use field names as in 'weave report', such as {{.Router.NickName}}."
        raise
    if template is not None:
        output.emit("RenderedReport", {"text": text}, text=text)
    elif output.is_json:
        output.emit("Report", json.loads(text))
    else:
        show_raw(text)
