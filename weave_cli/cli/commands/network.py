"""The network command."""

from __future__ import annotations

import click

from weave_cli.cli.framework.command import group


@group("network")
def network() -> None:
    """Create, list or remove networks shared by all hosts.

    All connected hosts create the network in Docker, as do hosts that join later. By default, networks are
    isolated from each other.

    'list' is the same as 'ls', and 'remove' the same as 'rm'.
    """


@network.subcommand("create")
@click.option(
    "--subnet",
    multiple=True,
    metavar="CIDR",
    help="Subnet of the network, one per address family (default: a free /24)",
)
@click.option(
    "--ip-range",
    multiple=True,
    metavar="CIDR",
    help="Take automatic addresses only from this part of the --subnet, one per address family",
)
@click.option("--ipv6", is_flag=True, help="Also give containers IPv6 addresses")
@click.option("--internal", is_flag=True, help="Block its containers' access to the outside and the host")
@click.option("--isolate-containers", is_flag=True, help="Let its containers talk only with hubs")
@click.option("--opt", multiple=True, metavar="KEY=VALUE", help="Driver option; repeatable")
@click.argument("name")
def create(
    *,
    name: str,
    subnet: tuple[str, ...],
    ip_range: tuple[str, ...],
    ipv6: bool,
    internal: bool,
    isolate_containers: bool,
    opt: tuple[str, ...],
) -> None:
    """Create a network on all hosts.

    Waits up to 10 s for the connected hosts to create the network in Docker. Then it names each host that is
    offline or has not created the network.

    Containers on an --internal network cannot reach the host, so they query weaveDNS at the subnet's own
    address. For example, on 10.48.0.0/24, run them with --dns 10.48.0.0. At that address, weaveDNS answers
    only with addresses on that network, and resolves no public names. This way of reaching weaveDNS needs
    Linux 5.14 or later.

    With --isolate-containers, containers can talk only with hubs. A container is a hub if you connect it with
    the driver option works.weave.hub=true. A host is a hub if you run 'weave expose --network NAME' there.
    """
    from weave_cli.cli.commands import network_actions

    created = network_actions.create(
        name=name,
        subnet=subnet,
        ip_range=ip_range,
        ipv6=ipv6,
        internal=internal,
        isolate_containers=isolate_containers,
        opt=opt,
    )
    network_actions.show_created(created)


@network.subcommand("ls")
@click.argument("names", nargs=-1, metavar="[NAME]...")
def list_networks(*, names: tuple[str, ...]) -> None:
    """List networks, with the hosts that use them."""
    from weave_cli.cli.commands import network_actions

    network_actions.list_networks(names=names)


@network.subcommand("inspect")
@click.argument("names", nargs=-1, required=True, metavar="NAME...")
def inspect(*, names: tuple[str, ...]) -> None:
    """Print networks as JSON, with their state on each host.

    Like docker, prints those that exist, then fails for the others.
    """
    from weave_cli.cli.commands import network_actions

    network_actions.inspect(names=names)


@network.subcommand("rm")
@click.argument("name")
def remove(*, name: str) -> None:
    """Remove a network from all hosts.

    No container or exposed host may use it. If an offline host returns with running containers on it, the
    network is restored.
    """
    from weave_cli.cli.commands import network_actions

    network_actions.remove(name=name)


@network.subcommand("wait")
@click.argument("name")
def wait(*, name: str) -> None:
    """Wait until Docker on this host has a network as it is defined.

    In two cases, a host applies a shared network only with your approval, and this command gives that
    approval. The first case is that this host has had a local network of the same name. The second is that
    this host has --only-networks, and the network was created again with another subnet or other options.

    The command fails after 30 s. It fails at once if containers are running on an earlier version of the
    network, or if a local network is in the way.
    """
    from weave_cli.cli.commands import network_hosts

    network_hosts.wait(name=name)
