"""Prepares a launch that runs in a helper container, for a remote or unprivileged client."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from typing import Any

from weave_cli.base.errors import DockerError
from weave_cli.base.settings import Settings
from weave_cli.cli.framework.command import replace_file
from weave_cli.cli.framework.location import RemoteCommand
from weave_cli.cli.members.tokens import read_token_file
from weave_cli.deploy.address_pools import check_pools_as_client
from weave_cli.deploy.image.builder import list_images
from weave_cli.deploy.own_containers import has_volume
from weave_cli.engine.connection.client import open_docker
from weave_cli.lifecycle.membership.passwords import read_passwords_for_remote


def inline_files(arguments: Sequence[str], parameters: Mapping[str, Any]) -> RemoteCommand:
    """Return the command with the content of a local token or password file as its input."""
    if (path := parameters.get("join_file")) is not None:
        return RemoteCommand(arguments=replace_file(arguments, "--join-file"), stdin=read_token_file(path))
    paths = parameters.get("password_file")
    if not paths or parameters.get("password") is not None:  # the Docker host rejects the combination
        return RemoteCommand(arguments=arguments)
    return RemoteCommand(
        arguments=replace_file(arguments, "--password-file"), stdin=read_passwords_for_remote(paths)
    )


def check_first_launch(settings: Settings, parameters: Mapping[str, Any]) -> None:
    """Raise HostError if the default range is unusable, before the helper's image is built.

    A client cannot see a range that comes from an inviter or from an earlier launch. The helper checks those.
    """
    has_other_range = any(parameters[name] is not None for name in ("ipalloc_range", "join", "join_file"))
    if has_other_range or settings.join or parameters["resume"] or not settings.wants_plugin:
        return
    with suppress(DockerError):  # reported when the helper is started
        client = open_docker(settings)
        if not (list_images(client) or has_volume(client, settings.state_volume)):
            check_pools_as_client(client)
