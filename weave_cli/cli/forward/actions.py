"""Runs `weave forward`: checks its arguments, listens, and starts the relay on the Docker host."""

from __future__ import annotations

import re
import socket
import sys
from typing import Final, NoReturn

import click

from weave_cli.base import interrupts
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.host_port import join_host_port, split_host_port
from weave_cli.base.settings import forwarded_environment, read_settings
from weave_cli.cli.forward.client import listen_on_loopback, serve
from weave_cli.cli.forward.frames import Destination, RelayRequest
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.remote import ensure_helper_image
from weave_cli.cli.output.console import print_error
from weave_cli.cli.output.progress import Progress
from weave_cli.deploy.helper.helper_container import open_helper
from weave_cli.deploy.helper.helper_request import HelperRequest
from weave_cli.deploy.proxy_bypass import bypass_proxy
from weave_cli.net.addresses import (
    check_assignable,
    explain_invalid_address,
    is_address_spec,
    parse_any_address,
    split_address_specs,
)

_RELAY: Final = ("python", "-m", "weave_cli.cli.forward.relay")
_NAME: Final = re.compile(r"\w[\w.-]{0,253}", re.ASCII)
_PORT: Final = re.compile(r"[0-9]{1,5}")
_MAX_PORT: Final = 65535


def forward(*, target: str, local_port: int | None, network: str | None, attach: str | None) -> NoReturn:
    name, port = parse_target(target)
    if attach is not None:
        _check_attach(attach, network)
    settings = bypass_proxy(read_settings())  # a restart of the proxy would end the forward
    interrupts.listen()
    with (
        listen_on_loopback(port if local_port is None else local_port) as listeners,
        Progress(get_output().notice) as progress,
    ):

        def on_ready(destination: Destination) -> None:
            progress.clear()
            _announce(listeners, name, port, destination)

        progress.progress(f"connecting to {target}")
        image = ensure_helper_image(settings, progress)
        arguments = RelayRequest(name, str(port), network or "", attach or "", image)
        request = HelperRequest(arguments=arguments, environment=forwarded_environment())
        try:
            with open_helper(settings, image, _RELAY, request) as stream:
                serve(stream, listeners, on_ready=on_ready, on_refused=print_error)
        except interrupts.Interrupted as interrupt:
            interrupt.outcome = "forwarding has stopped"
            raise


def parse_target(text: str) -> tuple[str, int]:
    """Parse NAME:PORT. Raises UsageError."""
    name, port = split_host_port(text.strip())
    try:
        if not _NAME.fullmatch(name):
            parse_any_address(name)
        if _PORT.fullmatch(port) and 0 < int(port) <= _MAX_PORT:
            return name, int(port)
    except WeaveError:
        pass
    raise UsageError(
        f"invalid target {text!r:.80}",
        hint=f"Use NAME:PORT with a port from 1 to {_MAX_PORT}, as in db:5432 or [fd00::1]:5432.",
    )


def _check_attach(address: str, network: str | None) -> None:
    if network:
        raise click.UsageError("--attach and --network cannot be combined")
    if not is_address_spec(address.strip()):
        hint = explain_invalid_address(address) or "Use a form such as 10.2.1.1/24 or net:10.2.1.0/24."
        raise UsageError(f"invalid address for --attach: {address!r:.80}", hint=hint)
    check_assignable(split_address_specs([address])[0])


def _announce(listeners: list[socket.socket], name: str, port: int, destination: Destination) -> None:
    """Print the result now, because scripts wait for it while the command keeps running."""
    local = [join_host_port(*listener.getsockname()[:2]) for listener in listeners]
    where = f" on network {destination.network}" if destination.network else ""
    output = get_output()
    output.emit(
        "Forwarding",
        {
            "listen": local,
            "localPort": listeners[0].getsockname()[1],
            "name": name,
            "port": port,
            "network": destination.network or None,
            "addresses": list(destination.addresses),
        },
        text=f"Forwarding {local[0]} to {join_host_port(name, port)} ({destination.addresses[0]}{where})\n",
    )
    output.finish()
    output.is_json = False  # stdout has its one document, so later errors go to stderr
    sys.stdout.flush()
