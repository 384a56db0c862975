"""What the docker command's own configuration says about reaching an engine, read as that command reads it.

A broken file is no obstacle: the docker command warns of it and goes on, and so do we.
"""

from __future__ import annotations

import json
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError

_HEADERS_VARIABLE: Final = "DOCKER_CUSTOM_HEADERS"
#: The keys that weave reads, with their types. The docker command accepts them in any case.
_KEYS: Final[Mapping[str, tuple[type, str]]] = {
    "currentContext": (str, "a string"),
    "HttpHeaders": (dict, "an object"),
}

Headers = tuple[tuple[str, str], ...]


def read_client_config(directory: Path | None) -> tuple[dict[str, Any], str | None]:
    """The valid settings in config.json of docker's configuration directory, and a warning about the rest."""
    if directory is None:
        return {}, None
    path = directory / "config.json"
    try:
        document = _decode(path.read_bytes())
    except (FileNotFoundError, NotADirectoryError):
        return {}, None
    except OSError as error:
        # After `su`, HOME may be another user's directory, which need not have such a file.
        return {}, _warn(str(path), str(error.strerror)) if os.path.lexists(directory) else None
    except (ValueError, RecursionError) as error:
        return {}, _warn(str(path), f"invalid JSON: {error}")
    if not isinstance(document, dict):
        return {}, None if document is None else _warn(str(path), "it is not a JSON object")
    values = {key.lower(): value for key, value in document.items()}
    config: dict[str, Any] = {}
    warning = None
    for key, (expected, description) in _KEYS.items():
        value = values.get(key.lower())
        if value is None:
            continue
        if isinstance(value, expected):
            config[key] = value
        else:
            warning = _warn(f"{key} in {path}", f"it is not {description}")
    return config, warning


def _decode(data: bytes) -> object:
    """None for an empty file. Accepts byte-order marks, UTF-16 and UTF-32, which Windows editors write."""
    text = data.decode(json.detect_encoding(data), errors="replace")
    start = len(text) - len(text.lstrip(" \t\r\n"))
    # The docker command ignores what follows the first value.
    return json.JSONDecoder().raw_decode(text, start)[0] if text[start:] else None


def _warn(what: str, reason: str) -> str:
    return f"WARNING: ignoring {what}: {reason}. Fix the file, or weave may use the wrong Docker engine."


def find_current_context(config: Mapping[str, Any]) -> str | None:
    """The context that `docker context use` has chosen."""
    return config.get("currentContext")


def find_headers(config: Mapping[str, Any], environment: Mapping[str, str]) -> Headers:
    """HTTP headers for each request to the engine, as authorization plugins and proxies before it want them.

    DOCKER_CUSTOM_HEADERS replaces those of the file. Raises UsageError if it does not parse.
    """
    given = environment.get(_HEADERS_VARIABLE)
    if given:
        return _parse_headers(given)
    found = config.get("HttpHeaders", {})
    return tuple((name, value) for name, value in found.items() if name and isinstance(value, str))


def _parse_headers(text: str) -> Headers:
    """`name=value,"name=value, with a comma"`."""
    import csv  # imported here, as hardly anybody has this variable

    pairs = [field.partition("=") for field in next(csv.reader([text]))]
    if not all(name.strip() and equals for name, equals, _ in pairs):
        raise UsageError(
            f"invalid value in {_HEADERS_VARIABLE}",
            hint="It takes NAME=VALUE pairs, separated by commas.",
            code=Code.BAD_SETTING,
        )
    return tuple({name.strip(): value for name, _, value in pairs}.items())
