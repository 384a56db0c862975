"""Refuses a list of `--only-networks` that would cut off something that is in use. Changes nothing."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from weave_cli.base.constants import ALL_DRIVERS, MESH_NETWORK, SHARED_KEY_OPTION
from weave_cli.base.errors import UsageError
from weave_cli.engine.attachments import list_attachments, list_driver_networks
from weave_cli.engine.connection.client import Docker
from weave_cli.host.devices.bridge import read_exposed
from weave_cli.host.netlink.links import list_links
from weave_cli.net.container_isolation import list_restrictions
from weave_cli.net.network_limit import list_keys
from weave_cli.net.networks import AUTOMATIC, EXPOSURE_PREFIX


def check_unused(client: Docker, listed: Sequence[str]) -> None:
    """Raise UsageError if anything uses weave other than through a container on a listed network."""
    if uses := list(_list_container_uses(client, listed)) or list(_list_host_uses()):
        raise UsageError(
            f"--only-networks {','.join(listed)} would cut off what is in use: {'; '.join(uses)}",
            hint="Stop or disconnect those containers, or list their networks if they are shared ones."
            " 'weave detach' and 'weave hide' end the other uses.",
        )


def _list_container_uses(client: Docker, listed: Sequence[str]) -> Iterator[str]:
    networks = list_driver_networks(client)
    running = [attachment for attachment in list_attachments(client, networks) if attachment.is_running]
    keys = list_keys(listed)
    for network in networks:
        is_isolated = "automatic network" in list_restrictions(network.options, is_internal=False)
        is_listed = is_isolated and network.options.get(SHARED_KEY_OPTION) in keys
        if network.driver in ALL_DRIVERS and not is_listed:
            if names := sorted(each.container_name for each in running if each.network == network.name):
                yield f"network {network.name} has {', '.join(names)}"


def _list_host_uses() -> Iterator[str]:
    """Docker does not know these."""
    links = list_links()
    bridge = next((link.index for link in links if link.name == AUTOMATIC.bridge), None)
    if ports := sorted(link.name for link in links if link.is_guest and link.master == bridge):
        yield f"network {MESH_NETWORK} has the attached interfaces {', '.join(ports)}"
    if read_exposed() or any(link.name.startswith(EXPOSURE_PREFIX) for link in links):
        yield "this host is exposed"
