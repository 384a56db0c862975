"""Finds daemons that run a different build than this command, as they do after an upgrade.

Two builds can have the same version number, so this compares content IDs.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final

from weave_cli import __version__
from weave_cli.base.constants import PLUGIN_CONTAINER, PROXY_CONTAINER, image_name
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError, WeaveError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy.image.architecture import find_foreign_architecture
from weave_cli.deploy.image.installation import has_changed_since
from weave_cli.deploy.image.recipe import find_content_id
from weave_cli.deploy.systemd.services import find_service
from weave_cli.engine import lookup
from weave_cli.engine.container_values import OurContainer
from weave_cli.engine.managed_spec import ManagedPlugin
from weave_cli.host.system import systemd
from weave_cli.local.status import read_report

SWARM_PLUGIN: Final = "swarm-plugin"


def is_outdated(daemon: OurContainer | ManagedPlugin) -> bool:
    """Return whether a daemon runs a different build than this command."""
    if isinstance(daemon, OurContainer) and daemon.is_service:
        # A service has no image. It runs the installation's files as they were when it started.
        is_other_python = Path(*daemon.command[:1]).parent != Path(sys.executable).parent
        return is_other_python or has_changed_since(systemd.read_start_time(daemon.id))
    content = find_content_id()
    return daemon.version != __version__ or (content is not None and daemon.content != content)


def find_daemons(settings: Settings) -> dict[str, OurContainer]:
    """Return the running router, plugin and proxy, by component."""
    names = {"router": settings.router_container, "plugin": PLUGIN_CONTAINER, "proxy": PROXY_CONTAINER}
    daemons = {}
    for component, name in names.items():
        daemon = find_service(name) or lookup.find_our_container(settings, name)
        if daemon is not None and daemon.is_ours and daemon.is_running:
            daemons[component] = daemon
    return daemons


def _find_outdated(settings: Settings) -> Iterator[tuple[str, OurContainer | ManagedPlugin]]:
    yield from (item for item in find_daemons(settings).items() if is_outdated(item[1]))
    managed = lookup.find_managed(settings)
    if managed is not None and managed.version is not None and is_outdated(managed):
        yield SWARM_PLUGIN, managed


def warn_about_outdated(settings: Settings, reporter: Reporter) -> list[str]:
    """Warn about daemons that run a different build, and return their components. Ignores errors."""
    outdated: dict[str, OurContainer | ManagedPlugin] = {}
    with suppress(WeaveError):
        outdated.update(_find_outdated(settings))
        if outdated and find_content_id() and find_foreign_architecture(settings):
            # This client cannot build for the host, so it uses the host's build of the same version.
            outdated = {name: daemon for name, daemon in outdated.items() if daemon.version != __version__}
    if outdated:
        reporter.notice(
            f"Running a different build of weave than this command: {', '.join(outdated)}.\n"
            "To update: weave relaunch",
            NoticeCode.OUTDATED,
        )
    return list(outdated)


def list_versions(settings: Settings, reporter: Reporter) -> Iterator[tuple[str, str]]:
    """Yield component and version of each running daemon, or of the image that a launch would use."""
    daemons = find_daemons(settings)
    for component in ("router", "plugin", "proxy"):
        daemon = daemons.get(component)
        if daemon is not None and daemon.version is not None:
            # A unit has no version. The router reports its own, and both services start together.
            needs_report = daemon.is_service and is_outdated(daemon)
            yield component, _read_router_version(settings) if needs_report else daemon.version
        elif lookup.has_image(settings, image_name()):
            yield component, __version__
        else:
            reporter.notice(
                f"There is no image for the {component} yet; 'weave setup' builds it.",
                NoticeCode.IMAGE_ABSENT,
            )
    managed = lookup.find_managed(settings)
    if managed is not None and managed.version is not None:
        yield SWARM_PLUGIN, managed.version


def _read_router_version(settings: Settings) -> str:
    try:
        return read_report(settings)["Version"]
    except RouterError:
        return "unknown"
