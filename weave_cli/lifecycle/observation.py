"""Adds to the state of the daemons what only a change needs, such as builds. Changes nothing."""

from __future__ import annotations

import socket
from collections.abc import Collection
from contextlib import suppress
from dataclasses import replace

from weave_cli.base.constants import BRIDGE, WAIT_VOLUME, image_name
from weave_cli.base.errors import HostError
from weave_cli.base.settings import Settings
from weave_cli.deploy import own_containers
from weave_cli.deploy.config.host_config import HostConfig
from weave_cli.deploy.config.launch_options import COMPONENTS, Component
from weave_cli.deploy.helper.resume_container import list_resumers
from weave_cli.deploy.host_state import HostState, Instance
from weave_cli.deploy.image.builder import find_image, list_outdated_images
from weave_cli.deploy.managed_plugin import find_ours
from weave_cli.deploy.observation import map_instances, observe_daemons, read_default_networks
from weave_cli.deploy.state_files import find_state_directory
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker
from weave_cli.local.builds import is_outdated


def observe(
    client: Docker, settings: Settings, config: HostConfig, components: Collection[Component] = COMPONENTS
) -> HostState:
    """Read everything that the planner needs."""
    state = observe_daemons(client, settings, config, components)
    image_id = None
    with suppress(HostError):  # reported if the image is needed
        image_id = lookup.find_image_id(client, image_name()) if find_image(client) == "current" else None

    def add_build(_: Component, instance: Instance) -> Instance:
        has_other_image = not instance.process.is_service and instance.process.image_id != image_id
        return replace(instance, is_outdated=has_other_image or is_outdated(instance.process))

    managed = state.managed
    if managed and (plugin := find_ours(client)):
        managed = managed._replace(is_outdated=is_outdated(plugin))
    return replace(
        map_instances(state, add_build),
        managed=managed,
        networks=read_default_networks(client),
        resumers=tuple(list_resumers(client)),
        has_image=image_id is not None,
        outdated_images=tuple(list_outdated_images(client)),
        has_router_state=find_state_directory(client, settings) is not None,
        has_wait_volume=own_containers.has_volume(client, WAIT_VOLUME),
        has_bridge=any(name == BRIDGE for _, name in socket.if_nameindex()),
    )
