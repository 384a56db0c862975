"""`weave status` as text: the router's pages with the other services, the topology, and --watch."""

from __future__ import annotations

import signal
import sys
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from typing import TYPE_CHECKING, Final, NoReturn

from weave_cli.error_codes import ExitStatus
from weave_cli.errors import HostProblem, RouterProblem, WeaveError
from weave_cli.names import SWARM_DRIVER
from weave_cli.operations.status import read_report, read_services, read_status_page
from weave_cli.output.console import show, show_raw, tell, tell_problem
from weave_cli.settings import Settings, wants_ascii, wants_colour

# Topology and drawing are imported late: the plain pages must be fast.
if TYPE_CHECKING:
    from weave_cli.output.topology import Topology

TOPOLOGY: Final = ("topology",)
_CONNECTIONS: Final = ("connections",)


def show_status(topics: Sequence[str], settings: Settings) -> ExitStatus:
    """Print the overview, or one page of the router. Pipes get the router's own text, which scripts parse."""
    if tuple(topics) == _CONNECTIONS and sys.stdout.isatty():
        show_raw(_draw_table(topics, settings))
        return ExitStatus.SUCCESS
    if topics:
        page = read_status_page(topics, settings)
        (show_raw if page.is_success else tell)(_colorize(page.text))
        return ExitStatus.SUCCESS if page.is_success else ExitStatus.FAILURE
    status = ExitStatus.FAILURE
    verdict = ""
    try:
        page = read_status_page((), settings)
    except WeaveError as problem:
        show("")
        tell_problem(problem)
    else:
        verdict = _draw_verdict(settings) if page.is_success else ""
        show(verdict)
        status = ExitStatus.SUCCESS if page.is_success else status
        (show if page.is_success else tell)(page.text.rstrip("\n"))
    for section in _list_services(settings):
        show(section)
    show("")
    if "PROBLEMS" in (headline := verdict.partition("\n")[0]):
        show(headline)  # again: in a small window, the beginning has scrolled away
    return status


def show_topology(settings: Settings, *, svg_file: str | None, wants_dot: bool) -> None:
    """Draw the mesh on stdout, or as a picture into a file."""
    from weave_cli.output.topology import read_topology

    topology = read_topology(read_report(settings))
    if svg_file is not None:
        from weave_cli.output.topology_picture import draw_svg

        _write(svg_file, draw_svg(topology))
    if wants_dot:
        from weave_cli.output.topology_picture import draw_dot

        show_raw(draw_dot(topology))
    if svg_file is None and not wants_dot:
        show_raw(_draw(topology))


def watch_status(topics: Sequence[str], settings: Settings, *, every_s: float) -> None:
    """Refresh a page until interrupted, also while the router is down."""
    from weave_cli.output.watch import watch

    title = " ".join(("weave status", *topics))
    with _restoring_terminal():
        watch(_make_reader(tuple(topics), settings), title=title, every_s=every_s)


def _list_services(settings: Settings) -> Iterator[str]:
    """Sections for proxy and plugin, which the original script printed after the router's page."""
    found = read_services(settings)
    if found.proxy:
        yield f"\n        Service: proxy\n        Address: {' '.join(found.proxy)}"
    if found.has_plugin:
        leaks = str(found.leaks or "")
        line = f"\n          Leaks: {leaks}" if leaks else ""
        yield f"\n        Service: plugin\n     DriverName: weave{line}"
    if found.has_swarm_plugin:
        yield f"\n        Service: swarm plugin\n     DriverName: {SWARM_DRIVER}"


def _colorize(text: str) -> str:
    if not (sys.stdout.isatty() and wants_colour()):
        return text
    from weave_cli.output.drawing import color_states, colorize

    return color_states(text, colorize)


@contextmanager
def _restoring_terminal() -> Iterator[None]:
    """Let SIGTERM and SIGHUP raise SystemExit, so that `finally` blocks restore the terminal."""
    before = {number: signal.signal(number, _exit) for number in (signal.SIGTERM, signal.SIGHUP)}
    try:
        yield
    finally:
        for number, handler in before.items():
            signal.signal(number, signal.SIG_DFL if handler is None else handler)


def _exit(number: int, _: object) -> NoReturn:
    raise SystemExit(128 + number)


def _make_reader(topics: tuple[str, ...], settings: Settings) -> Callable[[], str]:
    def read() -> str:
        try:
            if topics == TOPOLOGY:
                from weave_cli.output.topology import read_topology

                return _draw(read_topology(read_report(settings)))
            if topics == _CONNECTIONS and sys.stdout.isatty():
                return _draw_table(topics, settings)
            return read_status_page(topics, settings).text if topics else _overview(settings)
        except RouterProblem as problem:
            return _describe(problem)

    return read


def _overview(settings: Settings) -> str:
    try:
        page = read_status_page((), settings)
        verdict = _draw_verdict(settings) if page.is_success else ""
        text = f"{verdict}\n{page.text}" if verdict else page.text
    except WeaveError as problem:
        text = _describe(problem)
    return "\n".join([text.rstrip("\n"), *_list_services(settings)])


def _describe(problem: WeaveError) -> str:
    return "\n".join(line for line in (problem.message, problem.hint) if line)


def _draw_verdict(settings: Settings) -> str:
    """The states of all hosts; empty unless a person is reading."""
    if sys.stdout.isatty():
        with suppress(RouterProblem):  # it has ended just now
            return _draw_table((), settings)
    return ""


def _draw_table(topics: Sequence[str], settings: Settings) -> str:
    from weave_cli.output.drawing import colorize, plain
    from weave_cli.output.host_table import draw_connections, draw_hosts
    from weave_cli.output.watch import page_width

    draw = draw_connections if topics else draw_hosts
    return _printable(
        draw(read_report(settings), width=page_width(), paint=colorize if wants_colour() else plain)
    )


def _draw(topology: Topology) -> str:
    from weave_cli.output.drawing import choose_characters, colorize, plain
    from weave_cli.output.topology_text import draw_topology
    from weave_cli.output.watch import is_terminal, page_width

    paint = colorize if is_terminal() and wants_colour() else plain
    signs = choose_characters(None if wants_ascii() else sys.stdout.encoding)
    return _printable(draw_topology(topology, width=page_width(), signs=signs, paint=paint))


def _printable(lines: Iterable[str]) -> str:
    text = "\n".join([*lines, ""])
    # Replace letters of nicknames that this terminal cannot show.
    encoding = sys.stdout.encoding or "ascii"
    return text.encode(encoding, "replace").decode(encoding)


def _write(path: str, picture: str) -> None:
    if path == "-":
        show_raw(picture)
        return
    try:
        with open(path, "w", encoding="utf-8") as file:
            file.write(picture)
    except OSError as problem:
        raise HostProblem(
            f"cannot write {path}: {problem.strerror}", hint="Name another file, or - for stdout."
        ) from problem
