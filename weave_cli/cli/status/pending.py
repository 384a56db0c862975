"""The quick ones of doctor's probes, which `weave status` also runs: Docker and the stored configuration."""

from __future__ import annotations

from contextlib import suppress
from typing import Final

from weave_cli.base.errors import RouterError, WeaveError
from weave_cli.base.secret_files import DamagedFileError
from weave_cli.base.settings import Settings, host_root
from weave_cli.base.unix_connection import has_listener
from weave_cli.cli.doctor.checks.stored_config import check_managed, explain_config_error, explain_pending
from weave_cli.cli.doctor.checks.withheld_labels import check_withheld_labels
from weave_cli.deploy.config.host_config import read_config
from weave_cli.deploy.managed_plugin import find_ours
from weave_cli.deploy.plugin_sockets import is_swarm_plugin_listening
from weave_cli.deploy.systemd import services
from weave_cli.diagnosis.findings import SEE_DOCTOR, Finding, Verdict
from weave_cli.engine.connection.client import docker_api, open_docker
from weave_cli.lifecycle.pending import read_pending
from weave_cli.local.smaller_mtus import find_smaller_mtus
from weave_cli.router_api.container_calls import list_discovery
from weave_cli.router_api.sync import RouterClient

#: Status must also work while Docker hangs or starts.
_TIMEOUT_S: Final = 1.0


def check_pending(settings: Settings) -> list[Finding] | None:
    """Return the problems; None without access to Docker and the configuration."""
    try:
        if read_config() is None:
            return None
        if settings.endpoint.is_socket and not has_listener(settings.docker_socket):
            return [_describe("docker.answers", "Docker is not running, so no container can start")]
        if host_root() is not None and services.are_installed():  # a helper container cannot reach systemd
            return None
        with docker_api(settings, "reach Docker", timeout_s=_TIMEOUT_S) as api:
            api.ping()
        client = open_docker(settings)
        findings = list(map(explain_pending, read_pending(client, settings)))
        # The router cannot report these: only Docker knows whether their network asks for a smaller MTU.
        if find_smaller_mtus(client):
            message = "some containers keep a smaller MTU and lose large datagrams"
            findings.append(_describe("containers.small-mtu", message))
        # The router does not know the managed plugin, which cannot write to the host's /run.
        if (plugin := find_ours(client)) and plugin.is_enabled and not is_swarm_plugin_listening():
            findings += check_managed(plugin, is_ready=False)
        with suppress(RouterError):  # the report tells whether the router responds
            networks = RouterClient(settings.http_address, timeout_s=_TIMEOUT_S).send(list_discovery())
            findings += check_withheld_labels(client, networks or [])
        return findings
    except DamagedFileError as error:
        return [explain_config_error(error)]
    except (WeaveError, OSError):
        return None


def _describe(code: str, message: str) -> Finding:
    """For a problem whose details and fix take too long to find here."""
    return Finding(code=code, verdict=Verdict.WARNING, message=message, fix=SEE_DOCTOR)
