"""Prints the options for using weaveDNS. It is part of each `docker run`, so it loads no Docker SDK."""

from __future__ import annotations

from weave_cli.attach.dns import get_dns_address, make_dns_arguments
from weave_cli.base.errors import RouterError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.output.progress import Progress
from weave_cli.router_api.sync import STATUS_TIMEOUT_S, RouterClient, RouterHangsError


def dns_args(*, arguments: tuple[str, ...]) -> None:
    output = get_output()
    settings = read_settings()
    if "--without-dns" not in arguments:
        _check_responds(settings)
    with Progress(output.notice) as progress:
        text = make_dns_arguments(arguments, settings, progress)
    output.emit("DockerArguments", {"arguments": text.split()}, text=text)


def docker_bridge_ip() -> None:
    settings = read_settings()
    _check_responds(settings)
    address = get_dns_address(settings)
    get_output().emit("BridgeAddress", {"address": address}, text=address)


def _check_responds(settings: Settings) -> None:
    """Fail as soon as `weave status` does if the router hangs. Without a router, the defaults apply."""
    try:
        RouterClient(settings.http_address, timeout_s=STATUS_TIMEOUT_S).find_domain()
    except RouterHangsError as error:
        from weave_cli.deploy.router_call import explain_unreachable

        raise explain_unreachable(error, settings) from error
    except RouterError:
        pass
