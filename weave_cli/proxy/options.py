"""Parses the proxy's command line. daemon/proxy_options.py declares the options."""

from __future__ import annotations

import argparse
from collections.abc import Sequence

from weave_cli.base.settings import Settings
from weave_cli.daemon.options import parse_arguments
from weave_cli.daemon.proxy_options import ProxyOptions


def read_options(arguments: Sequence[str], settings: Settings) -> ProxyOptions:
    """Return the options. Exits with status 2 and a message if one is invalid."""
    parser = argparse.ArgumentParser(
        prog="weave proxy", description="Docker API proxy that attaches containers.", allow_abbrev=False
    )
    values = parse_arguments(parser, "proxy", ProxyOptions, arguments)
    values.setdefault("http_address", settings.http_address)
    options = ProxyOptions(**values)
    if not options.listen:
        parser.error("the following arguments are required: -H")
    if (options.tlscert is None) != (options.tlskey is None) or (options.tlscacert and not options.tlscert):
        parser.error("TLS needs both --tlscert and --tlskey")
    return options
