"""The proxy's command line, start and shutdown. Options: `python -m weave_cli.proxy --help`."""

from __future__ import annotations

import argparse
import asyncio
import logging
import os
import resource
from collections.abc import Sequence
from contextlib import AsyncExitStack, closing, suppress
from functools import partial

from weave_cli import __version__
from weave_cli.base.host_files import on_host
from weave_cli.base.logs import LEVELS
from weave_cli.base.settings import Settings
from weave_cli.daemon.program import run_daemon, supervise
from weave_cli.daemon.tasks import cancel, in_thread
from weave_cli.host.system.run_directory import keep_router_linked
from weave_cli.net.proxy_listeners import parse_place
from weave_cli.proxy.http.exchange import Rewriter
from weave_cli.proxy.http.listening import announce, open_beacon, open_listener
from weave_cli.proxy.http.server import ProxyServer, make_context
from weave_cli.proxy.mtu_keeper import keep_mtus
from weave_cli.proxy.options import Options, RewritingOptions, TlsOptions
from weave_cli.proxy.rewriting.hostname import HostnameRule
from weave_cli.proxy.wrapper import install_wrapper
from weave_cli.router_api.presence import tell_router

log = logging.getLogger(__name__)


def read_options(arguments: Sequence[str], settings: Settings) -> Options:
    """Exits with status 2 and a message for invalid options."""
    parser = argparse.ArgumentParser(
        prog="weave proxy", description="Docker's API, with containers on the network.", allow_abbrev=False
    )
    parser.add_argument("--log-level", choices=tuple(LEVELS), default="info")
    parser.add_argument(
        "-H", dest="listen", action="append", required=True, metavar="ADDRESS", help="may be repeated"
    )
    parser.add_argument("--without-dns", action="store_true", help="give containers no name server")
    parser.add_argument(
        "--no-default-ipalloc", action="store_true", help="leave containers without WEAVE_CIDR alone"
    )
    parser.add_argument("--no-rewrite-hosts", action="store_true", help="leave /etc/hosts alone")
    parser.add_argument(
        "--no-multicast-route", action="store_true", help="give no container a route for multicast"
    )
    parser.add_argument("--hostname-from-label", metavar="KEY", help="host names of containers")
    parser.add_argument("--hostname-match", default="(.*)", metavar="REGEXP", help="host names of containers")
    parser.add_argument("--hostname-replacement", default="$1", metavar="TEXT", help="what becomes of them")
    parser.add_argument("--rewrite-inspect", action="store_true", help="show our addresses in docker inspect")
    parser.add_argument("--tlscert", metavar="FILE", help="certificate of the TCP listeners")
    parser.add_argument("--tlskey", metavar="FILE", help="its key")
    parser.add_argument("--tlscacert", metavar="FILE", help="who signs the certificates of clients")
    parser.add_argument("--http-addr", default=settings.http_address, metavar="IP:PORT", help="the router's")
    parser.add_argument("--version", action="version", version=f"weave proxy {__version__}")
    words = parser.parse_args(arguments)
    if (words.tlscert is None) != (words.tlskey is None) or (words.tlscacert and not words.tlscert):
        parser.error("--tlscert and --tlskey belong together")
    return Options(
        listen=tuple(words.listen),
        tls=None
        if words.tlscert is None
        else TlsOptions(certificate=words.tlscert, key=words.tlskey, ca=words.tlscacert),
        log_level=words.log_level,
        http_address=words.http_addr,
        rewriting=RewritingOptions(
            wants_dns=not words.without_dns,
            wants_default_ipalloc=not words.no_default_ipalloc,
            rewrites_hosts=not words.no_rewrite_hosts,
            wants_multicast_route=not words.no_multicast_route,
            hostname_from_label=words.hostname_from_label,
            hostname_match=words.hostname_match,
            hostname_replacement=words.hostname_replacement,
            rewrites_inspect=words.rewrite_inspect,
        ),
    )


def main(arguments: Sequence[str]) -> int:
    """Serve until SIGTERM or SIGINT; returns the exit status."""
    return run_daemon(arguments, read_options, _serve)


async def _serve(options: Options, settings: Settings, stop: asyncio.Event) -> None:
    log.info("weave proxy %s, process %d", __version__, os.getpid())
    _allow_files()
    places = [parse_place(text) for text in options.listen]
    context = None if options.tls is None else make_context(options.tls)
    HostnameRule(options.rewriting.hostname_match, options.rewriting.hostname_replacement)  # fail early
    install_wrapper()
    async with AsyncExitStack() as stack:
        listeners = [
            stack.enter_context(closing(open_listener(place, like=settings.docker_socket)))
            for place in places
        ]
        # TCP first, as in Weave Net: `weave env` uses the first address.
        addresses = [str(place) for place in sorted(places, key=lambda place: place.path is not None)]
        beacon = stack.enter_context(closing(open_beacon()))
        log.info("listening on %s", ", ".join(map(str, places)))
        told = [("address", address) for address in addresses]
        tasks = [
            asyncio.create_task(beacon.serve(partial(announce, addresses))),
            supervise("MTU of containers", keep_mtus),
            supervise("router's socket", partial(keep_router_linked, options.http_address, on_host("/"))),
            supervise("presence", partial(tell_router, options.http_address, "proxy", told)),
        ]
        rewriter = await in_thread(partial(_load_rewriter, options, settings), "load")
        stack.push_async_callback(rewriter.close)
        server = ProxyServer(listeners, settings.docker_socket, rewriter, tls=context)
        server.start()
        stack.push_async_callback(server.stop)
        stack.push_async_callback(cancel, supervise("attaching", rewriter.run), *tasks)
        await stop.wait()
        log.info("stopping")


def _load_rewriter(options: Options, settings: Settings) -> Rewriter:
    """Docker's SDK takes 0.2 s to import. Meanwhile `weave launch` goes on, and clients wait."""
    from weave_cli.proxy.rewriting.rewriter import ContainerRewriter

    return ContainerRewriter(options.rewriting, settings, options.http_address)


def _allow_files() -> None:
    """Allow as many open files as possible: each client takes two."""
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    with suppress(ValueError, OSError):
        resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
