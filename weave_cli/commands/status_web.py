"""`weave status --web`: prints the address of the router's web page, and opens it on a desktop."""

from __future__ import annotations

import sys

from weave_cli.commands.location import Needs, runs_remotely
from weave_cli.errors import RouterProblem
from weave_cli.operations.status import read_report
from weave_cli.output.console import show, tell_wrapped
from weave_cli.settings import Settings, has_desktop


def open_status_page(settings: Settings) -> None:
    """Raises RouterProblem if this host's router cannot serve it."""
    host, _, port = settings.http_address.rpartition(":")
    host = "127.0.0.1" if host in ("", "0.0.0.0") else host
    tunnel = f"ssh -L {port}:{host}:{port} HOST"
    if runs_remotely(Needs.ROUTER, settings):
        show(f"http://127.0.0.1:{port}/")
        tell_wrapped(f"The router is on Docker's host. Open a tunnel to it first: {tunnel}")
        return
    if "SilentPeers" not in read_report(settings)["Router"]:  # came with the page
        raise RouterProblem(
            "the running router is of an earlier version, which has no web page",
            hint="Run 'weave stop', then 'weave launch' with the same options as before.",
        )
    url = f"http://{host}:{port}/"
    show(url)
    if sys.stdout.isatty():
        import webbrowser

        # Without a desktop it would start a text browser, which runs no scripts.
        if not (has_desktop() and webbrowser.open(url)):
            tell_wrapped(f"To see it from another machine, open a tunnel there: {tunnel}")
