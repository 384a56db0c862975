"""Commands that `weave help` does not list: steps of other commands, and removed commands."""

from __future__ import annotations

import click

from weave_cli.base.error_codes import Code, ExitStatus, NoticeCode
from weave_cli.base.errors import UsageError
from weave_cli.cli.commands.bridge_type import find_bridge_type
from weave_cli.cli.framework.command import WeaveCommand, command
from weave_cli.cli.framework.location import Needs
from weave_cli.cli.framework.output_options import get_output


class RemovedCommand(WeaveCommand):
    """A removed command that succeeds with any arguments, as in Weave Net, so that scripts continue."""

    allow_extra_args = True
    ignore_unknown_options = True


@command("bridge-type", needs=Needs.ROUTER, hidden=True)
def bridge_type() -> int:
    """Print the type of the weave bridge; exit status 1 if there is none."""
    type_name = find_bridge_type()
    text = "" if type_name is None else f"{type_name}\n"
    get_output().emit("BridgeType", {"type": type_name}, text=text)
    return ExitStatus.FAILURE if type_name is None else ExitStatus.SUCCESS


@command("create-bridge", hidden=True)
@click.option("--force", is_flag=True, hidden=True, expose_value=False, help="Ignored; for Weave Net 1.9")
def create_bridge() -> None:
    """Create the weave bridge, as 'weave launch' and 'weave attach' do."""
    from weave_cli.attach.bridge import ensure_bridge
    from weave_cli.base.lock import host_lock
    from weave_cli.cli.framework.session import root_session

    with root_session() as (settings, progress):
        with host_lock(progress):
            ensure_bridge(settings, progress)


@command("attach-bridge", hidden=True)
@click.argument("bridge", required=False)
def attach_bridge(*, bridge: str | None) -> None:
    """Connect another bridge to the weave bridge (default: Docker's)."""
    from weave_cli.cli.commands import bridge_actions

    bridge_actions.attach_bridge(bridge=bridge)


@command("attach-router", hidden=True)
def attach_router() -> None:
    """Register attached containers with the router again, as 'weave launch' does."""
    from weave_cli.attach.router_restore import restore_router_state
    from weave_cli.cli.framework.session import root_session
    from weave_cli.engine.connection.client import open_docker
    from weave_cli.local.router_call import call_router
    from weave_cli.router_api.sync import RouterClient

    with root_session() as (settings, progress):
        call_router(lambda api: api.get_status(), settings)
        restore_router_state(open_docker(settings), RouterClient(settings.http_address), progress)


@command("setup-cni", needs=Needs.NOTHING, hidden=True)
def setup_cni() -> None:
    """Explain that there is no CNI plugin."""
    raise UsageError(
        "This version of weave has no CNI plugin.",
        hint="Docker's network plugin needs no setup: 'weave launch' starts it.",
        code=Code.RETIRED,
    )


@command("launch-dns", kind=RemovedCommand, needs=Needs.NOTHING, hidden=True)
def launch_dns() -> None:
    """Report that the command was removed."""
    get_output().notice(
        "The 'launch-dns' command has been removed; DNS is launched as part of 'launch' and 'launch-router'.",
        NoticeCode.DEPRECATED,
    )


@command("stop-dns", kind=RemovedCommand, needs=Needs.NOTHING, hidden=True)
def stop_dns() -> None:
    """Report that the command was removed."""
    get_output().notice(
        "The 'stop-dns' command has been removed; DNS is stopped as part of 'stop' and 'stop-router'.",
        NoticeCode.DEPRECATED,
    )
