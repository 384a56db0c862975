"""The file that holds the password of the network: read it, and refuse one that others can read too.

The password goes nowhere else: not into a command line, an environment, a log or a report.

While hosts change from one password to another, the file that a launch writes for the router has both.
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

#: Bytes; longer ones are some other file.
_MAX_SIZE: Final = 64 * 1024
#: Begins a file with two passwords. No password that somebody chose begins so.
_TWO: Final = b"\0weave passwords, new and old: "


def read_password_file(path: str) -> bytes:
    """The password's bytes, without the newline that editors put behind it.

    Raises UsageError naming the file when it cannot be read, is empty, or is open to group or others.
    """
    try:
        with open(path, "rb") as file:
            mode = os.fstat(file.fileno()).st_mode
            if stat.S_IMODE(mode) & 0o077:
                raise UsageError(
                    f"password file {path} is open to others (mode {stat.S_IMODE(mode):04o})",
                    hint=f"Make it its owner's alone: chmod 600 {quote_argument(str(path))}",
                    code=Code.BAD_PASSWORD,
                )
            return read_password(file, f"password file {path}")
    except OSError as error:
        raise UsageError(
            f"cannot read password file {path}: {error.strerror or error}",
            hint="Name a file that holds the password of the network and nothing else.",
            code=Code.BAD_PASSWORD,
        ) from error


def read_password(file: BinaryIO, what: str) -> bytes:
    """The password in an open file that messages call `what`; raises UsageError when there is none."""
    data = file.read(_MAX_SIZE + 1)
    if len(data) > _MAX_SIZE:
        raise UsageError(f"{what} is longer than {_MAX_SIZE} bytes", code=Code.BAD_PASSWORD)
    password = data.removesuffix(b"\n").removesuffix(b"\r")
    if not password:
        raise UsageError(
            f"{what} is empty",
            hint="Without a password, launch without --password-file.",
            code=Code.BAD_PASSWORD,
        )
    return password


def join_passwords(new: bytes, old: bytes | None) -> bytes:
    """What `read_password` returns for a file with both; raises UsageError if they are too long for one."""
    if old is None or old == new:
        return new
    joined = _TWO + b" ".join(map(b64encode, (new, old)))
    if len(joined) >= _MAX_SIZE:
        raise UsageError("the two passwords are too long", code=Code.BAD_PASSWORD)
    return joined


def split_passwords(password: bytes) -> tuple[bytes, bytes | None]:
    """The new password and the old one, which is None if there is only one."""
    if not password.startswith(_TWO):
        return password, None
    new, old = map(b64decode, password.removeprefix(_TWO).split(b" "))
    return new, old


def describe_unseen(password: bytes) -> str | None:
    """What a password has that editors add or do not show, as the end of a sentence; None for a clean one.

    Hosts compare bytes, so a file with it and one without are two passwords. Random bytes are clean.
    """
    if _is_utf16(password):
        return "is saved as UTF-16"
    if any(byte < 0x20 and byte not in b"\t\r\n" for byte in password):
        return None
    found = ["begins with a byte-order mark"] if password.startswith(codecs.BOM_UTF8) else []
    text = password.removeprefix(codecs.BOM_UTF8).decode("utf-8", "surrogateescape")
    clean = text.strip()
    end = text[len(text.rstrip()) :]
    if any("\udc80" <= letter <= "\udcff" for letter in text):
        found.append("is not saved as UTF-8")
    if text != text.lstrip():
        found.append("begins with blanks")
    if len(clean.splitlines()) > 1:
        found.append("has several lines")
    if len(end.splitlines()) > 1 or end.endswith(("\n", "\r")):
        found.append("ends with empty lines")
    elif end:
        found.append("ends with blanks")
    return " and ".join(found) or None


def _is_utf16(password: bytes) -> bool:
    """Whether it has the mark of UTF-16, or a zero in each second byte, as letters of ASCII have there."""
    if password.startswith((codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)):
        return True
    return len(password) > 1 and not (any(password[::2]) and any(password[1::2]))
