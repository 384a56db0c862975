"""Adds the entrypoint wrapper to the mounts, recognizes it, and hides it in `docker inspect`. No I/O.

The program has the same path as in Weave Net, so its proxy's containers are also recognized.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from weave_cli.base.constants import WAIT_MOUNTS, WAIT_VOLUME
from weave_cli.engine.container_values import is_wrapped, is_wrapper
from weave_cli.net.addresses import Cidr, format_address
from weave_cli.proxy.rewriting.documents import (
    Document,
    get_field,
    get_object,
    get_rows,
    get_text,
    get_texts,
    set_field,
)


def has_wrapper(details: Document) -> bool:
    """Whether the entrypoint in the output of `docker inspect` is the wrapper."""
    return is_wrapped(get_texts(get_object(details, "Config"), "Entrypoint"))


def has_wrapper_in_row(row: Document) -> bool:
    """Whether the command in a row of `docker ps` starts with the wrapper."""
    return is_wrapper(get_text(row, "Command").partition(" ")[0])


def choose_directory(host_config: Document, in_use: Collection[str]) -> str:
    """The first mount point that hides neither a user mount nor a path in `in_use`, or else the last."""
    used = {*_list_targets(host_config), *in_use}
    for directory in WAIT_MOUNTS[:-1]:
        if not any(target == directory or target.startswith(f"{directory}/") for target in used):
            return directory
    return WAIT_MOUNTS[-1]


def add_mount(host_config: Document, directory: str) -> None:
    """Mount the volume read-only, and remove mounts of earlier proxies."""
    binds = [
        bind
        for bind in get_texts(host_config, "Binds") or ()
        if not (bind.startswith(f"{WAIT_VOLUME}:") and _target_of(bind) in WAIT_MOUNTS)
    ]
    mounts = get_rows(host_config, "Mounts")
    others = [mount for mount in mounts if not _is_ours(mount)]
    # Without `nocopy`, Docker would copy the image's files in that directory to an empty volume.
    if get_text(host_config, "VolumeDriver"):
        # VolumeDriver applies to all volumes in Binds, but the wrapper's volume needs the local driver.
        ours = {"Type": "volume", "Source": WAIT_VOLUME, "Target": directory, "ReadOnly": True}
        others.append({**ours, "VolumeOptions": {"NoCopy": True, "DriverConfig": {"Name": "local"}}})
    else:
        binds.append(f"{WAIT_VOLUME}:{directory}:ro,nocopy")
    set_field(host_config, "Binds", binds)
    if others != mounts:
        set_field(host_config, "Mounts", others)


def hide_wrapper(details: Document) -> None:
    """Remove the entrypoint wrapper from the output of `docker inspect`."""
    config = get_object(details, "Config")
    entrypoint = get_texts(config, "Entrypoint") or []
    if not is_wrapped(entrypoint):
        return
    config["Entrypoint"] = entrypoint[1:] or None
    arguments = get_texts(details, "Args") or []
    if is_wrapper(get_text(details, "Path")) and arguments:
        details["Path"] = arguments[0]
        details["Args"] = arguments[1:]
    host_config = get_object(details, "HostConfig")
    binds = get_texts(host_config, "Binds")
    if binds is not None:
        user_binds = [bind for bind in binds if not bind.startswith(f"{WAIT_VOLUME}:")]
        host_config["Binds"] = user_binds or None
    if get_field(host_config, "Mounts"):
        host_config["Mounts"] = [mount for mount in get_rows(host_config, "Mounts") if not _is_ours(mount)]
    details["Mounts"] = _without_ours(get_field(details, "Mounts"))


def make_commit_config(document: Document | None, details: Document) -> Document:
    """The configuration for `docker commit` of a container, without the entrypoint wrapper.

    document: what the client sends, if anything. Docker takes what is absent there from the container, so an
    empty entrypoint is a list, not null.
    """
    config = get_object(details, "Config")
    entrypoint = (get_texts(config, "Entrypoint") or [])[1:]
    if document is None:
        return {**config, "Entrypoint": entrypoint}
    if get_texts(document, "Entrypoint") is None:
        set_field(document, "Entrypoint", entrypoint)
        if not get_texts(document, "Cmd"):
            set_field(document, "Cmd", get_texts(config, "Cmd"))
    return document


def hide_wrapper_in_row(row: Document) -> None:
    """Remove the entrypoint wrapper from a row of `docker ps`."""
    if has_wrapper_in_row(row):
        row["Command"] = get_text(row, "Command").partition(" ")[2]
        if get_field(row, "Mounts") is not None:
            row["Mounts"] = _without_ours(row["Mounts"])


def show_network(details: Document, mac: str, cidr: Cidr, cidr6: Cidr | None) -> None:
    """Put the weave addresses in the fields that Docker uses for its default bridge."""
    settings = details["NetworkSettings"] = get_object(details, "NetworkSettings")
    settings.update(MacAddress=mac, IPAddress=format_address(cidr.address), IPPrefixLen=cidr.prefix_len)
    if cidr6 is not None:
        settings.update(GlobalIPv6Address=format_address(cidr6.address), GlobalIPv6PrefixLen=cidr6.prefix_len)


def _is_ours(mount: Document) -> bool:
    """Whether this row of HostConfig.Mounts is the entrypoint wrapper's."""
    return get_text(mount, "Source") == WAIT_VOLUME and get_text(mount, "Target") in WAIT_MOUNTS


def _without_ours(mounts: Any) -> list[Any]:
    return [
        mount for mount in mounts or () if not (isinstance(mount, dict) and mount.get("Name") == WAIT_VOLUME)
    ]


def _list_targets(host_config: Document) -> list[str]:
    """Mount points, without our own."""
    targets = [
        _target_of(bind)
        for bind in get_texts(host_config, "Binds") or ()
        if not bind.startswith(f"{WAIT_VOLUME}:")
    ]
    targets += [get_text(mount, "Target") for mount in get_rows(host_config, "Mounts") if not _is_ours(mount)]
    return [target.rstrip("/") for target in (*targets, *get_object(host_config, "Tmpfs"))]


def _target_of(bind: str) -> str:
    """Return the target of a bind mount, which is written as `[SOURCE:]TARGET[:MODE]`."""
    parts = bind.split(":")
    return parts[1] if len(parts) > 1 else parts[0]
