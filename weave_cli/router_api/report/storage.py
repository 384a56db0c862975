"""What the router reports of the disk with its database, which the plugin's journal is on, too."""

from __future__ import annotations

from typing import TypedDict


class Storage(TypedDict):
    """A disk that is full or nearly so, or a database that cannot be written."""

    File: str
    """The router's database, by the router's path."""
    Disk: str
    """The device or file system, such as /dev/vda1."""
    FreeBytes: int
    Error: str
    """Of the last attempt to write; empty if it succeeded."""


def describe_storage(storage: Storage) -> str:
    """As in `disk /dev/vda1 is full: cannot write /weavedb/weave.db`."""
    free_mb = storage["FreeBytes"] >> 20
    disk = f"disk {storage['Disk']} has {free_mb} MB left" if free_mb else f"disk {storage['Disk']} is full"
    return f"{disk}: {storage['Error']}" if storage["Error"] else f"{disk}, {storage['File']} is on it"
