"""Find the Docker engine to use, by the same rules as the Docker CLI. Does not connect to it.

In order of precedence: DOCKER_CLIENT_ARGS, DOCKER_HOST, DOCKER_CONTEXT, and the context selected with
`docker context use`.
"""

from __future__ import annotations

import errno
import json
import os
import re
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError
from weave_cli.base.go_booleans import TRUE_VALUES
from weave_cli.base.host_port import join_host_port, split_host_port, split_url
from weave_cli.base.json_values import Json, JsonError, describe_error

#: This context has no files. It means DOCKER_HOST, or the local socket.
_DEFAULT_CONTEXT: Final = "default"

#: Global options of the Docker CLI, mapped to our keys. Those with an empty key are accepted and ignored.
_VALUE_OPTIONS: Final = {
    "-H": "host", "--host": "host", "-c": "context", "--context": "context", "--config": "config",
    "--tlscacert": "ca", "--tlscert": "certificate", "--tlskey": "key",
    "-l": "", "--log-level": "",
}  # fmt: skip
_FLAGS: Final = {"--tls": "tls", "--tlsverify": "verify", "-D": "", "--debug": ""}

#: The Docker CLI uses this port for a host without one, even with TLS.
_DEFAULT_PORT: Final = 2375
#: The Docker CLI's default host when TLS is on.
_TLS_HOST: Final = "tcp://localhost:2376"

#: Far more than any real config.json or context has.
_MAX_FILE_MB: Final = 16

_HEADERS_VARIABLE: Final = "DOCKER_CUSTOM_HEADERS"
#: The keys of config.json that weave reads, with their types. The Docker CLI ignores their case.
_KEYS: Final[Mapping[str, tuple[Callable[[Json], object], str]]] = {
    "currentContext": (Json.text, "a string"),
    "HttpHeaders": (Json.fields, "an object"),
}

Headers = tuple[tuple[str, str], ...]


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsFiles:
    """Paths of the PEM files for TLS to the engine; None if absent."""

    ca: str | None = None
    certificate: str | None = None
    key: str | None = None
    verifies: bool = True
    """Whether the engine's certificate is verified."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """A Docker engine. `host` is a URL such as `tcp://10.0.0.1:2376`, or None for the default socket."""

    host: str | None = None
    tls: TlsFiles | None = None
    headers: Headers = field(default=(), repr=False)
    """HTTP headers to send with each request. They may contain credentials."""

    @property
    def is_socket(self) -> bool:
        return self.host is None or self.host.startswith("unix://")

    @property
    def is_ssh(self) -> bool:
        return self.host is not None and self.host.startswith("ssh://")


def may_lead_to(url: str, listener: str) -> bool:
    """Whether a URL has the listener's socket under any path, or its TCP port on any host."""
    if url.startswith("unix://") and listener.startswith("unix://"):
        return os.path.realpath(url.removeprefix("unix://")) == os.path.realpath(
            listener.removeprefix("unix://")
        )
    return (
        url.startswith("tcp://")
        and listener.startswith("tcp://")
        and split_url(url)[1] == split_url(listener)[1]
    )


def split_client_arguments(text: str) -> list[str]:
    """Split DOCKER_CLIENT_ARGS as a shell does. Raises UsageError for an unbalanced quote."""
    if not text:
        return []
    import shlex  # imported late because the variable is rarely set

    try:
        return shlex.split(text)
    except ValueError as error:
        hint = "Expected Docker CLI options, quoted as in a shell."
        raise _invalid(f"{text!r}: {error}", hint) from error


def _invalid(reason: str, hint: str | None = None) -> UsageError:
    return UsageError(f"invalid value in DOCKER_CLIENT_ARGS: {reason}", hint=hint, code=Code.BAD_SETTING)


def find_endpoint(environment: Mapping[str, str]) -> Endpoint:
    """Resolve the engine from the environment and Docker's configuration.

    Raises UsageError for invalid options or files, and for an unknown or damaged context.
    """
    options = _parse_options(environment)
    if "host" in options and "context" in options:
        raise UsageError(
            "DOCKER_CLIENT_ARGS specifies both a host and a context",
            hint="Use -H or --context, not both.",
            code=Code.BAD_SETTING,
        )
    config_directory = _find_config_directory(options, environment)
    config, _ = read_client_config(config_directory)
    headers = find_headers(config, environment)
    host = options.get("host")
    if host is None and "context" not in options:
        host = environment.get("DOCKER_HOST") or None
    if host is None:
        context = options.get("context") or environment.get("DOCKER_CONTEXT") or config.get("currentContext")
        if context and context != _DEFAULT_CONTEXT:
            return replace(_read_context(context, config_directory), headers=headers)
    tls = _find_tls(options, environment, config_directory)
    host = _normalize_host(host or environment.get("DOCKER_HOST") or (_TLS_HOST if tls else None))
    return Endpoint(host=host, tls=None if host is None else tls, headers=headers)


def find_config_warning(environment: Mapping[str, str]) -> str | None:
    """Return why Docker's config.json is wholly or partly ignored; None if it is valid or absent."""
    try:
        options = _parse_options(environment)
    except UsageError:
        return None  # commands that use Docker report that as an error
    return read_client_config(_find_config_directory(options, environment))[1]


def _parse_options(environment: Mapping[str, str]) -> dict[str, str]:
    """Parse the Docker CLI's global options in DOCKER_CLIENT_ARGS into a mapping by our keys."""
    options: dict[str, str] = {}
    rest = iter(split_client_arguments(environment.get("DOCKER_CLIENT_ARGS", "")))
    for argument in rest:
        option, equals, value = argument.partition("=")
        if option in _FLAGS:
            options[_FLAGS[option]] = "yes" if not equals or value in TRUE_VALUES else ""
        elif option in _VALUE_OPTIONS:
            if (given := value if equals else next(rest, None)) is None:
                raise _invalid(f"{option} needs a value")
            options[_VALUE_OPTIONS[option]] = given
        elif option[:2] in _VALUE_OPTIONS and not option.startswith("--"):  # -Htcp://...
            options[_VALUE_OPTIONS[option[:2]]] = argument[2:].removeprefix("=")
        else:
            hint = "Expected global Docker CLI options, such as -H and --tlsverify."
            raise _invalid(repr(argument), hint)
    return options


def _normalize_host(host: str | None) -> str | None:
    """Add the default scheme, host and port, as the Docker CLI does."""
    if host is None or host.startswith("/"):
        return host
    url = _remove_credentials(host if "://" in host else f"tcp://{host}")
    scheme, _, rest = url.partition("://")
    authority, slash, path = rest.partition("/")
    name, port = split_host_port(authority)
    is_malformed = authority.startswith("[") != ("]" in authority) or (":" in name and "]" not in authority)
    if scheme != "tcp" or port or is_malformed:
        return url
    return f"tcp://{join_host_port(name or 'localhost', _DEFAULT_PORT)}{slash}{path}"


def _remove_credentials(url: str) -> str:
    """Remove credentials: no transport uses them, and URL parsers quote them in error messages.

    An ssh URL keeps its user, and a placeholder for the password so that it is rejected.
    """
    scheme, _, rest = url.partition("://")
    if scheme == "unix" or not (match := re.match(r"([^:/\[]*):(?!\d+/).*@|[^/]*@", rest, re.DOTALL)):
        return url
    if scheme != "ssh":
        return f"{scheme}://{rest[match.end() :]}"
    return url if match[1] is None else f"ssh://{match[1]}:xxxxx@{rest[match.end() :]}"


def _find_config_directory(options: Mapping[str, str], environment: Mapping[str, str]) -> Path | None:
    """Return Docker's configuration directory; None if it is not specified and HOME is unset."""
    if directory := options.get("config") or environment.get("DOCKER_CONFIG"):
        return Path(directory)
    home = environment.get("HOME")
    return Path(home, ".docker") if home else None


def _read_context(name: str, config_directory: Path | None) -> Endpoint:
    """Read a context written by `docker context create`."""
    import hashlib

    directory = hashlib.sha256(name.encode()).hexdigest()
    not_found = UsageError(
        f"Docker context {name!r} not found", hint="'docker context ls' lists them.", code=Code.BAD_SETTING
    )
    if config_directory is None:
        raise not_found
    path = config_directory / "contexts/meta" / directory / "meta.json"
    try:
        endpoint = Json.parse(_read_file(path))["Endpoints"]["docker"]
        host = None if endpoint.get("Host").is_null else _normalize_host(endpoint["Host"].text() or None)
        verifies = not endpoint.get("SkipTLSVerify").raw
    except (FileNotFoundError, NotADirectoryError):
        raise not_found from None
    except (OSError, ValueError) as error:
        raise UsageError(
            f"cannot read Docker context {name!r}: {getattr(error, 'strerror', error)}",
            hint=f"Correct {path}, or set DOCKER_CONTEXT=default to use the local engine.",
            code=Code.BAD_SETTING,
        ) from error
    tls = _find_tls_files(config_directory / "contexts/tls" / directory / "docker", verifies=verifies)
    has_tls = bool(tls.ca or tls.certificate or not verifies)
    return Endpoint(host=host, tls=tls if has_tls and host is not None else None)


def _find_tls(
    options: Mapping[str, str], environment: Mapping[str, str], config_directory: Path | None
) -> TlsFiles | None:
    """Read the TLS options and DOCKER_TLS_VERIFY, DOCKER_TLS and DOCKER_CERT_PATH.

    Any non-empty value means true. An option overrides its variable. --tlsverify enables TLS even if false.
    """
    verifies = bool(options.get("verify", environment.get("DOCKER_TLS_VERIFY", "")))
    if not (verifies or "verify" in options or options.get("tls", environment.get("DOCKER_TLS", ""))):
        return None
    directory = environment.get("DOCKER_CERT_PATH")
    defaults = _find_tls_files(Path(directory) if directory else config_directory, verifies=verifies)
    return replace(
        defaults,
        ca=options.get("ca") or defaults.ca,
        certificate=options.get("certificate") or defaults.certificate,
        key=options.get("key") or defaults.key,
    )


def _find_tls_files(directory: Path | None, *, verifies: bool) -> TlsFiles:
    """Find the PEM files that exist under their default names."""
    ca, certificate, key = (
        str(directory / name) if directory is not None and (directory / name).is_file() else None
        for name in ("ca.pem", "cert.pem", "key.pem")
    )
    return TlsFiles(ca=ca, certificate=certificate, key=key, verifies=verifies)


def read_client_config(directory: Path | None) -> tuple[dict[str, Any], str | None]:
    """Return the valid settings in Docker's config.json, and a warning about any invalid ones.

    Like the Docker CLI, warn about a broken file and continue.
    """
    if directory is None:
        return {}, None
    path = directory / "config.json"
    try:
        document = Json(_decode(_read_file(path)))
    except (FileNotFoundError, NotADirectoryError):
        return {}, None
    except OSError as error:
        # After `su`, HOME may be another user's directory, which need not have such a file.
        return {}, _warn(str(path), str(error.strerror)) if os.path.lexists(directory) else None
    except (ValueError, RecursionError) as error:
        return {}, _warn(str(path), f"invalid JSON: {describe_error(error)}")
    try:
        values = {key.lower(): value for key, value in document.table().items()}
    except JsonError:
        return {}, None if document.is_null else _warn(str(path), "it is not a JSON object")
    config: dict[str, Any] = {}
    warning = None
    for key, (read, description) in _KEYS.items():
        value = values.get(key.lower())
        if value is None or value.is_null:
            continue
        try:
            config[key] = read(value)
        except JsonError:
            warning = _warn(f"{key} in {path}", f"it is not {description}")
    return config, warning


def _read_file(path: Path) -> bytes:
    """Read a file of the Docker CLI. Raises OSError, also if it is too large."""
    with path.open("rb") as file:
        data = file.read((_MAX_FILE_MB << 20) + 1)
    if len(data) > _MAX_FILE_MB << 20:
        raise OSError(errno.EFBIG, f"the file is larger than {_MAX_FILE_MB} MB")
    return data


def _decode(data: bytes) -> object:
    """Decode a JSON file as the Docker CLI does; None if it is empty. Raises ValueError."""
    text = data.decode(errors="replace")
    if not text[:1].isascii():
        raise ValueError("Docker reads only UTF-8 without a byte-order mark")
    start = len(text) - len(text.lstrip(" \t\r\n"))
    # The Docker CLI ignores anything after the first value.
    return json.JSONDecoder().raw_decode(text, start)[0] if text[start:] else None


def _warn(subject: str, reason: str) -> str:
    return f"WARNING: ignoring {subject}: {reason}. Fix the file, or weave may use the wrong Docker engine."


def find_headers(config: Mapping[str, Any], environment: Mapping[str, str]) -> Headers:
    """Return the HTTP headers to send with each request, for authorization plugins and reverse proxies.

    DOCKER_CUSTOM_HEADERS overrides those in the file. Raises UsageError if it is invalid.
    """
    if variable := environment.get(_HEADERS_VARIABLE):
        return _parse_headers(variable)
    headers = Json(config.get("HttpHeaders", {})).text_fields()
    return tuple((name, value) for name, value in headers.items() if name)


def _parse_headers(text: str) -> Headers:
    """Parse `name=value,"name=value, with a comma"`."""
    import csv  # imported late because the variable is rarely set

    pairs = [field.partition("=") for field in next(csv.reader([text]))]
    if not all(name.strip() and equals for name, equals, _ in pairs):
        raise UsageError(
            f"invalid value in {_HEADERS_VARIABLE}",
            hint="Expected comma-separated NAME=VALUE pairs.",
            code=Code.BAD_SETTING,
        )
    return tuple({name.strip(): value for name, _, value in pairs}.items())
