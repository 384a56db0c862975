"""The options of `weave launch` and its parts; contracts/launch_options.py has a field for each."""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import reduce
from typing import Any, Final

import click

from weave_cli.base.errors import UsageError
from weave_cli.base.names import LOG_LEVELS, format_peer_name, parse_peer_name
from weave_cli.cli.framework.arguments import OptionalValue
from weave_cli.cli.framework.options import Function, duration_option, parsed_by
from weave_cli.cli.framework.suggestions import one_of, weave_networks
from weave_cli.net.addresses import (
    format_address,
    normalize_ip,
    parse_address,
    parse_subnet,
    parse_trusted_subnets,
)
from weave_cli.net.ipam_init import parse_ipam_init
from weave_cli.net.ipv6 import parse_subnet6

_parse_peer = parsed_by(lambda text: format_peer_name(parse_peer_name(text)))
_parse_subnet = parsed_by(lambda text: text and str(parse_subnet(text)))
_parse_subnet6 = parsed_by(lambda text: str(parse_subnet6(text)))
_parse_trusted = parsed_by(lambda text: ",".join(map(str, parse_trusted_subnets(text))) or None)
_parse_host = parsed_by(lambda text: normalize_ip(text) if text else None)


@parsed_by
def _parse_domain(text: str) -> str:
    """An empty domain, perhaps of a variable that is not set, would make weaveDNS answer for all names."""
    if not re.fullmatch(r"[\w-]{1,63}(\.[\w-]{1,63})*\.?", text, re.ASCII):
        raise UsageError(f"invalid domain: {text!r}", hint="It looks like weave.local.")
    return text


@parsed_by
def _parse_listener(text: str) -> str | None:
    """IP:PORT; as in Weave Net, no IP means all addresses."""
    if not text:
        return None
    host, colon, port = text.rpartition(":")
    if not (colon and port.isascii() and port.isdigit() and 0 < int(port) < 65536):
        raise UsageError(f"invalid address: {text!r}", hint="It looks like 10.0.0.1:53.")
    return f"{format_address(parse_address(host or '0.0.0.0'))}:{port}"


def _parse_init(_: click.Context, __: click.Parameter, text: str | None) -> str | None:
    return str(parse_ipam_init(text)) if text else None


def stack(*options: Callable[[Any], Any]) -> Callable[[Function], Function]:
    """Combine options into one decorator; help shows them in this order."""

    def decorate(function: Function) -> Function:
        return reduce(lambda decorated, option: option(decorated), reversed(options), function)

    return decorate


router_options = stack(
    click.option("--nickname", metavar="NAME", help="Display name of this host (default: its hostname)"),
    click.option(
        "--name",
        metavar="MAC",
        callback=_parse_peer,
        help="Unique peer name (default: derived from the machine ID)",
    ),
    click.option("--no-discovery", is_flag=True, help="Connect only to the given peers"),
    click.option(
        "--conn-limit",
        type=click.IntRange(min=0),
        metavar="N",
        help="Maximum number of connections; 0: no limit (default 200)",
    ),
    click.option(
        "--min-protocol-version",
        type=click.IntRange(1, 2),
        metavar="N",
        help="Lowest mesh protocol version to accept (default 1; with a password 2)",
    ),
    click.option(
        "--dns-domain",
        metavar="DOMAIN",
        callback=_parse_domain,
        help="Domain of weaveDNS (default weave.local)",
    ),
    click.option(
        "--dns-ttl",
        type=click.IntRange(0, 2**31 - 1),
        metavar="SECONDS",
        help="How long containers may keep answers of weaveDNS (default 1)",
    ),
    click.option(
        "--metrics-addr",
        metavar="IP:PORT",
        callback=_parse_listener,
        help="Also serve metrics for Prometheus, and nothing else, at this address",
    ),
    click.option(
        "--ipalloc-range",
        metavar="CIDR",
        callback=_parse_subnet,
        help="Address range, the same on all hosts; empty: no allocation (default 10.32.0.0/12)",
    ),
    click.option(
        "--ipalloc-default-subnet",
        metavar="CIDR",
        callback=_parse_subnet,
        help="Default subnet for containers (default: the whole range)",
    ),
    click.option(
        "--ipalloc-init",
        metavar="HOW",
        callback=_parse_init,
        help="How hosts first divide the range: consensus[=N], seed=NAME,... or observer (default consensus)",
    ),
    click.option("--ipv6", is_flag=True, help="Give containers IPv6 addresses, too"),
    click.option(
        "--ipv6-subnet",
        metavar="CIDR",
        callback=_parse_subnet6,
        help="IPv6 subnet, the same on all hosts; implies --ipv6 (default: a unique local /64)",
    ),
    click.option(
        "--init-peer-count",
        type=click.IntRange(min=0),
        metavar="N",
        help="Initial number of hosts; same as --ipalloc-init consensus=N",
    ),
    click.option("--resume", is_flag=True, help="Connect to the same peers as before the last stop"),
    click.option(
        "--password-file",
        type=click.Path(allow_dash=True),
        multiple=True,
        metavar="FILE",
        help="Encrypt with the password in FILE (mode 0600); -: stdin. Repeat it to accept an old one, too",
    ),
    click.option(
        "--password",
        metavar="PASSWORD",
        help="Password in clear text; visible in process lists (default $WEAVE_PASSWORD)",
    ),
    click.option(
        "--trusted-subnets",
        metavar="CIDR,...",
        callback=_parse_trusted,
        help="Do not encrypt between hosts in these subnets; set it on both",
    ),
    click.option("--no-dns", is_flag=True, help="Disable weaveDNS"),
    click.option(
        "--dns-listen-address",
        metavar="IP:PORT",
        callback=_parse_listener,
        help="Where weaveDNS listens (default: port 53 on Docker's bridge)",
    ),
    click.option(
        "--dns-allow-recursion",
        metavar="CIDR,...",
        callback=_parse_trusted,
        help="With --dns-listen-address, resolve outside names for these clients (default: only this host)",
    ),
    click.option(
        "--host",
        metavar="IP",
        callback=_parse_host,
        help="Address of this host to use for connections with peers (default: all)",
    ),
    click.option("--port", type=click.IntRange(1, 65534), metavar="N", help="TCP port (default $WEAVE_PORT)"),
    # Options of Weave Net 2 that a variable has here, which other commands need to know as well.
    click.option("--mtu", type=click.IntRange(576, 65535), hidden=True, help="Same as WEAVE_MTU"),
    click.option("--no-fastdp", is_flag=True, hidden=True, help="Same as WEAVE_NO_FASTDP"),
    click.option("--status-addr", callback=_parse_listener, hidden=True, help="Same as WEAVE_STATUS_ADDR"),
)

plugin_options = stack(
    click.option(
        "--mesh-network-name",
        metavar="NAME",
        shell_complete=one_of(weave_networks),
        help="Docker network to create; empty: none (default weave)",
    ),
    click.option("--no-multicast-route", is_flag=True, help="Do not add a multicast route to containers"),
)

_file = click.Path()

_LISTENS: Final = (
    "Proxy address, unix:///PATH or tcp://IP:PORT; repeatable (default unix:///var/run/weave/weave.sock,"
    " or TCP port 12375 if Docker is used over TCP)"
)

_proxy_only_options = stack(
    click.option("--without-dns", is_flag=True, help="Do not use weaveDNS in containers"),
    click.option("--no-default-ipalloc", is_flag=True, help="Attach only containers with WEAVE_CIDR"),
    click.option("--no-rewrite-hosts", is_flag=True, help="Do not change /etc/hosts in containers"),
    click.option("--hostname-from-label", metavar="KEY", help="Take hostnames of containers from this label"),
    click.option(
        "--hostname-match", metavar="REGEXP", help="Part of the name or label to use (default (.*))"
    ),
    click.option("--hostname-replacement", metavar="TEXT", help="Hostname made from that part (default $1)"),
    click.option("--rewrite-inspect", is_flag=True, help="Show weave addresses in 'docker inspect'"),
    click.option("--no-detect-tls", is_flag=True, help="Ignore the TLS options of the Docker daemon"),
    click.option("--tls", is_flag=True, help="Use TLS on TCP ports"),
    click.option("--tlsverify", is_flag=True, help="Use TLS and verify client certificates"),
    click.option("--tlscacert", type=_file, metavar="FILE", help="CA certificate to verify clients"),
    click.option("--tlscert", type=_file, metavar="FILE", help="TLS certificate of the proxy"),
    click.option("--tlskey", type=_file, metavar="FILE", help="TLS key of the proxy"),
)

proxy_options = stack(
    click.option("-H", "--host", "listen", multiple=True, metavar="ADDRESS", help=_LISTENS),
    click.option("--no-multicast-route", is_flag=True, help="Do not add a multicast route to containers"),
    _proxy_only_options,
)

#: The proxy's options of `weave launch`. Its --host belongs to the router, as in Weave Net 2.
proxy_among_others_options = stack(
    click.option("-H", "listen", multiple=True, metavar="ADDRESS", help=_LISTENS),
    _proxy_only_options,
    *(
        click.option(
            f"--{part}",
            cls=OptionalValue,
            bare="true",
            takes=lambda _: False,  # a value only after `=`
            type=bool,
            default=True,
            metavar="=false",
            help=f"Do not start the {part}; same as WEAVE_NO_{part.upper()}=1",
        )
        for part in ("proxy", "plugin")
    ),
)

daemon_options = stack(
    click.option(
        "--log-level", type=click.Choice(LOG_LEVELS), help="Log level of the daemons (default info)"
    ),
    click.option("--no-restart", is_flag=True, help="Disable automatic restart"),
)

wait_option = duration_option(
    "--wait",
    bare="1m",
    help="Wait at most TIME for peers to connect and addresses to be available (default 1m)",
)

peers_argument = click.argument("peers", nargs=-1, metavar="[PEER]...")
