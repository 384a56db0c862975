"""Declares the proxy's options."""

from __future__ import annotations

from dataclasses import dataclass

from weave_cli.daemon.options import DaemonOptions, Section, multicast_switch, only_networks_option
from weave_cli.net.hostname_rule import HostnameRule


def _check_pattern(text: str) -> str:
    HostnameRule(text, "")
    return text


@dataclass(frozen=True, kw_only=True)
class RewritingOptions:
    """How the proxy modifies containers."""

    wants_multicast_route: bool = multicast_switch()
    wants_dns: bool = Section.PROXY.switch("--without-dns", "Do not use weaveDNS in containers", default=True)
    wants_default_ipalloc: bool = Section.PROXY.switch(
        "--no-default-ipalloc", "Attach only containers with WEAVE_CIDR", default=True
    )
    rewrites_hosts: bool = Section.PROXY.switch(
        "--no-rewrite-hosts", "Do not change /etc/hosts in containers", default=True
    )
    hostname_from_label: str | None = Section.PROXY.option(
        "--hostname-from-label", "KEY", "Take hostnames of containers from this label"
    )
    hostname_match: str = Section.PROXY.option(
        "--hostname-match",
        "REGEXP",
        "Pattern to match in the container's name or label, to derive its hostname (default (.*))",
        default="(.*)",
        parse=_check_pattern,
        prefixes_errors=False,
    )
    hostname_replacement: str = Section.PROXY.option(
        "--hostname-replacement",
        "TEXT",
        "Text that replaces each match of --hostname-match; $1 is the first group (default $1)",
        default="$1",
    )
    rewrites_inspect: bool = Section.PROXY.switch(
        "--rewrite-inspect", "Show weave addresses in 'docker inspect'"
    )


@dataclass(frozen=True, kw_only=True)
class ProxyOptions(RewritingOptions, DaemonOptions):
    """The proxy's command line. `weave launch` derives the listeners and certificates from Docker's."""

    only_networks: tuple[str, ...] = only_networks_option()
    listen: tuple[str, ...] = Section.INTERNAL.option(
        "-H", "ADDRESS", "unix:///PATH or tcp://IP:PORT; required", repeatable=True
    )
    tlscert: str | None = Section.INTERNAL.option("--tlscert", "FILE", "TLS certificate for TCP ports")
    tlskey: str | None = Section.INTERNAL.option("--tlskey", "FILE", "TLS key for TCP ports")
    tlscacert: str | None = Section.INTERNAL.option("--tlscacert", "FILE", "CA that verifies clients")
    http_address: str = Section.INTERNAL.option("--http-addr", "IP:PORT", "The router's HTTP API")
