"""Sets up the host's resolver after `weave expose` or `weave hide`, or says what is left to do."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import contextmanager, suppress

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import HostError, RouterError
from weave_cli.base.host_files import on_host
from weave_cli.base.reporter import Reporter
from weave_cli.diagnosis.exposures import DNSMASQ_BINDING, DNSMASQ_FILE, list_dnsmasq_lines
from weave_cli.host.system.name_service import read_name_service
from weave_cli.host.system.resolved import LinkDns, has_run, open_resolved
from weave_cli.local.host_dns import list_link_dns, update_resolved
from weave_cli.router_api.exposures import list_exposures
from weave_cli.router_api.report.exposures import ExposureStatus
from weave_cli.router_api.sync import RouterClient


@contextmanager
def updating_resolved(api: RouterClient, reporter: Reporter) -> Iterator[None]:
    """Tell systemd-resolved about the exposures that the block changes."""
    before = _read_links(api)
    yield
    if (wanted := _read_links(api)) or before:
        try:
            update_resolved(on_host("/"), before, wanted)
        except HostError as error:
            reporter.notice(f"WARNING: {error.message}\nSee 'weave doctor'.")


def explain_names(exposures: Sequence[ExposureStatus], network: str, reporter: Reporter) -> None:
    """Say what else is needed for this host to resolve the network's names."""
    exposure = next(exposure for exposure in exposures if exposure["Network"] == network)
    if not exposure["Domain"]:
        reporter.notice("WARNING: weaveDNS is disabled, so this host resolves no names.", NoticeCode.DNS_OFF)
    elif not exposure["DNSServer"]:
        reporter.notice(f"WARNING: this host resolves no names: {exposure['Error']}")
    else:
        with suppress(HostError), open_resolved(on_host("/")) as resolved:  # `updating_resolved` has warned
            _explain_resolver(exposure, reporter, has_resolved=resolved is not None)


def _explain_resolver(exposure: ExposureStatus, reporter: Reporter, *, has_resolved: bool) -> None:
    service = read_name_service(exposure["Domain"], has_resolved=has_resolved)
    if service.obstacle:
        reporter.notice(f"WARNING: {service.obstacle.cause}.\n{service.obstacle.remedy}")
    if service.local_server:
        situation = (
            f"This host's name server is {service.local_server}, not systemd-resolved. If it is dnsmasq,"
        )
    elif not has_resolved:
        situation = (
            "systemd-resolved is not running. To resolve names with dnsmasq, make 127.0.0.1 the first name"
            " server in /etc/resolv.conf,"
        )
    else:
        return
    lines = (
        f"{situation} add these lines to {DNSMASQ_FILE} and restart dnsmasq:",
        *list_dnsmasq_lines(exposure),
        "# Unless it already has bind-interfaces or bind-dynamic:",
        *DNSMASQ_BINDING,
    )
    reporter.notice("\n".join(lines))


def _read_links(api: RouterClient) -> set[LinkDns]:
    with suppress(RouterError):  # fixed addresses need no router
        if has_run(on_host("/")):
            return list_link_dns(api.send(list_exposures()))
    return set()
