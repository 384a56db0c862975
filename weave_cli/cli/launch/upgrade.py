"""What has to happen while the old router still runs, for the next launch to be quick and complete."""

from __future__ import annotations

from weave_cli.attach.name_transfer import save_names
from weave_cli.base.errors import WeaveError
from weave_cli.base.names import PROXY_CONTAINER
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.launch.stop import find_component
from weave_cli.cli.launch.supervisors import ensure_image
from weave_cli.engine.client import Docker


def prepare_relaunch(client: Docker, settings: Settings, reporter: Reporter) -> None:
    """Build the image and save names before the router stops. A failure does not prevent the stop.

    Otherwise the launch would build the image while sleeve carries no frames and weaveDNS is down.
    """
    router = find_component(client, settings.router_container)
    if router is None or not router.is_running:
        return
    try:
        if not router.is_service or find_component(client, PROXY_CONTAINER) is not None:
            ensure_image(client, reporter)
    except WeaveError as error:
        reporter.notice(f"WARNING: the image for the next launch was not built: {error.message}")
    save_names(client, settings, reporter)
