"""Parses the plugin's command line. daemon/plugin_options.py declares the options."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from weave_cli.base.constants import PLUGIN_SOCKET_DIRECTORY, SWARM_SOCKET
from weave_cli.base.settings import Settings
from weave_cli.daemon.options import parse_arguments
from weave_cli.daemon.plugin_options import PluginOptions


def read_options(arguments: Sequence[str], settings: Settings) -> PluginOptions:
    """Return the options. Exits with status 2 and a message if one is invalid."""
    parser = argparse.ArgumentParser(
        prog="weave plugin", description="Weave's Docker network plugin.", allow_abbrev=False
    )
    values = parse_arguments(parser, "plugin", PluginOptions, arguments)
    values.setdefault("http_address", settings.http_address)
    if values.get("only_networks"):
        values["mesh_network_name"] = ""  # the automatic network is never listed
    if values.get("managed"):
        values.update(
            global_socket="", mesh_socket="", swarm_socket=f"{PLUGIN_SOCKET_DIRECTORY}/{SWARM_SOCKET}"
        )
    return PluginOptions(**values)
