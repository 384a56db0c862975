"""The click command class of the launch commands: handles Weave Net's options and local password files."""

from __future__ import annotations

import re
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

import click

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import UsageError
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.arguments import OptionalValue, check_value_given, list_false_flags, list_options
from weave_cli.cli.framework.command import ARGUMENTS, WeaveCommand
from weave_cli.cli.framework.location import RemoteCommand
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.launch.help_sections import write_options

#: Key of click's `Context.meta`: the flags given as `--flag=false`, which override stored ones.
FALSE_FLAGS: Final = "weave.false_flags"

_CIDR: Final = re.compile(r"\d{1,3}(\.\d{1,3}){3}/\d{1,2}", re.ASCII)


#: Options of Weave Net 1.4 to 2.8 that have another name here. They are accepted with a warning.
_RENAMED: Final[Mapping[str, str]] = {
    "-name": "--name",
    "-nickname": "--nickname",
    "-password": "--password",
    "-port": "--port",
    "-nodiscovery": "--no-discovery",
    "--nodiscovery": "--no-discovery",
    "-connlimit": "--conn-limit",
    "--connlimit": "--conn-limit",
    "-iprange": "--ipalloc-range",
    "--iprange": "--ipalloc-range",
    "-ipsubnet": "--ipalloc-default-subnet",
    "--ipsubnet": "--ipalloc-default-subnet",
    "-initpeercount": "--init-peer-count",
    "--initpeercount": "--init-peer-count",
    "-no-default-ipam": "--no-default-ipalloc",
    "--no-default-ipam": "--no-default-ipalloc",
    "-no-detect-tls": "--no-detect-tls",
    "-tls": "--tls",
    "-tlsverify": "--tlsverify",
    "-tlscacert": "--tlscacert",
    "-tlscert": "--tlscert",
    "-tlskey": "--tlskey",
}


class _Ineffective(NamedTuple):
    reason: str
    has_value: bool = False


_NO_CLOUD: Final = _Ineffective("Weave Cloud was shut down. Give peers as arguments.", has_value=True)
_NO_BUFFER: Final = _Ineffective("the router has no capture buffer.", has_value=True)
_NO_PACKET_LOG: Final = _Ineffective("'tcpdump -i weave' shows packets.")
_DNS_IS_ON: Final = _Ineffective("weaveDNS is on by default.")
_SWARM: Final = _Ineffective("'weave launch-plugin --managed' installs the managed plugin.")
_KUBERNETES: Final = _Ineffective("it is for Kubernetes.")

#: Options of Weave Net that are ignored with a warning.
_INEFFECTIVE: Final[Mapping[str, _Ineffective]] = {
    "--token": _NO_CLOUD,
    "--peer-discovery-url": _NO_CLOUD,
    "--advertise-address": _NO_CLOUD,
    "-bufsz": _NO_BUFFER,
    "--bufsz": _NO_BUFFER,
    "-pktdebug": _NO_PACKET_LOG,
    "--pktdebug": _NO_PACKET_LOG,
    "--pkt-debug": _NO_PACKET_LOG,
    "-profile": _Ineffective("the router writes no profiles.", has_value=True),
    "--profile": _Ineffective("the router writes no profiles.", has_value=True),
    "--dns-fallback-timeout": _Ineffective("the upstream DNS timeout is fixed.", has_value=True),
    "--awsvpc": _Ineffective("there is no AWS mode; packets between hosts are encapsulated."),
    "--no-bridged-fastdp": _Ineffective("there is always a bridge."),
    "--plugin-v2": _SWARM,
    "--plugin-v2-multicast": _SWARM,
    "--expect-npc": _KUBERNETES,
    "--no-masq-local": _KUBERNETES,
    "-w": _DNS_IS_ON,
    "--with-dns": _DNS_IS_ON,
}


#: Weave Net passed these to the router. Here they are variables, because other commands also need them.
_VARIABLES: Final[Mapping[str, str]] = {
    "-httpaddr": "WEAVE_HTTP_ADDR",
    "--httpaddr": "WEAVE_HTTP_ADDR",
    "--http-addr": "WEAVE_HTTP_ADDR",
    "--docker-bridge": "DOCKER_BRIDGE",
    "-api": "DOCKER_HOST",
    "--api": "DOCKER_HOST",
    "--docker-api": "DOCKER_HOST",
}


class LaunchCommand(WeaveCommand):
    """A command that reads a local password or token file, and accepts options of Weave Net."""

    def format_options(self, ctx: click.Context, formatter: click.HelpFormatter) -> None:
        write_options(ctx, formatter)

    def make_remote_command(self, ctx: click.Context) -> RemoteCommand:
        from weave_cli.cli.launch import remote_launch  # help and completion must not load the SDK

        if self.name in ("launch", "launch-router"):
            remote_launch.check_first_launch(read_settings(), ctx.params)
        command = remote_launch.inline_files(ctx.meta[ARGUMENTS], ctx.params)
        return replace(command, starts_daemons=True, is_dry_run=ctx.params["dry_run"])

    def parse_args(self, ctx: click.Context, args: list[str]) -> list[str]:
        warn = get_output(ctx).notice
        original_count = len(args)
        if args and _CIDR.fullmatch(args[0]):
            warn(f"WARNING: {args[0]} is ignored: the router takes no address.", NoticeCode.IGNORED)
            args = args[1:]
        current = _replace_old_options(self, args, warn)
        if ARGUMENTS in ctx.meta:  # so that the Docker host does not repeat the warnings
            ctx.meta[ARGUMENTS] = (
                *ctx.meta[ARGUMENTS][: len(ctx.meta[ARGUMENTS]) - original_count],
                *current,
            )
        ctx.meta[FALSE_FLAGS] = frozenset(list_false_flags(self, current))
        return super().parse_args(ctx, current)


def _replace_old_options(
    command: click.Command, arguments: Sequence[str], warn: Callable[[str, NoticeCode], None]
) -> list[str]:
    """Return the arguments with Weave Net's options replaced or removed, and warn about each.

    Raises UsageError for an option that a variable replaces.
    """
    # An optional value never looks like an option, so the next argument needs no protection there.
    options_with_value = {
        name
        for name, option in list_options(command).items()
        if not option.is_flag and not isinstance(option, OptionalValue)
    }
    known = {*list_options(command), *_RENAMED}
    result: list[str] = []
    rest = list(arguments)
    while rest:
        argument = rest.pop(0)
        if argument == "--":
            return [*result, argument, *rest]
        name, equals, value = argument.partition("=")
        if (ineffective := _INEFFECTIVE.get(name)) is not None:
            warn(f"WARNING: {name} has no effect: {ineffective.reason}", NoticeCode.IGNORED)
            if ineffective.has_value and rest and not equals:
                check_value_given(name, rest.pop(0), known)
            continue
        if (variable := _VARIABLES.get(name)) is not None:
            raise UsageError(f"{name} is not an option here", hint=f"Set the variable {variable} instead.")
        if (current := _RENAMED.get(name)) is not None:
            warn(f"WARNING: {name} is deprecated; use {current} instead.", NoticeCode.DEPRECATED)
            name = current
            argument = f"{current}{equals}{value}"
        result.append(argument)
        if name in options_with_value and rest and not equals:
            check_value_given(name, rest[0], known)
            result.append(rest.pop(0))  # a password may look like an option
    return result
