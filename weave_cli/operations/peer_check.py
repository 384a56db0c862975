"""Refuses mistyped peers before `weave launch` builds an image and starts the router."""

from __future__ import annotations

import re
import socket
from collections.abc import Sequence
from typing import Final

from weave_cli.contracts.peer_targets import split_target
from weave_cli.error_codes import Code
from weave_cli.errors import UsageProblem
from weave_cli.settings import Settings

_DOTTED_NUMBERS: Final = re.compile(r"\d+(\.\d+)+")


def check_peers(peers: Sequence[str], settings: Settings) -> None:
    """Raise UsageProblem only for peers that the router would refuse as well."""
    names = []
    for host, _ in map(split_target, peers):
        if _DOTTED_NUMBERS.fullmatch(host):
            _check_address(host)
        else:
            names.append(host)
    # WEAVE_DOCKER_ARGS can give the router names that this host does not know.
    if not settings.router_arguments:
        _check_names(names)


def _check_address(host: str) -> None:
    try:
        socket.inet_aton(host)
    except OSError:
        raise _refusal(f"invalid peer address: {host}") from None


def _check_names(names: Sequence[str]) -> None:
    for name in names:
        try:
            socket.getaddrinfo(name, None, family=socket.AF_INET, type=socket.SOCK_STREAM)
        except UnicodeError:
            raise _refusal(f"invalid peer name: {name}") from None
        except OSError as problem:
            if problem.errno == socket.EAI_NONAME:
                raise _refusal(f"lookup {name}: no such host") from None
            return  # at boot, the name server may be up by the time the router asks


def _refusal(message: str) -> UsageProblem:
    # Scripts see the same code whether we or the router refuse the peer.
    return UsageProblem(
        message,
        hint="Give the IPv4 address of another host, or a name that resolves.",
        code=Code.START_FAILED,
    )
