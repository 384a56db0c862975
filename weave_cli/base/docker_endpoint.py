"""Which Docker engine the user means, found as the docker command finds it. Talks to none.

Words in DOCKER_CLIENT_ARGS count before DOCKER_HOST, that before DOCKER_CONTEXT, and that before the context
which `docker context use` has chosen. Reads docker's own configuration files; knows no variable of ours.
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any, Final

from weave_cli.base.docker_client_config import (
    Headers,
    find_current_context,
    find_headers,
    read_client_config,
)
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import UsageError

#: The context that has no files: it means DOCKER_HOST, or the socket of this machine.
_NO_CONTEXT: Final = "default"

#: Options of the docker command that say where the engine is, or how to talk to it; the others are not ours.
_VALUED: Final = {
    "-H": "host", "--host": "host", "-c": "context", "--context": "context", "--config": "config",
    "--tlscacert": "ca", "--tlscert": "certificate", "--tlskey": "key",
    "-l": "", "--log-level": "",
}  # fmt: skip
_SWITCHES: Final = {"--tls": "tls", "--tlsverify": "verify", "-D": "", "--debug": ""}

#: The docker command takes this port with TLS, too, when it is given a host without port.
_PORT: Final = 2375
#: Where it looks for an engine when it is to use TLS, and is not told where.
_TLS_HOST: Final = "tcp://localhost:2376"


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsFiles:
    """How to talk TLS to the engine: paths of PEM files, None where there is none."""

    ca: str | None = None
    certificate: str | None = None
    key: str | None = None
    verifies: bool = True
    """False: whoever answers is believed to be the engine."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Endpoint:
    """An engine: `host` like `tcp://10.0.0.1:2376`, None for the usual socket of this machine."""

    host: str | None = None
    tls: TlsFiles | None = None
    headers: Headers = field(default=(), repr=False)
    """For each request; they may hold credentials."""

    @property
    def is_socket(self) -> bool:
        """Is it reached through a socket of this machine's files?"""
        return self.host is None or self.host.startswith("unix://")

    @property
    def is_ssh(self) -> bool:
        """Is it reached through the ssh program?"""
        return self.host is not None and self.host.startswith("ssh://")


def split_client_arguments(text: str) -> list[str]:
    """The words of DOCKER_CLIENT_ARGS; raises UsageError for a quotation mark without its pair."""
    if not text:
        return []
    import shlex  # imported here, as most have no such words

    try:
        return shlex.split(text)
    except ValueError as error:
        hint = "It takes options of the docker command, quoted as in a shell."
        raise _invalid(f"{text!r}: {error}", hint) from error


def _invalid(what: str, hint: str | None = None) -> UsageError:
    return UsageError(f"invalid value in DOCKER_CLIENT_ARGS: {what}", hint=hint, code=Code.BAD_SETTING)


def find_endpoint(environment: Mapping[str, str]) -> Endpoint:
    """Where DOCKER_CLIENT_ARGS, DOCKER_HOST, DOCKER_CONTEXT or docker's configuration lead.

    Raises UsageError for words and files that do not parse, and for a context that is not there.
    """
    given = _parse(split_client_arguments(environment.get("DOCKER_CLIENT_ARGS", "")))
    if "host" in given and "context" in given:
        raise UsageError(
            "DOCKER_CLIENT_ARGS names both a host and a context",
            hint="Give -H or --context, not both.",
            code=Code.BAD_SETTING,
        )
    configuration = _configuration_directory(given, environment)
    config, _ = read_client_config(configuration)
    headers = find_headers(config, environment)
    host = given.get("host")
    if host is None and "context" not in given:
        host = environment.get("DOCKER_HOST") or None
    if host is None:
        context = given.get("context") or environment.get("DOCKER_CONTEXT") or find_current_context(config)
        if context and context != _NO_CONTEXT:
            return replace(_read_context(context, configuration), headers=headers)
    tls = _find_tls(given, environment, configuration)
    host = _canonical(host or environment.get("DOCKER_HOST") or (_TLS_HOST if tls else None))
    return Endpoint(host=host, tls=None if host is None else tls, headers=headers)


def find_config_warning(environment: Mapping[str, str]) -> str | None:
    """Why docker's config.json is ignored in whole or in part; None if it is valid or absent."""
    try:
        given = _parse(split_client_arguments(environment.get("DOCKER_CLIENT_ARGS", "")))
    except UsageError:
        return None  # commands that use Docker report that as an error
    return read_client_config(_configuration_directory(given, environment))[1]


def _parse(words: Sequence[str]) -> dict[str, str]:
    """What the options say, by our names for them."""
    found: dict[str, str] = {}
    rest = iter(words)
    for word in rest:
        option, equals, value = word.partition("=")
        if option in _SWITCHES:
            found[_SWITCHES[option]] = "yes" if not equals or value.lower() in ("true", "1", "t") else ""
        elif option in _VALUED:
            found[_VALUED[option]] = value if equals else _next(rest, option)
        elif option[:2] in _VALUED and not option.startswith("--"):  # -Htcp://...
            found[_VALUED[option[:2]]] = word[2:].removeprefix("=")
        else:
            hint = "It takes options that stand before a command of docker's, such as -H and --tlsverify."
            raise _invalid(repr(word), hint)
    return found


def _next(rest: Any, option: str) -> str:
    value = next(rest, None)
    if value is None:
        raise _invalid(f"{option} needs a value")
    return str(value)


def _canonical(host: str | None) -> str | None:
    """As the docker command completes it: a host without scheme is one to reach by TCP."""
    if host is None or host.startswith("/"):
        return host
    whole = host if "://" in host else f"tcp://{host}"
    whole = _remove_credentials(whole)
    scheme, _, rest = whole.partition("://")
    place, slash, path = rest.partition("/")
    name, colon, port = place.rpartition(":")
    if scheme != "tcp" or (colon and port and "]" not in port):  # [::1] has colons, and no port
        return whole
    return f"tcp://{(place if port else name) or 'localhost'}:{_PORT}{slash}{path}"


def _remove_credentials(url: str) -> str:
    """No transport uses them, and a URL parser would quote parts of a password in its errors.

    ssh keeps its user, and a placeholder for the password so that it is refused.
    """
    scheme, _, rest = url.partition("://")
    if scheme == "unix" or not (match := re.match(r"([^:/\[]*):(?!\d+/).*@|[^/]*@", rest, re.DOTALL)):
        return url
    if scheme != "ssh":
        return f"{scheme}://{rest[match.end() :]}"
    return url if match[1] is None else f"ssh://{match[1]}:xxxxx@{rest[match.end() :]}"


def _configuration_directory(given: Mapping[str, str], environment: Mapping[str, str]) -> Path | None:
    """Docker's: None when nobody says where home is."""
    named = given.get("config") or environment.get("DOCKER_CONFIG")
    if named:
        return Path(named)
    home = environment.get("HOME")
    return Path(home, ".docker") if home else None


def _read_context(name: str, configuration: Path | None) -> Endpoint:
    """What `docker context create` has written."""
    import hashlib

    directory = hashlib.sha256(name.encode()).hexdigest()
    problem = UsageError(
        f"there is no Docker context {name!r}", hint="'docker context ls' lists them.", code=Code.BAD_SETTING
    )
    if configuration is None:
        raise problem
    try:
        meta = json.loads((configuration / "contexts/meta" / directory / "meta.json").read_bytes())
        found = meta["Endpoints"]["docker"]
        host = _canonical(found.get("Host") or None)
        verifies = not found.get("SkipTLSVerify")
    except (OSError, ValueError, KeyError, TypeError, AttributeError):
        raise problem from None
    tls = _find_files(configuration / "contexts/tls" / directory / "docker", verifies=verifies)
    has_tls = bool(tls.ca or tls.certificate or not verifies)
    return Endpoint(host=host, tls=tls if has_tls and host is not None else None)


def _find_tls(
    given: Mapping[str, str], environment: Mapping[str, str], configuration: Path | None
) -> TlsFiles | None:
    """As options and DOCKER_TLS_VERIFY, DOCKER_TLS, DOCKER_CERT_PATH have it; any value but none is a yes.

    An option counts before its variable; --tlsverify means TLS even when it is false.
    """
    verifies = bool(given.get("verify", environment.get("DOCKER_TLS_VERIFY", "")))
    if not (verifies or "verify" in given or given.get("tls", environment.get("DOCKER_TLS", ""))):
        return None
    named = environment.get("DOCKER_CERT_PATH")
    usual = _find_files(Path(named) if named else configuration, verifies=verifies)
    return replace(
        usual,
        ca=given.get("ca") or usual.ca,
        certificate=given.get("certificate") or usual.certificate,
        key=given.get("key") or usual.key,
    )


def _find_files(directory: Path | None, *, verifies: bool) -> TlsFiles:
    """Those that are there, by their usual names."""
    ca, certificate, key = (
        str(directory / name) if directory is not None and (directory / name).is_file() else None
        for name in ("ca.pem", "cert.pem", "key.pem")
    )
    return TlsFiles(ca=ca, certificate=certificate, key=key, verifies=verifies)
