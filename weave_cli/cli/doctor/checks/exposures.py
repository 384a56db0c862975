"""Checks the host's own addresses on weave networks, and whether it resolves names there."""

from __future__ import annotations

import shlex
from collections.abc import Iterator

from weave_cli.attach.host_dns import list_link_dns
from weave_cli.base.host_files import on_host
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.findings import Finding, as_comment, failure, note, ok, warning
from weave_cli.host.system.name_service import read_obstacle
from weave_cli.host.system.resolved import open_resolved
from weave_cli.host.system.sysctls import list_disabled_forwarding
from weave_cli.router_api.report.exposures import ExposureStatus, describe_exposure, format_dnsmasq_line


def check_exposures(context: CheckContext) -> Iterator[Finding]:
    for exposure in context.report.get("Exposures", ()) if context.report else ():
        message = f"this host has {describe_exposure(exposure)}"
        if exposure["Error"]:
            yield failure(
                "expose.address",
                message,
                why="this host cannot reach the network's containers by name",
                fix="# remove the cause; the router retries every 20 s",
            )
            continue
        yield ok("expose.address", message)
        for sysctl in list_disabled_forwarding(exposure["AllowFrom"]):
            yield warning(
                "expose.forwarding",
                f"{sysctl} is 0",
                why=f"the machines of --allow-from cannot reach network {exposure['Network']}",
                fix=f"sysctl -w {sysctl}=1  # also in /etc/sysctl.d; IPv6 SLAAC then needs accept_ra=2",
            )
        if exposure["DNSServer"]:
            yield _check_names(exposure)


def _check_names(exposure: ExposureStatus) -> Finding:
    code = "expose.names"
    why = "programs on this host cannot resolve the names of containers"
    target = f"{exposure['Domain']} at {exposure['DNSServer']}"
    with open_resolved(on_host("/")) as resolved:
        if resolved is None:
            return note(
                code,
                f"systemd-resolved is not running: this host's resolver must look up {target}",
                fix=as_comment(f"for dnsmasq: {format_dnsmasq_line(exposure)}"),
            )
        if not all(map(resolved.is_registered, list_link_dns([exposure]))):
            return warning(
                code,
                f"systemd-resolved does not look up {target}",
                why=why,
                fix=_format_registration(exposure),
            )
    if obstacle := read_obstacle(exposure["Domain"]):
        return warning(code, obstacle.cause, why=why, fix=as_comment(obstacle.remedy))
    return ok(code, f"systemd-resolved looks up {target}")


def _format_registration(exposure: ExposureStatus) -> str:
    device = exposure["Device"]
    domain = shlex.quote(f"~{exposure['Domain']}")
    return (
        f"resolvectl domain {device} {domain} && resolvectl dns {device} {exposure['DNSServer']}"
        "  # plugin and proxy should do this: see their logs"
    )
