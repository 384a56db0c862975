"""Parses the proxy's command line. daemon/proxy_options.py declares the options."""

from __future__ import annotations

import argparse
from collections.abc import Sequence
from dataclasses import dataclass

from weave_cli import __version__
from weave_cli.base.settings import Settings
from weave_cli.daemon.options import parse_arguments
from weave_cli.daemon.proxy_options import ProxyOptions


@dataclass(frozen=True, slots=True, kw_only=True)
class TlsOptions:
    """Certificates of the TCP listeners, as paths in the proxy's container."""

    certificate: str
    key: str
    ca: str | None = None
    """If set, clients need a certificate signed by this authority."""


def read_options(arguments: Sequence[str], settings: Settings) -> ProxyOptions:
    """Return the options. Exits with status 2 and a message if one is invalid."""
    parser = argparse.ArgumentParser(
        prog="weave proxy", description="Docker API proxy that attaches containers.", allow_abbrev=False
    )
    parser.add_argument("--version", action="version", version=f"weave proxy {__version__}")
    values = parse_arguments(parser, ProxyOptions, arguments)
    values.setdefault("http_address", settings.http_address)
    options = ProxyOptions(**values)
    if not options.listen:
        parser.error("the following arguments are required: -H")
    if (options.tlscert is None) != (options.tlskey is None) or (options.tlscacert and not options.tlscert):
        parser.error("TLS needs both --tlscert and --tlskey")
    return options


def find_tls_options(options: ProxyOptions) -> TlsOptions | None:
    """Return the certificates, or None if the proxy does not use TLS."""
    if options.tlscert is None or options.tlskey is None:
        return None
    return TlsOptions(certificate=options.tlscert, key=options.tlskey, ca=options.tlscacert)
