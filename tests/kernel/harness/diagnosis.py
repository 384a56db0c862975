"""What status, doctor and the web page say about running routers."""

from __future__ import annotations

from typing import cast

from tests.kernel.harness.members import report
from tests.kernel.harness.passwords import logs_of
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.cli.status.host_table import draw_hosts
from weave_cli.diagnosis.findings import Finding, Verdict
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.mesh import check_mesh
from weave_cli.router.http.status_page import make_overview
from weave_cli.router_api.report.reports import Report


def read(router: Router) -> Report:
    return cast(Report, report(router))


def status(router: Router) -> str:
    return "\n".join(draw_hosts(read(router), width=300))


def doctor(router: Router) -> list[Finding]:
    current = read(router)
    return list(check_mesh(current, list_hosts(current)))


def wait_until_healthy(*routers: Router) -> None:
    """Wait until exactly these routers form a mesh, and none of them reports a problem."""

    def is_healthy(router: Router) -> bool:
        findings = (finding for finding in doctor(router) if "no WireGuard" not in finding.message)
        return (
            status(router).startswith(f"OK  {len(routers)} hosts\n")
            and all(finding.verdict <= Verdict.NOTE for finding in findings)
            and make_overview(read(router), [])["isHealthy"]
        )

    eventually(
        lambda: all(map(is_healthy, routers)),
        lambda: "\n".join([*map(status, routers), logs_of(*routers)]),
        timeout_s=90,
    )


def wait_for_note(router: Router, text: str) -> None:
    def is_shown() -> bool:
        views = status(router), str(doctor(router)), str(make_overview(read(router), [])["notes"])
        return all(text in view for view in views)

    eventually(is_shown, lambda: status(router) + logs_of(router), timeout_s=60)


def wait_for_link(router: Router, ip: str) -> None:
    def is_linked() -> bool:
        links = read(router)["Router"]["Connections"]
        return any(link["State"] == "established" and link["Address"].startswith(f"{ip}:") for link in links)

    eventually(is_linked, lambda: logs_of(router), timeout_s=90)
