"""Finds and restores the files that a launch writes to the host, which a new installation lacks.

A file for Docker or a network manager that the user has edited stays as it is.
"""

from __future__ import annotations

import os

from weave_cli.attach.bridge import accept_bridges
from weave_cli.base.host_files import on_host
from weave_cli.base.reporter import Reporter
from weave_cli.deploy import plugin_fallback
from weave_cli.deploy.config.host_config import CONFIG_FILE
from weave_cli.deploy.systemd import services
from weave_cli.host.firewall import firewalld
from weave_cli.host.system import network_managers, own_files, run_directory
from weave_cli.host.system.discovery_directory import prepare_discovery_directory


def list_missing_files(has_plugin: bool) -> list[str]:
    """Return the files that a launch would write now. A read-only /etc is no difference."""
    paths = [
        *([] if on_host(CONFIG_FILE).exists() else [CONFIG_FILE]),
        *(plugin_fallback.list_missing_specs() if has_plugin else ()),
        *run_directory.list_missing_files(),
        *network_managers.list_missing_files(),
        *firewalld.list_incomplete_files(),
    ]
    return list(filter(_is_writable, paths))


def list_foreign_files() -> list[str]:
    """Return the user's files that are in the place of ours."""
    paths = (*network_managers.FILES, run_directory.TMPFILES)
    return [*filter(own_files.is_foreign, paths), *services.list_foreign_files()]


def restore_files(has_plugin: bool, http_address: str, reporter: Reporter) -> None:
    """Write them, except the configuration, which each change stores. A failure only causes a warning."""
    prepare_discovery_directory()
    if has_plugin:
        plugin_fallback.install_failfast_spec(reporter)
    run_directory.write_tmpfiles(http_address)
    accept_bridges(reporter)


def _is_writable(path: str) -> bool:
    return os.access(next(parent for parent in on_host(path).parents if parent.exists()), os.W_OK)
