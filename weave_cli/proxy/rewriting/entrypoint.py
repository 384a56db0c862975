"""Adds the entrypoint wrapper to the mounts, recognizes it, and hides it in `docker inspect`. No I/O.

The program has the same path as in Weave Net, so containers of its proxy are recognized, too.
"""

from __future__ import annotations

from collections.abc import Collection
from typing import Any

from weave_cli.base.names import WAIT_MOUNTS, WAIT_VOLUME
from weave_cli.engine.facts import is_wrapped, is_wrapper
from weave_cli.proxy.rewriting.documents import (
    Document,
    get_field,
    get_object,
    get_rows,
    get_text,
    get_texts,
    set_field,
)


def has_wrapper(facts: Document) -> bool:
    """Whether the entrypoint is the wrapper; facts: of `docker inspect`."""
    return is_wrapped(get_texts(get_object(facts, "Config"), "Entrypoint"))


def has_wrapper_in_row(row: Document) -> bool:
    """The same for a row of `docker ps`."""
    return is_wrapper(get_text(row, "Command").partition(" ")[0])


def choose_directory(host_config: Document, in_use: Collection[str]) -> str:
    """The first directory where the user mounts nothing, else the last; in_use: more paths to keep free."""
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
        # That of all volumes in Binds; ours has another one.
        ours = {"Type": "volume", "Source": WAIT_VOLUME, "Target": directory, "ReadOnly": True}
        others.append({**ours, "VolumeOptions": {"NoCopy": True, "DriverConfig": {"Name": "local"}}})
    else:
        binds.append(f"{WAIT_VOLUME}:{directory}:ro,nocopy")
    set_field(host_config, "Binds", binds)
    if others != mounts:
        set_field(host_config, "Mounts", others)


def hide_wrapper(facts: Document) -> None:
    """Remove the entrypoint wrapper from the answer of `docker inspect`."""
    config = get_object(facts, "Config")
    entrypoint = get_texts(config, "Entrypoint") or []
    if not (entrypoint and is_wrapper(entrypoint[0])):
        return
    config["Entrypoint"] = entrypoint[1:] or None
    arguments = get_texts(facts, "Args") or []
    if is_wrapper(get_text(facts, "Path")) and arguments:
        facts["Path"], facts["Args"] = arguments[0], arguments[1:]
    host_config = get_object(facts, "HostConfig")
    binds = get_texts(host_config, "Binds")
    if binds is not None:
        own = [bind for bind in binds if not bind.startswith(f"{WAIT_VOLUME}:")]
        host_config["Binds"] = own or None
    if get_field(host_config, "Mounts"):
        host_config["Mounts"] = [one for one in get_rows(host_config, "Mounts") if not _is_ours(one)]
    facts["Mounts"] = _without_ours(get_field(facts, "Mounts"))


def describe_image(document: Document | None, facts: Document) -> Document:
    """The configuration for `docker commit` of a container, without the entrypoint wrapper.

    document: what the client sends, if anything. Docker takes what is absent there from the container, so an
    empty entrypoint is a list, not null.
    """
    config = get_object(facts, "Config")
    entrypoint = (get_texts(config, "Entrypoint") or [])[1:]
    if document is None:
        return {**config, "Entrypoint": entrypoint}
    if get_texts(document, "Entrypoint") is None:
        set_field(document, "Entrypoint", entrypoint)
        if not get_texts(document, "Cmd"):
            set_field(document, "Cmd", get_texts(config, "Cmd"))
    return document


def hide_wrapper_in_row(row: Document) -> None:
    """Remove it from a row of `docker ps`."""
    first, _, rest = get_text(row, "Command").partition(" ")
    if is_wrapper(first):
        row["Command"] = rest
        if get_field(row, "Mounts") is not None:
            row["Mounts"] = _without_ours(row["Mounts"])


def show_network(facts: Document, mac: str, address: str, prefix_len: int) -> None:
    """Put the weave address where Docker shows that of its own bridge."""
    settings = get_object(facts, "NetworkSettings")
    settings["MacAddress"] = mac
    settings["IPAddress"] = address
    settings["IPPrefixLen"] = prefix_len
    facts["NetworkSettings"] = settings


def show_ipv6(facts: Document, address: str, prefix_len: int) -> None:
    """The same for IPv6, after `show_network`."""
    facts["NetworkSettings"]["GlobalIPv6Address"] = address
    facts["NetworkSettings"]["GlobalIPv6PrefixLen"] = prefix_len


def _is_ours(mount: Document) -> bool:
    """Whether this row of HostConfig.Mounts is the entrypoint wrapper's."""
    return get_text(mount, "Source") == WAIT_VOLUME and get_text(mount, "Target") in WAIT_MOUNTS


def _without_ours(mounts: Any) -> list[Any]:
    return [one for one in mounts or () if not (isinstance(one, dict) and one.get("Name") == WAIT_VOLUME)]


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
    """`[SOURCE:]TARGET[:MODE]`"""
    parts = bind.split(":")
    return parts[1] if len(parts) > 1 else parts[0]
