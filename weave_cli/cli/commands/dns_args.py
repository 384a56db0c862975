"""Prints the options for using weaveDNS. It is part of each `docker run`, so it loads no Docker SDK."""

from __future__ import annotations

from weave_cli.attach.dns import get_dns_address, make_dns_arguments
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.output.progress import Progress


def dns_args(*, arguments: tuple[str, ...]) -> None:
    output = get_output()
    with Progress(output.notice) as progress:
        text = make_dns_arguments(arguments, read_settings(), progress)
    output.emit("DockerArguments", {"arguments": text.split()}, text=text)


def docker_bridge_ip() -> None:
    address = get_dns_address(read_settings())
    get_output().emit("BridgeAddress", {"address": address}, text=address)
