"""Read the mesh's password from a file, and reject a file that other users can access.

The password never appears in a command line, an environment, a log or a report. During a password rotation,
the file that `weave launch` writes for the router contains both the new and the old password.
"""

from __future__ import annotations

import codecs
import os
import stat
from base64 import b64decode, b64encode
from typing import BinaryIO, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import quote_argument

#: In bytes. A larger file is probably not a password file.
_MAX_SIZE: Final = 64 * 1024
#: Marks a file with two passwords. No user-chosen password starts like this.
_PAIR_PREFIX: Final = b"\0weave passwords, new and old: "


def read_password_file(path: str) -> bytes:
    """Return the password without its trailing newline.

    Raises UsageError if the file is unreadable, empty, or accessible to group or others.
    """
    try:
        with open(path, "rb") as file:
            mode = os.fstat(file.fileno()).st_mode
            if stat.S_IMODE(mode) & 0o077:
                raise UsageError(
                    f"password file {path} is accessible to other users (mode {stat.S_IMODE(mode):04o})",
                    hint=f"Restrict it to its owner: chmod 600 {quote_argument(str(path))}",
                    code=Code.BAD_PASSWORD,
                )
            return read_password(file, f"password file {path}")
    except OSError as error:
        raise UsageError(
            f"cannot read password file {path}: {error.strerror or error}",
            hint="Specify a file that contains only the mesh's password.",
            code=Code.BAD_PASSWORD,
        ) from error


def read_password(file: BinaryIO, description: str) -> bytes:
    """Read the password from an open file. Raises UsageError, which refers to the file by `description`."""
    data = file.read(_MAX_SIZE + 1)
    if len(data) > _MAX_SIZE:
        raise UsageError(f"{description} is longer than {_MAX_SIZE} bytes", code=Code.BAD_PASSWORD)
    password = data.removesuffix(b"\n").removesuffix(b"\r")
    if not password:
        raise UsageError(
            f"{description} is empty",
            hint="To run without a password, omit --password-file.",
            code=Code.BAD_PASSWORD,
        )
    return password


def join_passwords(new: bytes, old: bytes | None) -> bytes:
    """Encode both passwords as the content of one password file. Raises UsageError if too long."""
    if old is None or old == new:
        return new
    joined = _PAIR_PREFIX + b" ".join(map(b64encode, (new, old)))
    if len(joined) >= _MAX_SIZE:
        raise UsageError("the two passwords are too long", code=Code.BAD_PASSWORD)
    return joined


def split_passwords(password: bytes) -> tuple[bytes, bytes | None]:
    """Return the new password and the old one, which is None if there is only one."""
    if not password.startswith(_PAIR_PREFIX):
        return password, None
    new, old = map(b64decode, password.removeprefix(_PAIR_PREFIX).split(b" "))
    return new, old


def has_invisible_characters(password: bytes) -> bool:
    """Whether an editor may have added something, such as a byte-order mark or an empty line.

    Hosts compare passwords byte for byte, so that makes a different password.
    """
    if password.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return True  # in UTF-16, letters such as Cyrillic ones look like random bytes
    if any(byte < 0x20 and byte not in b"\0\t\r\n" for byte in password):
        return False  # random bytes, which no editor has written
    text = password.decode(errors="surrogateescape")
    return text != text.strip() or not text.isprintable()
