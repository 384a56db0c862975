"""The command network."""

from __future__ import annotations

import sys
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

import click

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, RouterError, UsageError
from weave_cli.base.interrupts import FINISHED, uninterruptible
from weave_cli.base.names import IPV6_OPTION, MESH_NETWORK, PLUGIN_CONTAINER, SHARED_LABEL
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.command import command
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.session import docker_session
from weave_cli.cli.output.drawing import format_list
from weave_cli.deploy.router_call import call_router
from weave_cli.net.addresses import is_ipv6, parse_subnet

if TYPE_CHECKING:
    from weave_cli.engine.client import Docker
    from weave_cli.router_api.responses import MeshWideNetwork

_LIMIT_S: Final = 20.0
_POLL_S: Final = 0.2
#: Other hosts report late that the last container has left a network.
_PATIENCE_S: Final = 8.0


@command("network")
@click.option(
    "--subnet",
    multiple=True,
    metavar="CIDR",
    help="Subnet of the network, one for each family (default: a free /24)",
)
@click.option("--ipv6", is_flag=True, help="Give containers IPv6 addresses, too")
@click.option("--internal", is_flag=True, help="No access from its containers to other networks")
@click.option("--opt", multiple=True, metavar="KEY=VALUE", help="Driver option; repeatable")
@click.argument("action", type=click.Choice(("create", "inspect", "ls", "list", "rm", "remove")))
@click.argument("names", nargs=-1, metavar="[NAME]...")
def network(
    *,
    action: str,
    names: tuple[str, ...],
    subnet: tuple[str, ...],
    ipv6: bool,
    internal: bool,
    opt: tuple[str, ...],
) -> None:
    """Create, list or remove networks shared by all hosts.

    Use it where Docker has no cluster store. All connected hosts create the network in their Docker, and so
    do hosts that join later. Each network is isolated from the others. A network can be removed when no
    container on any host uses it.

    'inspect' prints networks as JSON. 'list' is the same as 'ls', and 'remove' the same as 'rm'.
    """
    if action != "create" and (subnet or ipv6 or internal or opt):
        raise click.UsageError("--subnet, --ipv6, --internal and --opt are for 'create'")
    if action == "inspect":
        _inspect(names)
    elif action in ("ls", "list"):
        _list(names)
    elif len(names) != 1:
        raise click.UsageError(f"{action} takes the name of one network")
    elif action == "create":
        last = {is_ipv6(one): one for one in subnet}
        if ipv6 or True in last:
            opt = (*opt, f"{IPV6_OPTION}={last.get(True, '')}")
        _create(names[0], last.get(False), opt, is_internal=internal)
    else:
        _remove(names[0])


def _list(names: tuple[str, ...]) -> None:
    rows = [one for one in _read_networks() if not names or one.name in names]
    for name in set(names) - {one.name for one in rows}:
        get_output().tell(
            f"network {name} does not exist; 'weave network ls' lists all networks.", NoticeCode.NOTHING_TO_DO
        )
    cells = [
        (one.name, ",".join(filter(None, (one.subnet, one.subnet6))), " ".join(one.hosts)) for one in rows
    ]
    if sys.stdout.isatty():
        text = format_list(("NAME", "SUBNET", "USED ON"), cells)
    else:
        text = "".join(" ".join(row).rstrip() + "\n" for row in cells)
    get_output().answer("Networks", {"networks": [one.as_data() for one in rows]}, text=text)


def _inspect(names: tuple[str, ...]) -> None:
    """Like docker: print the networks that exist, then fail for the others."""
    import json

    if not names:
        raise click.UsageError("inspect takes the name of at least one network")
    known = {one.name: one.as_data() for one in _read_networks()}
    found = [known[name] for name in names if name in known]
    get_output().answer("Networks", {"networks": found}, text=json.dumps(found, indent=4) + "\n")
    if missing := [name for name in names if name not in known]:
        raise UsageError(
            f"no such shared network: {', '.join(missing)}",
            hint="'weave network ls' lists them. For other networks, use 'docker network inspect'.",
        )


def _create(name: str, subnet: str | None, options: Sequence[str], *, is_internal: bool) -> None:
    """Create it on all hosts, and wait until Docker on this host has it."""
    with docker_session() as (docker, settings, progress):
        from weave_cli.engine.attachments import list_driver_networks
        from weave_cli.engine.client import read_engine_facts

        if read_engine_facts(docker).has_cluster_store:
            raise UsageError(
                "this Docker engine has a cluster store, and shares networks between hosts by itself",
                hint="Use 'docker network create --driver weave'.",
            )
        for option in options:
            if "=" not in option:
                raise UsageError(f"missing value of option: {option}", hint="Write it as KEY=VALUE.")
        if any(network.name == name for network in list_driver_networks(docker)):
            raise UsageError(f"Docker on this host has a network {name} already")
        progress.progress(f"waiting for network {name}")
        with uninterruptible(FINISHED):  # other hosts may create it at once
            reason = call_router(
                lambda api: api.create_network(name, subnet, options, is_internal=is_internal), settings
            )
            _wait_for_docker(docker, name, exists=True)
    made = next(one for one in _read_networks() if one.name == name)
    automatic = call_router(lambda api: api.default_subnet(), settings)
    if parse_subnet(made.subnet).network.overlaps(automatic.network):
        # Docker refuses to connect such a container only after it has written the network into its settings,
        # and then does not start it again.
        get_output().tell(
            f"WARNING: a container cannot be on networks {name} and {MESH_NETWORK} at the same time, because"
            f" their subnets {made.subnet} and {automatic} overlap.\n"
            f"{reason or 'Without --subnet, it gets one that does not overlap.'}"
        )
    get_output().answer(
        "Networks",
        {"networks": [made.as_data()]},
        text="".join(f"{one}\n" for one in (made.subnet, made.subnet6) if one),
    )


def _remove(name: str) -> None:
    """Remove it from all hosts, and wait until Docker on this host has removed it."""
    with docker_session() as (docker, settings, progress):
        progress.progress(f"removing network {name}")
        deadline = time.monotonic() + _PATIENCE_S
        while True:
            try:
                with uninterruptible(FINISHED):
                    call_router(lambda api: api.remove_network(name), settings)
                    _wait_for_docker(docker, name, exists=False)
                return
            except RouterError as error:
                # A container that was just removed still counts for a moment.
                if " has containers on " not in error.message or time.monotonic() > deadline:
                    raise
            time.sleep(_POLL_S)


def _read_networks() -> list[MeshWideNetwork]:
    return call_router(lambda api: api.list_networks(), read_settings())


def _wait_for_docker(docker: Docker, name: str, *, exists: bool) -> None:
    from weave_cli.engine.attachments import list_driver_networks

    deadline = time.monotonic() + _LIMIT_S
    while exists != any(one.labels.get(SHARED_LABEL) == name for one in list_driver_networks(docker)):
        if time.monotonic() > deadline:
            raise DockerError(
                f"network {name} is made on all hosts, but Docker on this one has not made it yet"
                if exists
                else f"network {name} is removed everywhere, but Docker on this host has it still",
                hint=f"'docker logs {PLUGIN_CONTAINER}' says why.",
            )
        time.sleep(_POLL_S)
