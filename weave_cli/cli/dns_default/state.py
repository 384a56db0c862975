"""Which name servers Docker is configured to give to containers, and whether it already does."""

from __future__ import annotations

import os
from typing import NamedTuple

from weave_cli.base.settings import Settings
from weave_cli.cli.dns_default import daemon_json, files, resolver_options
from weave_cli.cli.framework.arguments import list_option_values
from weave_cli.host.system.identity import read_boot_id
from weave_cli.host.system.unix_sockets import Server, find_server


class DockerDns(NamedTuple):
    """Docker's default name servers."""

    file: str
    text: str | None
    """The text of Docker's configuration file; None if it is missing."""
    flags: list[str]
    """The values of `--dns` on dockerd's command line."""
    record: files.Record | None
    dockerd: Server | None
    """The dockerd process; None if it is not running, or its process is not visible."""

    @property
    def configured(self) -> list[str]:
        """The name servers in Docker's configuration file."""
        return daemon_json.read_servers(self.text or "")

    @property
    def servers(self) -> list[str]:
        return self.flags or self.configured

    @property
    def options(self) -> list[str]:
        """Docker's own resolver options, which replace the host's."""
        return self.list_flags("--dns-opt") or resolver_options.read_options(self.text or "")

    def list_flags(self, option: str) -> list[str]:
        """Return the values of an option on dockerd's command line."""
        return list(list_option_values(self.dockerd.arguments, option)) if self.dockerd else []

    def find_weave_dns(self, current: str | None) -> str | None:
        """Return the first server if it is weaveDNS, at its `current` address or the one that was written."""
        known = (current, self.record and self.record.servers[0])
        return self.servers[0] if self.servers and self.servers[0] in known else None

    @property
    def needs_restart(self) -> bool:
        """Whether dockerd was started before `enable` changed the file. It does not reload this setting."""
        if self.record is None or self.dockerd is None or self.record.boot_id != read_boot_id():
            return False
        return files.read_uptime() - self.dockerd.age_s < self.record.uptime_s


def read_docker_dns(settings: Settings) -> DockerDns:
    """Read the configuration of Docker's default name servers.

    Raises HostError if a file is unreadable or invalid.
    """
    server = find_server(settings.docker_socket)
    is_dockerd = server is not None and os.path.basename(server.arguments[0]).startswith("dockerd")
    return derive_docker_dns(server if is_dockerd else None)


def derive_docker_dns(dockerd: Server | None) -> DockerDns:
    record = files.read_record()
    file = record.file if record else files.DAEMON_JSON
    flags = []
    if dockerd is not None:
        paths = [files.DAEMON_JSON, *list_option_values(dockerd.arguments, "--config-file")]
        file = os.path.join(dockerd.directory, paths[-1])
        values = list_option_values(dockerd.arguments, "--dns")
        flags = [server for value in values for server in value.split(",")]
    return DockerDns(file=file, text=files.read_config(file), flags=flags, record=record, dockerd=dockerd)
