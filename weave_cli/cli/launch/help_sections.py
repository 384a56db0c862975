"""Groups the options in the launch commands' help by subject, with the usual ones first."""

from __future__ import annotations

from typing import Final

import click

#: Options that are not listed here come last.
SECTIONS: Final = {
    "Relaunch options": "--unset --recreate --force",
    "Joining and encryption": "--encrypt --join --join-file --password-file --password --trusted-subnets"
    " --only-networks --resume --wait",
    "Docker network": "--mesh-network-name --managed --no-multicast-route --plugin",
    "Addresses": "--ipalloc-range --ipalloc-default-subnet --ipv6 --ipv6-subnet --ephemeral --ipalloc-init"
    " --init-peer-count",
    "This host and its connections": "--nickname --name --host --port --no-discovery --conn-limit"
    " --min-protocol-version --no-shortcut",
    "weaveDNS": "--no-dns --dns-domain --dns-ttl --dns-listen-address --dns-allow-recursion",
    "Docker API proxy": "--proxy -H --without-dns --no-default-ipalloc --no-rewrite-hosts --rewrite-inspect"
    " --hostname-from-label --hostname-match --hostname-replacement",
    "TLS of the proxy": "--tls --tlsverify --tlscacert --tlscert --tlskey --no-detect-tls",
}


def write_options(context: click.Context, formatter: click.HelpFormatter) -> None:
    rows = {
        option.opts[0]: row
        for option in context.command.get_params(context)
        if isinstance(option, click.Option) and (row := option.get_help_record(context))
    }
    for title, flags in SECTIONS.items():
        if section := [rows.pop(flag) for flag in flags.split() if flag in rows]:
            with formatter.section(title):
                formatter.write_dl(section)
    with formatter.section("Other options"):
        formatter.write_dl(list(rows.values()))
