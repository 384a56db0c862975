"""Checks the host itself: root, Linux, the kernel and routes. Does not use Docker."""

from __future__ import annotations

import os
import platform
from contextlib import suppress

from weave_cli.attach.route_overlap import find_overlap
from weave_cli.base.constants import DEFAULT_RANGE, TUN_CONTROL, find_network_id
from weave_cli.base.error_codes import Code, NoticeCode
from weave_cli.base.errors import HostError
from weave_cli.base.host_files import on_host
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import MIN_KERNEL_VERSION, is_older, read_settings
from weave_cli.host.devices.tap import is_tun_present
from weave_cli.host.system.modules import make_modules_hint
from weave_cli.host.system.user_namespace import PASS_TUN_ADVICE, is_in_user_namespace
from weave_cli.net.addresses import parse_cidr


def check_machine(reporter: Reporter) -> None:
    """Raise HostError unless running as root on Linux; warn about an old kernel."""
    if platform.system() != "Linux":
        raise HostError(
            f"weave cannot run on {platform.system()}",
            hint="Run it on the Linux host that Docker runs on.",
            code=Code.NOT_LINUX,
        )
    if os.geteuid() != 0:
        if _is_in_docker_group() and not os.path.exists(socket := read_settings().docker_socket):
            # While Docker runs, such a user's commands run in a container, and never get here.
            raise HostError(
                f"Docker is not running: there is no socket {socket}",
                hint="Start Docker. Until then, this command works only with sudo.",
                code=Code.DOCKER_UNREACHABLE,
            )
        raise HostError("weave must be run as root", hint="Try again with sudo.", code=Code.NOT_ROOT)
    release = platform.release()
    if is_older(release, MIN_KERNEL_VERSION):
        reporter.notice(
            f"WARNING: kernel {release} is older than {MIN_KERNEL_VERSION}; weave may not work.",
            NoticeCode.KERNEL_OLD,
        )


def _is_in_docker_group() -> bool:
    import grp  # missing on Windows

    with suppress(KeyError):
        return grp.getgrnam("docker").gr_gid in (os.getegid(), *os.getgroups())
    return False


def check_tun() -> None:
    """Raise HostError without /dev/net/tun; Docker's own error would be hard to understand."""
    if not is_tun_present(str(on_host(TUN_CONTROL))):
        raise HostError(
            f"this host has no {TUN_CONTROL}, which the router needs for the sleeve overlay",
            hint=PASS_TUN_ADVICE if is_in_user_namespace() else make_modules_hint(["tun"]),
            code=Code.KERNEL_FEATURE,
        )


def check_range(address_range: str | None, reporter: Reporter) -> None:
    """Compare the address range with the host's routes.

    An overlap is an error for the default range, and a warning for one that the user chose.
    """
    if address_range == "":
        return
    cidr = parse_cidr(DEFAULT_RANGE if address_range is None else address_range)
    overlap = find_overlap(cidr)
    if overlap is None:
        return
    route, device = overlap
    if address_range is None:
        network = find_network_id(device)
        removal = f" Or give up that Docker network and its settings, with 'docker network rm {network}'."
        raise HostError(
            f"the default address range {cidr} overlaps with the route {route} of this host ({device})",
            hint="Choose another range with --ipalloc-range, the same one on all hosts."
            + (removal if network else ""),
            code=Code.RANGE_OVERLAP,
        )
    reporter.notice(
        f"WARNING: the address range {cidr} overlaps with the route {route} of this host ({device}).\n"
        "Containers may be unable to reach the machines behind that route.",
        NoticeCode.RANGE_OVERLAP,
    )
