"""Reports the things that have one of weave's names, but belong to the user."""

from __future__ import annotations

from collections.abc import Collection

from weave_cli.base.constants import BRIDGE, WAIT_VOLUME
from weave_cli.deploy import volumes
from weave_cli.deploy.config.launch_options import Component
from weave_cli.lifecycle.session import Session


def report_used(session: Session, containers: Collection[Component]) -> None:
    """Name what the new containers of these daemons will share with the user."""
    names = {WAIT_VOLUME if name == "proxy" else session.settings.state_volume for name in containers}
    for thing in _list_foreign(session, sorted(names), with_bridge="router" in containers):
        session.reporter.notice(f"Using the existing {thing}, which does not belong to weave.")


def report_left_alone(session: Session) -> None:
    """Name what a reset does not remove."""
    things = _list_foreign(session, [session.settings.state_volume, WAIT_VOLUME], with_bridge=True)
    things += [f"file {path}" for path in session.host.list_foreign_files()]
    for thing in things:
        session.reporter.notice(f"The {thing} stays, because it does not belong to weave.")


def _list_foreign(session: Session, volume_names: Collection[str], *, with_bridge: bool) -> list[str]:
    things = [f"volume {name}" for name in volume_names if volumes.is_foreign(session.client, name)]
    if with_bridge and session.host.has_foreign_bridge(session.client):
        things.append(f"bridge {BRIDGE}")
    return things
