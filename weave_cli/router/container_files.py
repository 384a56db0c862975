"""Restores the router's own files in a container that was recreated from its inspect data.

Consoles and updaters keep a container's environment and volumes, but not its files: the password, and the
sentinel that makes the router resume with its last peers. So the state volume has a copy of the password,
encrypted with a key from the container's environment. Neither `docker inspect` nor a backup of the volume
is enough to read that copy, and no other launch can read it.
"""

from __future__ import annotations

import logging
import os
from contextlib import suppress
from hashlib import sha256
from pathlib import Path
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import StoreError, UsageError
from weave_cli.base.secret_files import CONTAINER_KEY, read_secret_file, write_private_file, write_secret_file
from weave_cli.base.settings import read_variable
from weave_cli.daemon.router_options import RouterOptions
from weave_cli.router.dns.server.sockets import RESTART_MARKER

log = logging.getLogger(__name__)

#: Has `launch`, a digest of the key, and the encrypted `password` if there is one.
_FILE: Final = "container.json"


def restore_files(options: RouterOptions) -> None:
    """Restore what is missing. Raises UsageError or StoreError if the password cannot be restored."""
    if not (key := _read_key()):
        return
    saved = _read_saved(options, key)
    if options.password_file is not None and not Path(options.password_file).exists():
        if (content := _decrypt(saved.get("password", ""), key)) is None:
            raise UsageError(
                "the router's container was recreated, and its volume has no copy of the password",
                hint="Run 'weave relaunch', which takes it from the stored configuration.",
                code=Code.BAD_PASSWORD,
            )
        write_private_file(Path(options.password_file), content)
        log.info("this container was recreated: restored its password")
    if saved:
        with suppress(OSError):
            RESTART_MARKER.touch()


def save_files(options: RouterOptions) -> None:
    """Store the copy, once the router has started. A full disk must not stop the router."""
    if not (key := _read_key()):
        return
    saved = _read_saved(options, key)
    document = {"launch": sha256(key).hexdigest()}
    try:
        if options.password_file is not None:
            content = Path(options.password_file).read_bytes()
            is_current = _decrypt(saved.get("password", ""), key) == content
            document["password"] = saved["password"] if is_current else _encrypt(content, key)
        if document != saved:
            write_secret_file(Path(options.state_directory) / _FILE, document)
    except (OSError, StoreError) as error:
        log.warning("a recreated container would need 'weave relaunch': %s", error)


def _read_key() -> bytes:
    """Return this launch's key; empty in a systemd service."""
    text = read_variable(CONTAINER_KEY)
    return sha256(os.fsencode(text)).digest() if text else b""


def _read_saved(options: RouterOptions, key: bytes) -> dict[str, str]:
    """Return what this launch has stored; empty if the file is missing, damaged or another launch's."""
    with suppress(StoreError):
        saved = read_secret_file(Path(options.state_directory) / _FILE, "launch")
        if saved.get("launch") == sha256(key).hexdigest():
            return saved
    return {}


def _encrypt(content: bytes, key: bytes) -> str:
    from nacl.secret import SecretBox  # a router without a password does not load the library

    return SecretBox(key).encrypt(content).hex()


def _decrypt(text: str, key: bytes) -> bytes | None:
    from nacl.exceptions import CryptoError
    from nacl.secret import SecretBox

    with suppress(CryptoError, TypeError, ValueError):
        return SecretBox(key).decrypt(bytes.fromhex(text))
    return None
