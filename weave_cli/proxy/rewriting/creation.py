"""Changes requests to create a container. No I/O.

The container starts with the entrypoint wrapper, and gets weaveDNS and a host name. What Docker would refuse
stays unchanged, so that Docker answers with its own error.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from weave_cli.base.names import WAIT_PROGRAM
from weave_cli.engine.facts import is_wrapped, is_wrapper
from weave_cli.proxy.rewriting.documents import (
    Document,
    get_field,
    get_object,
    get_text,
    get_texts,
    set_field,
)
from weave_cli.proxy.rewriting.entrypoint import add_mount, choose_directory
from weave_cli.proxy.rewriting.hostname import HostnameRule, fits
from weave_cli.proxy.rewriting.proxied import ProxiedContainer, is_of_driver, uses_other_namespace


class ImageFacts(NamedTuple):
    """Defaults of an image for its containers."""

    entrypoint: tuple[str, ...] = ()
    command: tuple[str, ...] = ()
    environment: tuple[str, ...] = ()
    volumes: tuple[str, ...] = ()
    directory: str = ""
    """Where programs start."""
    architecture: str = ""


class Resolver(NamedTuple):
    """weaveDNS, for a container."""

    address: str
    domain: str
    """With final dot."""


class Naming(NamedTuple):
    """Makes the host name of a container that has none."""

    rule: HostnameRule
    label: str | None = None


@dataclass(slots=True, kw_only=True)
class Creation:
    """A request to create a container. Methods change the document."""

    document: Document
    name: str
    """Of the container; if empty, Docker chooses one."""
    image: ImageFacts
    warnings: list[str] = field(default_factory=list)
    """For Docker's answer."""

    @property
    def network_mode(self) -> str:
        return get_text(get_object(self.document, "HostConfig"), "NetworkMode")

    @property
    def networks(self) -> tuple[str, ...]:
        """Names or ids of its networks that have a driver, but for Docker's default one."""
        endpoints = get_object(get_object(self.document, "NetworkingConfig"), "EndpointsConfig")
        return tuple(dict.fromkeys(name for name in (self.network_mode, *endpoints) if is_of_driver(name)))

    @property
    def environment(self) -> Sequence[str]:
        """Variables of the request, which take precedence, then of the image."""
        return (*(get_texts(self.document, "Env") or ()), *self.image.environment)

    def add_wrapper(self) -> bool:
        """Start with the entrypoint wrapper; returns False if there is no program to wrap."""
        entrypoint, command = self._find_program()
        if not (entrypoint or command):
            return False
        host_config = self._open_host_config()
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

        Returns False if it was not, and nothing is changed.
        """
        if get_texts(self.document, "Entrypoint") is not None or not is_wrapped(self.image.entrypoint):
            return False
        entrypoint, command = self._find_program()
        set_field(self.document, "Entrypoint", entrypoint)
        set_field(self.document, "Cmd", command)
        return True

    def _find_program(self) -> tuple[list[str], list[str]]:
        """Entrypoint and command as Docker chooses them, without the entrypoint wrapper."""
        given = get_texts(self.document, "Entrypoint")
        command = get_texts(self.document, "Cmd") or []
        entrypoint = [] if given == [""] else list(given or ())  # [""] removes the image's entrypoint
        if not given:
            command = command or list(self.image.command)
            if given is None:
                entrypoint = list(self.image.entrypoint)
        while entrypoint and is_wrapper(entrypoint[0]):
            del entrypoint[0]
        return entrypoint, command

    def use_resolver(self, resolver: Resolver, naming: Naming) -> None:
        """Set host name, name server and search domain, unless the user did."""
        name = self._derive_name(naming)
        self._set_hostname(name, resolver.domain.rstrip("."))
        hostname = get_text(self.document, "Hostname")
        # As with `-h db`: the host name has no domain to search.
        is_bare = bool(hostname) and "." not in hostname and not get_text(self.document, "Domainname")
        set_resolver(self._open_host_config(), resolver, is_named=bool(name) and not is_bare)

    def _derive_name(self, naming: Naming) -> str:
        label = ""
        if naming.label:
            label = get_text_exactly(get_object(self.document, "Labels"), naming.label)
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

    def _open_host_config(self) -> Document:
        """The document's HostConfig, created if necessary."""
        found = get_field(self.document, "HostConfig")
        if not isinstance(found, dict):
            found = {}
            set_field(self.document, "HostConfig", found)
        return found


def set_resolver(host_config: Document, resolver: Resolver, *, is_named: bool) -> None:
    """Add weaveDNS after other name servers; is_named: the host name has weaveDNS's domain."""
    servers = get_texts(host_config, "Dns") or []
    set_field(host_config, "Dns", [*servers, resolver.address])
    if not get_texts(host_config, "DnsSearch"):
        # "." means no search list; the resolver then searches the domain of the host name.
        set_field(host_config, "DnsSearch", ["." if is_named else resolver.domain])


def restore_host_config(
    document: Document, container: ProxiedContainer, resolver: Resolver | None
) -> str | None:
    """Restore our changes in the configuration that an old client sends with the start of a container.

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
        set_resolver(host_config, resolver, is_named=bool(container.hostname))
    return mode


def read_image(facts: Document) -> ImageFacts:
    config = get_object(facts, "Config")
    return ImageFacts(
        entrypoint=tuple(get_texts(config, "Entrypoint") or ()),
        command=tuple(get_texts(config, "Cmd") or ()),
        environment=tuple(get_texts(config, "Env") or ()),
        volumes=tuple(get_object(config, "Volumes")),
        directory=get_text(config, "WorkingDir"),
        architecture=get_text(facts, "Architecture"),
    )


def get_text_exactly(document: Document, name: str) -> str:
    """A value whose key the user chose, so that case matters."""
    found: Any = document.get(name)
    return found if isinstance(found, str) else ""


def add_warnings(document: Document, warnings: Sequence[str]) -> None:
    """Add warnings to Docker's answer, which clients show."""
    present = get_field(document, "Warnings") or []
    set_field(document, "Warnings", [*present, *warnings])
