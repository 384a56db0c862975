"""The command install-service."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.output_options import get_output, print_dry_run
from weave_cli.cli.framework.session import docker_session, exclusive_session


@command("install-service")
@click.option("--uninstall", is_flag=True, help="Remove the units and run containers again")
@click.option("--dry-run", is_flag=True, help="Print the files, without writing them")
def install_service(*, uninstall: bool, dry_run: bool) -> None:
    """Run the router and plugin as systemd services.

    The network is then up before Docker starts its containers. Writes units to /etc/systemd/system, starts
    them, and removes the containers of router and plugin; options, addresses and peer name are kept, and
    attached containers stay connected. 'launch', 'stop' and 'reset' then act on the services. Run it again
    after an upgrade to renew the units and restart the services.
    """
    with docker_session() if dry_run else exclusive_session() as (docker, settings, progress):
        from weave_cli.base.plan import PlannedAction
        from weave_cli.cli.launch import install_service as operation
        from weave_cli.deploy.builds import warn_of_outdated

        if uninstall and dry_run:
            print_dry_run(operation.plan_uninstall(settings))
        elif uninstall:
            operation.uninstall(docker, settings, progress)
        elif dry_run:
            units = operation.find_units(docker, settings, progress)
            for path, text in units.items():
                get_output().show(f"# {path}\n{text}")
            print_dry_run(PlannedAction(act="write", kind="file", name=path) for path in units)
        else:
            operation.install(docker, settings, progress)
            warn_of_outdated(settings, progress)
