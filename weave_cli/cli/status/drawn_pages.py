"""The status pages that are drawn from the router's report, adapted to stdout.

Each page imports its own modules, so that the overview does not load those of the others.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from shutil import get_terminal_size

from weave_cli.base.settings import wants_ascii
from weave_cli.cli.output.console import has_colour
from weave_cli.cli.status.host_table import draw_connections, draw_hosts, draw_totals
from weave_cli.diagnosis.findings import Finding
from weave_cli.router_api.report.reports import Report


def draw_page(
    page: str, report: Report, pending: Sequence[Finding] | None, networks: int | None = None
) -> str:
    """Draw the topology, the table of connections or names or, without a page, the host table.

    networks: the number of shared networks, if the totals are to follow the host table.
    """
    encoding = sys.stdout.encoding or "ascii"
    colour = has_colour()
    # Rich would use the size of stdin or stderr for a pipe, so that its text would depend on the window.
    width = get_terminal_size(fallback=(100, 24)).columns
    if page == "topology":
        from weave_cli.cli.status.topology import read_topology
        from weave_cli.cli.status.topology_text import draw_topology

        is_ascii = wants_ascii() or not encoding.lower().startswith("utf")
        lines = draw_topology(read_topology(report), width=width, is_ascii=is_ascii, colour=colour)
    elif page == "dns":
        from weave_cli.cli.status.name_table import draw_names

        lines = draw_names(report, colour=colour)
    elif page:
        lines = list(draw_connections(report, width=width, colour=colour))
    else:
        lines = list(draw_hosts(report, pending, width=width, colour=colour))
    if networks is not None:
        lines += draw_totals(report, networks, width=width)
    # Replace characters in nicknames that the terminal cannot encode.
    return "\n".join([*lines, ""]).encode(encoding, "replace").decode(encoding)
