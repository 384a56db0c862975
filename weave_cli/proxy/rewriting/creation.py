"""Rewrites container creation requests. No I/O.

The container starts with the entrypoint wrapper, and gets weaveDNS and a hostname. An invalid request
stays unchanged, so that Docker responds with its own error.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Final, NamedTuple

from weave_cli.base.constants import WAIT_PROGRAM
from weave_cli.engine.container_values import is_wrapped, is_wrapper, uses_other_namespace
from weave_cli.net.hostname_rule import HostnameRule, fits
from weave_cli.net.search_domains import make_search_list
from weave_cli.proxy.rewriting.documents import (
    Document,
    get_field,
    get_object,
    get_text,
    get_texts,
    set_field,
)
from weave_cli.proxy.rewriting.entrypoint import add_mount, choose_directory
from weave_cli.proxy.rewriting.proxied import ProxiedContainer, is_named_network

#: Alternative architecture names that Docker accepts.
_ALIASES: Final = {
    "x86_64": "amd64",
    "x86-64": "amd64",
    "aarch64": "arm64",
    "i386": "386",
    "armhf": "arm",
    "armel": "arm",
}


class Platform(NamedTuple):
    """The platform of an image, as in `docker run --platform linux/arm64/v8`."""

    architecture: str
    variant: str = ""

    def to_json(self) -> str:
        """The `platform` parameter of image inspect, available since API version 1.49."""
        fields = {"os": "linux", "architecture": self.architecture}
        return json.dumps({**fields, "variant": self.variant} if self.variant else fields)


def parse_platform(text: str | None) -> Platform | None:
    """Parse `OS[/ARCH[/VARIANT]]` or `ARCH`; None if it names no architecture."""
    parts = (text or "").lower().split("/")
    if len(parts) == 1 and parts[0] != "linux":
        parts.insert(0, "linux")
    if len(parts) < 2 or not parts[1]:
        return None
    return Platform(architecture=_ALIASES.get(parts[1], parts[1]), variant=parts[2] if len(parts) > 2 else "")


class ImageFacts(NamedTuple):
    """Defaults of an image for its containers."""

    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    environment: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    directory: str = ""
    """The working directory."""
    architecture: str = ""


class Resolver(NamedTuple):
    """The weaveDNS settings for a container."""

    address: str
    domain: str
    """The domain of weaveDNS, with a trailing dot."""
    host_domains: tuple[str, ...] = ()
    """The host's search domains."""


class Naming(NamedTuple):
    """How to derive the hostname of a container that has none."""

    rule: HostnameRule
    label: str | None = None


@dataclass(slots=True, kw_only=True)
class Creation:
    """A request to create a container. Methods change the document."""

    document: Document
    name: str
    """The container name; if empty, Docker chooses one."""
    image: ImageFacts
    warnings: list[str] = field(default_factory=list)
    """Warnings to add to Docker's response."""

    @property
    def network_mode(self) -> str:
        return get_text(get_object(self.document, "HostConfig"), "NetworkMode")

    @property
    def networks(self) -> tuple[str, ...]:
        """The names or IDs of its networks, except for Docker's built-in ones."""
        endpoints = get_object(get_object(self.document, "NetworkingConfig"), "EndpointsConfig")
        return tuple(
            dict.fromkeys(name for name in (self.network_mode, *endpoints) if is_named_network(name))
        )

    @property
    def environment(self) -> Sequence[str]:
        """The request's variables, which take precedence, followed by the image's."""
        return (*(get_texts(self.document, "Env") or ()), *self.image.environment)

    def add_wrapper(self) -> bool:
        """Start with the entrypoint wrapper; returns False if there is no program to wrap."""
        entrypoint, command = self._find_program()
        if not (entrypoint or command):
            return False
        host_config = self._ensure_host_config()
        # A mount would hide what the image has there.
        in_use = (
            *self.image.volumes,
            *get_object(self.document, "Volumes"),
            get_text(self.document, "WorkingDir") or self.image.directory,
            *(entrypoint or command)[:1],
        )
        directory = choose_directory(host_config, in_use)
        add_mount(host_config, directory)
        set_field(self.document, "Entrypoint", [f"{directory}/{WAIT_PROGRAM}", *entrypoint])
        set_field(self.document, "Cmd", command)
        return True

    def remove_wrapper(self) -> bool:
        """Start without the entrypoint wrapper, if the image was committed from a container of the proxy.

        Otherwise changes nothing and returns False.
        """
        if get_texts(self.document, "Entrypoint") is not None or not is_wrapped(self.image.entrypoint):
            return False
        entrypoint, command = self._find_program()
        set_field(self.document, "Entrypoint", entrypoint)
        set_field(self.document, "Cmd", command)
        return True

    def _find_program(self) -> tuple[list[str], list[str]]:
        """Entrypoint and command as Docker chooses them, without the entrypoint wrapper."""
        requested = get_texts(self.document, "Entrypoint")
        command = get_texts(self.document, "Cmd") or []
        entrypoint = [] if requested == [""] else list(requested or ())  # [""] removes the image's entrypoint
        if not requested:
            command = command or list(self.image.command)
            if requested is None:
                entrypoint = list(self.image.entrypoint)
        while entrypoint and is_wrapper(entrypoint[0]):
            del entrypoint[0]
        return entrypoint, command

    def use_resolver(self, resolver: Resolver, naming: Naming) -> None:
        """Set hostname, name server and search domain, unless the user did."""
        name = self._derive_name(naming)
        self._set_hostname(name, resolver.domain.rstrip("."))
        hostname = get_text(self.document, "Hostname")
        # As with `-h db`: the hostname has no domain to search.
        is_bare = bool(hostname) and "." not in hostname and not get_text(self.document, "Domainname")
        set_resolver(self._ensure_host_config(), resolver, hostname if name and not is_bare else None)

    def _derive_name(self, naming: Naming) -> str:
        # Unlike field names, label keys are case-sensitive.
        value = get_object(self.document, "Labels").get(naming.label) if naming.label else None
        label = value if isinstance(value, str) else ""
        return naming.rule.apply(label or self.name.removeprefix("/"))

    def _set_hostname(self, name: str, domain: str) -> None:
        shares_names = get_text(get_object(self.document, "HostConfig"), "UTSMode") == "host"
        if not name or shares_names or get_text(self.document, "Hostname"):
            return
        if fits(name, domain):
            set_field(self.document, "Hostname", name)
            set_field(self.document, "Domainname", domain)
        else:
            self.warnings.append(f"Container name {name} too long to be used as hostname")

    def _ensure_host_config(self) -> Document:
        """The document's HostConfig, created if necessary."""
        host_config = get_field(self.document, "HostConfig")
        if not isinstance(host_config, dict):
            host_config = {}
            set_field(self.document, "HostConfig", host_config)
        return host_config


def set_resolver(host_config: Document, resolver: Resolver, hostname: str | None) -> None:
    """Add weaveDNS after other name servers. hostname: None unless the container has one with a domain."""
    servers = get_texts(host_config, "Dns") or []
    set_field(host_config, "Dns", [*servers, resolver.address])
    if not get_texts(host_config, "DnsSearch"):
        set_field(
            host_config, "DnsSearch", make_search_list(resolver.domain, hostname, resolver.host_domains)
        )


def restore_host_config(
    document: Document, container: ProxiedContainer, resolver: Resolver | None
) -> str | None:
    """Reapply the proxy's changes to the host configuration that an old client sends with a start request.

    Before API 1.22, it replaces the one from creation. It may be under `HostConfig` or at the top level.
    Returns its network mode, or None if there is no configuration.
    """
    nested = get_field(document, "HostConfig")
    if isinstance(nested, dict):
        host_config = nested
    elif document and nested is None and not any(key.lower() == "hostconfig" for key in document):
        host_config = document
    else:
        return None
    add_mount(host_config, container.directory)
    mode = get_text(host_config, "NetworkMode")
    if resolver is not None and not uses_other_namespace(mode):
        set_resolver(host_config, resolver, container.hostname or None)
    return mode


def read_image(details: Document) -> ImageFacts:
    config = get_object(details, "Config")
    return ImageFacts(
        entrypoint=tuple(get_texts(config, "Entrypoint") or ()),
        command=tuple(get_texts(config, "Cmd") or ()),
        environment=tuple(get_texts(config, "Env") or ()),
        volumes=tuple(get_object(config, "Volumes")),
        directory=get_text(config, "WorkingDir"),
        architecture=get_text(details, "Architecture"),
    )


def add_warnings(document: Document, warnings: Sequence[str]) -> None:
    """Add warnings to Docker's response, which clients show."""
    present = get_field(document, "Warnings") or []
    set_field(document, "Warnings", [*present, *warnings])
