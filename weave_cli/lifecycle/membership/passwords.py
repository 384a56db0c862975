"""Chooses the password of the mesh. It never appears in a message."""

from __future__ import annotations

import codecs
import sys
from collections.abc import Sequence
from typing import Final

from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import UsageError
from weave_cli.base.escaping import quote_word
from weave_cli.base.password_file import (
    has_invisible_characters,
    join_passwords,
    read_password,
    read_password_file,
    split_passwords,
)
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy.config.launch_options import LaunchOptions

_STANDARD_INPUT: Final = "-"

#: Asks for the password, and keeps it out of the shell's history.
_WRITE_COMMAND: Final = """(umask 077; read -rsp 'Password: ' word; printf '%s\\n' "$word" >{})"""


def read_passwords_for_remote(paths: Sequence[str]) -> bytes:
    """Read password files for a command that runs on another machine, as its standard input."""
    return _join([password for _, password in _read_files(paths)]) + b"\n"


def choose_password(options: LaunchOptions, settings: Settings, reporter: Reporter) -> bytes | None:
    """Return the content of the router's password file, or None without a password. Raises UsageError.

    Options take precedence over WEAVE_PASSWORD; an empty value counts as none. Invisible bytes stay part of
    the password, because running meshes may use them on all hosts, but cause a warning.
    """
    passwords = _read(options, settings)
    for path, password in passwords:
        if not has_invisible_characters(password):
            continue
        source, file = ("the password", "FILE") if path is None else (f"password file {path}", path)
        reporter.notice(
            f"{source} has invisible characters, or is not saved as UTF-8."
            " Every byte counts: hosts with a clean password are refused.\n"
            f"To write a clean file for all hosts, in bash: {_WRITE_COMMAND.format(quote_word(file))}",
            NoticeCode.PASSWORD_UNCLEAN,
        )
    return _join([password for _, password in passwords]) if passwords else None


def check_not_blank(passwords: bytes, stored: bytes | None) -> None:
    """Refuse a new password that anyone can guess, such as an empty value from a file with CRLF line ends."""
    new = split_passwords(passwords)[0]
    if not new.removeprefix(codecs.BOM_UTF8).strip() and new not in split_passwords(stored or b""):
        raise UsageError(
            "the password is empty, apart from white space",
            hint="Check the file or the variable that it comes from.",
            code=Code.BAD_PASSWORD,
        )


def _read(options: LaunchOptions, settings: Settings) -> list[tuple[str | None, bytes]]:
    """Return the passwords, the new one first, each with the path of its file if it has one."""
    if options.password_file:
        if options.password is not None:
            raise UsageError(
                "--password cannot be used with --password-file",
                hint="Omit one or the other.",
                code=Code.BAD_PASSWORD,
            )
        return _read_files(options.password_file)
    text = settings.password if options.password is None else options.password
    # Restores the bytes of arguments that are not valid UTF-8.
    return [(None, text.encode("utf-8", "surrogateescape"))] if text else []


def _read_files(paths: Sequence[str]) -> list[tuple[str | None, bytes]]:
    if len(paths) > 2:
        raise UsageError(
            f"--password-file is given {len(paths)} times, but a host has at most two passwords",
            hint="To change the password, give the new one first, then the old one.",
            code=Code.BAD_PASSWORD,
        )
    passwords: list[tuple[str | None, bytes]] = []
    for path in paths:
        if path == _STANDARD_INPUT:
            # A command on another machine may have sent two.
            sent = split_passwords(read_password(sys.stdin.buffer, "standard input"))
            passwords += ((None, password) for password in sent if password is not None)
        else:
            passwords.append((path, read_password_file(path)))
    return passwords


def _join(passwords: Sequence[bytes]) -> bytes:
    new, *others = passwords
    return join_passwords(new, others[0] if others else None)
