"""Finds the labels that a Traefik's settings use. Its requests do not show its constraints."""

from __future__ import annotations

import posixpath
import re
from http import HTTPStatus
from typing import TYPE_CHECKING, Final, cast

from weave_cli.deploy.container_copies import unpack_file
from weave_cli.engine.connection.client import Docker, docker_errors, ignoring_error

if TYPE_CHECKING:
    from weave_cli.engine.api_types import ContainerDetails

#: A label's name in a constraint, or in the template of the default rule.
_REFERENCE: Final = re.compile(r'(?:\bLabel(?:Regex)?\(\s*\\?[`"]|\.Labels\s+\\?[`"]|\.Labels\.)([\w./-]+)')
_COMMENT: Final = re.compile(r"^[ \t]*#.*", re.MULTILINE)
_FILE_OPTION: Final = re.compile(r"--configfile[= ](\S+)", re.IGNORECASE)
_PROVIDER_SETTING: Final = re.compile(r"--providers\.docker|^TRAEFIK_PROVIDERS_DOCKER", re.IGNORECASE)
_MAX_FILE_BYTES: Final = 1 << 20
#: Go's `fs.ModeDir`. Docker mounts a directory in place of a missing file.
_DIRECTORY_MODE: Final = 1 << 31


def _is_traefik(details: ContainerDetails) -> bool:
    """Other readers of the socket must not withdraw routes. A container cannot change any of these."""
    config = details["Config"]
    title = (config.get("Labels") or {}).get("org.opencontainers.image.title")  # derived images inherit it
    names = (config.get("Image"), title, details.get("Path"), *(details.get("Args") or ())[:1])
    is_named = any("traefik" in (name or "").lower() for name in names)
    return is_named or any(map(_PROVIDER_SETTING.search, _list_settings(details)))


def _list_settings(details: ContainerDetails) -> list[str]:
    return [*(details.get("Args") or ()), *(details["Config"].get("Env") or ())]


def list_used_labels(details: ContainerDetails, file_text: str = "") -> set[str]:
    """Return the labels that a Traefik's arguments, environment and configuration file name."""
    if not _is_traefik(details):
        return set()
    return set(_REFERENCE.findall(" ".join([*_list_settings(details), _COMMENT.sub("", file_text)])))


def read_used_labels(client: Docker, container_id: str) -> tuple[str, ...] | None:
    """Like `list_used_labels`, with the file that Traefik would load. Raises DockerError.

    Returns None for a container that is not a Traefik.
    """
    with docker_errors(f"read Traefik's settings in container {container_id[:12]}"):
        details = cast("ContainerDetails", client.api.inspect_container(container_id))
        if not _is_traefik(details):
            return None
        texts = (_read_file(client, container_id, path) for path in _list_paths(details))
        return tuple(sorted(list_used_labels(details, next(filter(None, texts), ""))))


def _list_paths(details: ContainerDetails) -> list[str]:
    """Return the places where Traefik looks for its file, in its order."""
    variables = dict(entry.partition("=")[::2] for entry in details["Config"].get("Env") or ())
    home = variables.get("HOME", "/root")
    directories = ("/etc/traefik", variables.get("XDG_CONFIG_HOME", ""), f"{home}/.config", ".")
    paths = _FILE_OPTION.findall(" ".join(details.get("Args") or ()))
    paths += [f"{directory}/traefik.{kind}" for directory in directories for kind in ("toml", "yaml", "yml")]
    start = details["Config"].get("WorkingDir") or "/"
    return list(dict.fromkeys(posixpath.normpath(posixpath.join(start, path)) for path in paths))


def _read_file(client: Docker, container_id: str, path: str) -> str:
    with ignoring_error(status=HTTPStatus.NOT_FOUND):
        chunks, stat = client.api.get_archive(container_id, path)
        if stat["linkTarget"]:  # Docker has resolved all links
            b"".join(chunks)  # it locks the container until the response is read
            chunks, stat = client.api.get_archive(container_id, stat["linkTarget"])
        if stat["size"] <= _MAX_FILE_BYTES and not stat["mode"] & _DIRECTORY_MODE:
            return unpack_file(b"".join(chunks)).decode(errors="replace")
    return ""
