"""Prints the versions of weave and its daemons."""

from __future__ import annotations

from contextlib import nullcontext, suppress

from weave_cli import __version__
from weave_cli.base.errors import WeaveError
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy.proxy_bypass import bypass_proxy
from weave_cli.local.builds import SWARM_PLUGIN, list_versions, warn_about_outdated


def show_versions(*, needs_docker: bool = True) -> None:
    """Print all versions. With needs_docker, fail if Docker is unreachable.

    The router's line has Weave Net 2's format, because programs parse it. Other daemons are printed only if
    their version differs.
    """
    output = get_output()
    output.show(f"weave script {__version__}")
    keys = {"router": "router", "plugin": "plugin", "proxy": "proxy", SWARM_PLUGIN: "swarmPlugin"}
    versions: dict[str, str | None] = dict.fromkeys(keys.values())
    outdated: list[str] = []
    with nullcontext() if needs_docker else suppress(WeaveError), Progress(output.notice) as progress:
        settings = bypass_proxy(read_settings())
        for component, number in list_versions(settings, progress):
            versions[keys[component]] = number
            if component == "router":
                output.show(f"weave {number}")
            elif number != versions["router"]:
                output.show(f"weave {component} {number}")
        outdated = [keys[component] for component in warn_about_outdated(settings, progress)]
    output.emit("Versions", {"script": __version__, **versions, "outdated": outdated})
