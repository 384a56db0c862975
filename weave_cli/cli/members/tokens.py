"""Reads the token of a launch from --join, --join-file or WEAVE_JOIN."""

from __future__ import annotations

import sys
from dataclasses import replace
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.settings import read_settings
from weave_cli.deploy.config.launch_options import LaunchOptions
from weave_cli.net.join_token import PREFIX, parse_token

_MAX_FILE_SIZE: Final = 64 * 1024


def read_token_file(path: str) -> bytes:
    """Read a join token from a file, or from standard input for `-`. Raises UsageError."""
    if PREFIX in path:
        raise UsageError("--join-file takes a file", hint="Give a token with --join.", code=Code.BAD_TOKEN)
    try:
        if path == "-":
            return sys.stdin.buffer.read(_MAX_FILE_SIZE)
        with open(path, "rb") as file:
            return file.read(_MAX_FILE_SIZE)
    except OSError as error:
        raise UsageError(f"cannot read {path}: {error.strerror or error}", code=Code.BAD_TOKEN) from error


def add_token(options: LaunchOptions, text: str | None, path: str | None) -> LaunchOptions:
    """Add the join token, if there is one, to the launch options.

    `text` and `path` are the values of --join and --join-file, which take precedence over the variable.
    """
    given = {
        "--encrypt": options.encrypt,
        "--join": text is not None,
        "--join-file": path is not None,
        "a password": options.has_password,
    }
    names = [name for name, is_given in given.items() if is_given]
    if len(names) > 1:
        raise UsageError(f"{names[0]} cannot be used with {names[1]}", hint="Omit one or the other.")
    if any(PREFIX in peer for peer in options.peers):  # it would end up in the router's command line
        raise UsageError("a token is not a peer", hint="Give it with --join.", code=Code.BAD_TOKEN)
    if path is not None:
        text = read_token_file(path).decode("utf-8", "replace")
    elif not names:
        text = read_settings().join or None
    if text is None:
        return options
    try:
        return replace(options, token=parse_token(text))
    except UsageError as error:
        if names != ["--join"] or error.code is not Code.TOKEN_TRUNCATED:
            raise
    # The shell may have split a wrapped token into several arguments.
    return replace(options, token=parse_token(" ".join((text, *options.peers))), peers=())
