"""Checks that programs on an exposed host resolve the names of containers."""

from __future__ import annotations

from itertools import islice
from typing import Final

from weave_cli.base.escaping import join_words
from weave_cli.base.fixes import Fix, Safe, advise, decide, paste
from weave_cli.base.host_files import on_host
from weave_cli.cli.doctor.dns_probes import resolves
from weave_cli.diagnosis.exposures import DNSMASQ_BINDING, DNSMASQ_FILE, list_dnsmasq_lines, zone_of
from weave_cli.diagnosis.findings import Finding, note, ok, warning
from weave_cli.host.system.name_service import read_name_service
from weave_cli.host.system.resolved import open_resolved
from weave_cli.local.host_dns import list_link_dns
from weave_cli.net.addresses import is_in_subnets, parse_any_cidr
from weave_cli.router_api.report.dns import list_live_names
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.report.reports import Report

_CODE: Final = "expose.names"
_WHY: Final = "programs on this host cannot resolve the names of containers"
_MAX_SAMPLES: Final = 3
_SHORT_ID_LENGTH: Final = 12


def check_host_names(exposure: ExposureStatus, report: Report | None) -> Finding:
    target = f"{exposure['Domain']} at {exposure['DNSServer']}"
    with open_resolved(on_host("/")) as resolved:
        has_resolved = resolved is not None
        is_registered = resolved is not None and all(map(resolved.is_registered, list_link_dns([exposure])))
    service = read_name_service(exposure["Domain"], has_resolved=has_resolved)
    if service.obstacle:
        return warning(_CODE, service.obstacle.cause, why=_WHY, fix=advise(service.obstacle.remedy))
    if service.local_server:
        return _check_local_server(service.local_server, exposure, _find_sample_name(exposure, report))
    if not has_resolved:
        lines = " ".join((*list_dnsmasq_lines(exposure), *DNSMASQ_BINDING))
        return note(
            _CODE,
            f"systemd-resolved is not running: this host's resolver must look up {target}",
            fix=advise(f"for dnsmasq, one per line in {DNSMASQ_FILE}: {lines}"),
        )
    if not is_registered:
        return warning(
            _CODE, f"systemd-resolved does not look up {target}", why=_WHY, fix=_format_registration(exposure)
        )
    return ok(_CODE, f"systemd-resolved looks up {target}")


def _check_local_server(server: str, exposure: ExposureStatus, sample: str | None) -> Finding:
    """Ask for a real name, because rebind protection removes only the addresses from a response."""
    subject = f"this host's name server, {server},"
    target = f"{zone_of(exposure)} at {exposure['DNSServer']}"
    edit = f"printf '%s\\n' {join_words(list_dnsmasq_lines(exposure))} >>{DNSMASQ_FILE}"
    fix = decide("This interrupts dnsmasq, and changes its settings", f"{edit} && systemctl restart dnsmasq")
    fix += advise(
        f"if port 53 is in use, also add {' and '.join(DNSMASQ_BINDING)};"
        " other servers must likewise forward the zone and allow private addresses in it"
    )
    if sample is None:
        return note(
            _CODE, f"{subject} must look up {target}; there is no container to check that with", fix=fix
        )
    if not resolves(server, sample):
        return warning(_CODE, f"{subject} does not resolve {sample}", why=_WHY, fix=fix)
    return ok(_CODE, f"{subject} looks up {target}")


def _find_sample_name(exposure: ExposureStatus, report: Report | None) -> str | None:
    """Return a name in the network's zone that weaveDNS resolves at the exposed address."""
    if report is None or "DNS" not in report:
        return None
    subnets = [parse_any_cidr(text) for text in exposure["Addresses"]]
    entries = (entry for entry in list_live_names(report["DNS"]) if is_in_subnets(entry["Address"], subnets))
    for entry in islice(entries, _MAX_SAMPLES):
        name = entry["Hostname"].rstrip(".")
        if exposure["Network"]:
            name = f"{entry['ContainerID'][:_SHORT_ID_LENGTH]}.{zone_of(exposure)}"
        if resolves(exposure["DNSServer"], name):
            return name
    return None


def _format_registration(exposure: ExposureStatus) -> Fix:
    fix = paste(Safe.REGISTER_DNS_SERVER, exposure["Device"], f"~{exposure['Domain']}", exposure["DNSServer"])
    return fix + advise("plugin and proxy should do this: see their logs")
