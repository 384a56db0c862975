"""Which name servers Docker is configured to give to containers, and whether it already does."""

from __future__ import annotations

from typing import NamedTuple

from weave_cli.base.settings import Settings
from weave_cli.cli.dns_default import daemon_json, files, resolver_options
from weave_cli.cli.dns_default.server_list import ServerList
from weave_cli.host.system.dockerd import CommandLine, parse_command_line
from weave_cli.host.system.identity import read_boot_id
from weave_cli.host.system.unix_sockets import Server, find_server


class DockerDns(NamedTuple):
    """Docker's default name servers."""

    file: str
    text: str | None
    """The text of Docker's configuration file; None if it is missing."""
    flags: list[str]
    """The values of `--dns` on dockerd's command line."""
    option_flags: list[str]
    """Those of `--dns-opt`."""
    record: files.SavedChanges | None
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
        return self.option_flags or resolver_options.read_options(self.text or "")

    def interpret(self, address: str | None) -> ServerList:
        """address: the current one of weaveDNS."""
        return ServerList(self.text or "", self.record, address)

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
    return derive_docker_dns(find_server(settings.docker_socket))


def derive_docker_dns(server: Server | None) -> DockerDns:
    record = files.read_record()
    found = parse_command_line(server.arguments, server.directory) if server else None
    line = found or (CommandLine(config_file=record.file) if record else CommandLine())
    return DockerDns(
        file=line.config_file,
        text=files.read_config(line.config_file),
        flags=line.flags.get("dns", []),
        option_flags=line.flags.get("dns-opts", []),
        record=record,
        dockerd=server if found else None,
    )
