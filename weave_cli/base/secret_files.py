"""Files with secrets: JSON objects that only root can read.

They are not part of the database, which the user is told to move away if it is corrupt.
"""

from __future__ import annotations

import json
import stat
from collections.abc import Mapping
from hashlib import sha256
from pathlib import Path
from typing import Any, Final

from weave_cli.base.atomic_files import replace_file
from weave_cli.base.directories import make_directory
from weave_cli.base.errors import StoreError
from weave_cli.base.json_values import Json, describe_error

#: In the router's state directory: a copy of a member's `password` and shared `options`.
NETWORK_FILE: Final = "network.json"
#: Written by the router, and once by `weave launch --join`; see router/members/storage.py.
MEMBERS_FILE: Final = "members.json"
#: The router's database, and its second copy of this host's share; see router/ipam/share_copy.py.
DATABASE_FILE: Final = "weave.db"
SHARE_FILE: Final = "share.json"
#: An empty file, which tells the router that its other files are from an archive; see deploy/state_files.py.
RESTORED_FILE: Final = "weave.restored"
#: A random variable of the router's container; see router/container_files.py.
CONTAINER_KEY: Final = "WEAVE_CONTAINER_KEY"
#: members.json is the largest: it can hold the records of two networks, 6 MiB each before escaping.
_MAX_SIZE: Final = 32 << 20


class DamagedFileError(StoreError):
    """A file exists, but its content is invalid."""

    def __init__(self, path: object, reason: str, hint: str) -> None:
        detail = f": {reason}" if reason else ""
        super().__init__(f"{path} is damaged{detail}", hint=hint)
        self.reason = reason


def read_secret_file(path: Path, *required: str) -> dict[str, Any]:
    """Return the object; empty if the file does not exist. required: keys of strings. Raises StoreError."""
    try:
        status = path.stat()
        if not stat.S_ISREG(status.st_mode) or status.st_size > _MAX_SIZE:
            raise describe_damage(path, f"it is not a regular file of at most {_MAX_SIZE >> 20} MiB")
        document = Json(json.loads(path.read_bytes())).fields()
    except FileNotFoundError:
        return {}
    except OSError as error:
        raise StoreError(f"cannot read {path}: {error.strerror or error}") from error
    except json.JSONDecodeError as error:
        raise describe_damage(path, describe_error(error)) from None
    except (ValueError, RecursionError):
        raise describe_damage(path, "it is not a JSON object") from None
    for key in required:
        if Json(document).get(key).read_or(Json.text, None) is None:
            raise describe_damage(path, f'key "{key}" must be a string')
    return document


def digest_password(key: str, password: bytes) -> str:
    """Return the `check` of members.json, which ties a host key to the password of its network."""
    return sha256(key.encode() + password).hexdigest()


def describe_damage(path: Path, reason: str = "") -> DamagedFileError:
    return DamagedFileError(
        path,
        reason,
        hint=f"Restore it from a backup; or remove {NETWORK_FILE} and {MEMBERS_FILE} there, and join again.",
    )


def write_secret_file(path: Path, document: Mapping[str, Any], *, indent: int | None = None) -> None:
    """Replace the file atomically and durably; an empty document removes it. Raises StoreError."""
    write_private_file(path, (json.dumps(document, indent=indent) + "\n").encode() if document else None)


def write_private_file(path: Path, content: bytes | None) -> None:
    """Replace a file that only root can read, or remove it for None. Raises StoreError."""
    try:
        if content is None:
            path.unlink(missing_ok=True)
            return
        make_directory(path.parent, mode=0o700)
        replace_file(path, content, mode=0o600)
    except OSError as error:
        raise StoreError(
            f"cannot write {path}: {error.strerror or error}", hint="Check that its disk has free space."
        ) from error
