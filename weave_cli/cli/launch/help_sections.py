"""Groups the options in the launch commands' help by subject, with the usual ones first."""

from __future__ import annotations

from typing import Final

import click

from weave_cli.daemon.options import Section
from weave_cli.deploy.config.flags import DECLARED

#: The options that begin each section, with those of the commands themselves. The daemons' others follow.
LEADING: Final = {
    Section.RELAUNCH: "--unset --recreate --force",
    Section.JOINING: "--encrypt --join --join-file --password-file --password --trusted-subnets"
    " --only-networks --resume --wait",
    Section.NETWORK: "--mesh-network-name --managed --no-multicast-route --plugin",
    Section.ADDRESSES: "--ipalloc-range --ipalloc-default-subnet --ipv6 --ipv6-subnet --ephemeral",
    Section.HOST: "--nickname --name --host --port",
    Section.DNS: "--no-dns",
    Section.PROXY: "--proxy -H --without-dns --no-default-ipalloc --no-rewrite-hosts --rewrite-inspect",
    Section.TLS: "--tls --tlsverify --tlscacert --tlscert --tlskey --no-detect-tls",
}


def list_flags(section: Section) -> list[str]:
    return LEADING[section].split() + [flag for flag, option in DECLARED.items() if option.section is section]


def write_options(context: click.Context, formatter: click.HelpFormatter) -> None:
    rows = {
        option.opts[0]: row
        for option in context.command.get_params(context)
        if isinstance(option, click.Option) and (row := option.get_help_record(context))
    }
    for section in LEADING:
        if listed := [rows.pop(flag) for flag in list_flags(section) if flag in rows]:
            with formatter.section(section.value):
                formatter.write_dl(listed)
    with formatter.section(Section.OTHER.value):
        formatter.write_dl(list(rows.values()))
