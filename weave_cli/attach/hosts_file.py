"""Writes the /etc/hosts of containers that `weave attach` or the proxy attaches."""

from __future__ import annotations

import re
from collections.abc import Collection, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Final

from weave_cli.base.error_codes import Code
from weave_cli.base.errors import DockerError, UsageError
from weave_cli.base.host_text import read_host_text
from weave_cli.net.addresses import Cidr, format_address

#: In `--add-host`, this stands for the address of Docker's bridge.
HOST_GATEWAY: Final = "host-gateway"
#: Whitespace is excluded, because a line break would inject further lines.
_EXTRA_HOST: Final = re.compile(r"(?P<name>[^\s:=]+)[:=](\[)?(?P<address>[^\s\[\]]+)(?(2)\])")

_DEFAULTS: Final = """
# default localhost entries
127.0.0.1       localhost
::1             localhost ip6-localhost ip6-loopback
fe00::0         ip6-localnet
ff00::0         ip6-mcastprefix
ff02::1         ip6-allnodes
ff02::2         ip6-allrouters
"""


@dataclass(frozen=True, slots=True)
class ExtraHost:
    """An argument of `--add-host NAME:ADDRESS`."""

    name: str
    address: str


def parse_extra_host(text: str) -> ExtraHost:
    """Parse `NAME:ADDRESS` or `NAME=ADDRESS` as `docker run` does. Raises UsageError.

    The address may be IPv6, with or without brackets, or HOST_GATEWAY.
    """
    match = _EXTRA_HOST.fullmatch(text)
    if match is None:
        raise UsageError(
            f"bad format for add-host: {text!r}",
            hint=f"Use NAME:ADDRESS or NAME=ADDRESS, with an IP address or {HOST_GATEWAY}.",
            code=Code.BAD_ADDRESS,
        )
    return ExtraHost(match["name"], match["address"])


def resolve_gateway(hosts: Sequence[ExtraHost], gateway: str | None) -> list[ExtraHost]:
    """Replace HOST_GATEWAY with the address of Docker's bridge, or omit those hosts if it has none."""
    return [
        ExtraHost(host.name, address)
        for host in hosts
        if (address := gateway if host.address == HOST_GATEWAY else host.address)
    ]


def read_linked(path: Path, links: Collection[str]) -> tuple[str, ...]:
    """The lines that Docker wrote into the container's /etc/hosts for these `--link` aliases."""
    if not links:
        return ()
    try:
        lines = read_host_text(path).splitlines()
    except OSError:
        return ()  # writing reports it
    return tuple(line for line in lines if not set(links).isdisjoint(line.partition("#")[0].split()[1:]))


def render_hosts(
    hostname: str,
    domainname: str,
    cidrs: Sequence[Cidr],
    extra: Sequence[ExtraHost] = (),
    linked: Sequence[str] = (),
) -> str:
    """The container's own names, those of --add-host and --link, and localhost.

    linked: from `read_linked`. These lines are kept verbatim, so that Docker can find and update them.
    """
    fqdn = f"{hostname}.{domainname}".rstrip(".")
    name = fqdn.partition(".")[0]
    names = name if name == fqdn else f"{fqdn} {name}"
    own = "".join(f"{format_address(cidr.address)}    {names}\n" for cidr in cidrs)
    added = "".join(f"{host.address}     {host.name}\n" for host in extra)
    added += "".join(f"{line}\n" for line in linked)
    return (
        f"# created by Weave - BEGIN\n# container hostname\n{own}\n"
        f"# static names added with --add-host\n{added}{_DEFAULTS}# created by Weave - END\n"
    )


def rewrite_hosts(path: Path, content: str, *, is_linked: bool = False) -> None:
    """Replace the container's /etc/hosts so that Docker cannot overwrite it.

    The container keeps the inode that is mounted now, so that one gets the content. Docker later writes to
    the path, which therefore gets a new file.

    is_linked: let Docker keep updating the file, because the addresses of linked containers can change.
    """
    try:
        path.write_text(content)
        if is_linked:
            return
        path.unlink()
        path.write_text(content)
        path.chmod(0o644)
    except OSError as error:
        raise DockerError(f"cannot write {path}, the container's /etc/hosts: {error.strerror}") from error
