"""The click options of the launch commands.

The daemons' options come from their declarations (daemon/options.py). Those written out here belong to the
commands themselves, and are fields of `LaunchOptions`.
"""

from __future__ import annotations

import inspect
from collections.abc import Callable, Iterator
from functools import reduce, wraps
from typing import TYPE_CHECKING, Any, Concatenate, Final, ParamSpec

import click

from weave_cli.base.durations import looks_like_duration
from weave_cli.cli.framework.arguments import OptionalValue
from weave_cli.cli.framework.options import Function, duration_option, parsed_by
from weave_cli.cli.framework.suggestions import complete_from, weave_networks
from weave_cli.daemon.options import DaemonOptions, Option, Section, list_launch_options
from weave_cli.daemon.plugin_options import PluginOptions
from weave_cli.daemon.proxy_options import ProxyOptions
from weave_cli.daemon.router_options import RouterOptions

if TYPE_CHECKING:
    from weave_cli.deploy.config.launch_options import LaunchOptions

_P = ParamSpec("_P")
_Decorator = Callable[[Any], Any]

_COMPLETIONS: Final = {"--mesh-network-name": complete_from(weave_networks)}


def pass_launch_options(function: Callable[Concatenate[LaunchOptions, _P], None]) -> Callable[_P, None]:
    """Pass a command one `LaunchOptions`, made of all the parameters that its signature does not name."""

    @wraps(function)
    def call(*args: _P.args, **kwargs: _P.kwargs) -> None:
        from weave_cli.cli.launch import actions

        named = inspect.signature(function).parameters
        others = {name: kwargs.pop(name) for name in list(kwargs) if name not in named}
        function(actions.read_options(others), *args, **kwargs)

    return call


def stack(*options: _Decorator) -> Callable[[Function], Function]:
    """Combine options into one decorator; help shows them in this order."""

    def decorate(function: Function) -> Function:
        return reduce(lambda decorated, option: option(decorated), reversed(options), function)

    return decorate


def _make_click_option(option: Option) -> _Decorator:
    def normalize(text: str) -> str | None:
        if option.normalize:
            return option.normalize(text)
        option.parse(text)
        return text

    details: dict[str, Any] = {}
    if option.is_switch:
        details["is_flag"] = True
    elif option.limits:
        details["type"] = click.IntRange(*option.limits)
    elif option.choices:
        details["type"] = click.Choice(option.choices)
    elif option.prefixes_errors:
        details["callback"] = parsed_by(normalize)
    else:
        details["callback"] = lambda _context, _parameter, text: None if text is None else normalize(text)
    if option.bare:
        details.update(cls=OptionalValue, bare=option.bare, takes=looks_like_duration)
    return click.option(
        option.flag,
        metavar=option.metavar,
        help=option.help,
        hidden=option.section is Section.HIDDEN,
        shell_complete=_COMPLETIONS.get(option.flag),
        **details,
    )


def _declared(daemon: type[DaemonOptions], *, without: type[DaemonOptions]) -> Iterator[_Decorator]:
    """Yield a daemon's options, except those of `without`, which belong to another group."""
    excluded = {item.flag for item in list_launch_options(without)}
    return (_make_click_option(item) for item in list_launch_options(daemon) if item.flag not in excluded)


router_options = stack(
    click.option("--encrypt", is_flag=True, help="Start an encrypted mesh; add hosts with 'weave invite'"),
    click.option(
        "--join", metavar="TOKEN", help="Join with a token from 'weave invite' (default $WEAVE_JOIN)"
    ),
    click.option(
        "--join-file",
        type=click.Path(allow_dash=True),
        metavar="FILE",
        help="Join with the token in FILE, which keeps it out of process lists; -: stdin",
    ),
    *_declared(RouterOptions, without=DaemonOptions),
    click.option(
        "--password-file",
        type=click.Path(allow_dash=True),
        multiple=True,
        metavar="FILE",
        help="Encrypt with the password in FILE, which must have mode 0600; - reads stdin. To also accept an"
        " old password, give the option a second time, with the old password's file",
    ),
    click.option(
        "--password",
        metavar="PASSWORD",
        help="Password in clear text; visible in process lists (default $WEAVE_PASSWORD)",
    ),
)

plugin_options = stack(*_declared(PluginOptions, without=RouterOptions))

_LISTEN_HELP: Final = (
    "Where the proxy listens: unix:///PATH or tcp://IP:PORT; repeatable (default: TCP port 12375 if Docker"
    " has a TCP port and you launch over TCP or SSH, otherwise unix:///var/run/weave/weave.sock)"
)

_tls_options = stack(
    click.option("--no-detect-tls", is_flag=True, help="Ignore the TLS options of the Docker daemon"),
    click.option("--tls", is_flag=True, help="Use TLS on TCP ports; verify clients if Docker does"),
    click.option("--tlsverify", is_flag=True, help="Use TLS and verify client certificates"),
    click.option(
        "--tlscacert",
        type=click.Path(),
        metavar="FILE",
        help="Admit only clients with a certificate from this CA",
    ),
    click.option("--tlscert", type=click.Path(), metavar="FILE", help="TLS certificate of the proxy"),
    click.option("--tlskey", type=click.Path(), metavar="FILE", help="TLS key of the proxy"),
)

proxy_options = stack(
    click.option("-H", "--host", "listen", multiple=True, metavar="ADDRESS", help=_LISTEN_HELP),
    *_declared(ProxyOptions, without=RouterOptions),
    _tls_options,
)

#: The proxy's options in `weave launch`, where --host belongs to the router, as in Weave Net 2.
launch_proxy_options = stack(
    click.option("-H", "listen", multiple=True, metavar="ADDRESS", help=_LISTEN_HELP),
    *_declared(ProxyOptions, without=PluginOptions),
    _tls_options,
    *(
        click.option(
            f"--{component}",
            cls=OptionalValue,
            bare="true",
            takes=lambda _: False,  # a value only after `=`
            type=bool,
            default=None,
            metavar="=false",
            help=f"Do not start the {component}; same as WEAVE_NO_{component.upper()}=1."
            " Without =false, start it",
        )
        for component in ("proxy", "plugin")
    ),
)

daemon_options = stack(
    *map(_make_click_option, list_launch_options(DaemonOptions)),
    click.option(
        "--no-restart", is_flag=True, help="Do not restart weave's daemons after a crash or a reboot"
    ),
)

wait_option = duration_option(
    "--wait",
    bare="1m",
    help="Wait at most TIME for peers to connect and addresses to be available; --wait alone means 1m",
)

peers_argument = click.argument("peers", nargs=-1, metavar="[PEER]...")
