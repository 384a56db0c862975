"""Runs all checks by category. A check that cannot run also yields a finding. Changes nothing."""

from __future__ import annotations

import platform
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain
from typing import Final

from weave_cli.base.errors import WeaveError
from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import Safe, advise, paste
from weave_cli.base.settings import Settings, wants_traceback
from weave_cli.cli.doctor.checks import access, containers, daemons, docker, host, leftovers, peers
from weave_cli.cli.doctor.checks.devices import check_devices
from weave_cli.cli.doctor.checks.discovery import check_discovery
from weave_cli.cli.doctor.checks.exposures import check_exposures
from weave_cli.cli.doctor.checks.firewall import check_firewall
from weave_cli.cli.doctor.checks.foreign_addresses import check_foreign_addresses
from weave_cli.cli.doctor.checks.gateway import check_gateway
from weave_cli.cli.doctor.checks.host_changes import check_host_changes
from weave_cli.cli.doctor.checks.ipsec_policy import check_ipsec_policy
from weave_cli.cli.doctor.checks.mtu import check_mtu
from weave_cli.cli.doctor.checks.networks import check_networks
from weave_cli.cli.doctor.checks.plugin import check_plugin
from weave_cli.cli.doctor.checks.resolvers import check_resolvers
from weave_cli.cli.doctor.checks.unfiltered_bridges import check_unfiltered_bridges
from weave_cli.cli.doctor.context import CheckContext, DockerRequiredError, read_context, refresh_context
from weave_cli.cli.doctor.firewall_facts import read_firewall
from weave_cli.cli.output.console import BUG_HINT, describe_bug, print_bug
from weave_cli.diagnosis.findings import Finding, Findings, Verdict, combine, failure, note
from weave_cli.host.kernel_probe import probe_kernel

#: The probes of each category, in order of dependency: a problem in one can cause those in later ones.
CATEGORIES: Final[Mapping[str, Callable[[CheckContext], Iterable[Finding]]]] = {
    "kernel": lambda _: host.check_kernel(platform.release(), probe_kernel()),
    "docker": docker.check_docker,
    "image": docker.check_image,
    "daemons": lambda context: chain(daemons.check_daemons(context), check_host_changes(context)),
    "ports": host.check_ports,
    "firewall": lambda context: chain(
        check_firewall(read_firewall(context)), check_unfiltered_bridges(context), check_ipsec_policy(context)
    ),
    "devices": lambda context: chain(check_devices(context), check_foreign_addresses(context)),
    "access": access.check_access,
    "ranges": host.check_ranges,
    "connections": check_mtu,
    "clocks": lambda context: peers.check_clocks(context.peers, context.report),
    "names": peers.check_names,
    "versions": lambda _: (),
    "plugin": check_plugin,
    "networks": lambda context: check_networks(context.client, context.report),
    "gateway": check_gateway,
    "containers": containers.check_containers,
    "dns": check_resolvers,
    "discovery": check_discovery,
    "expose": check_exposures,
    "leftovers": leftovers.check_leftovers,
}
#: These compare Docker, the kernel and the router, which disagree while a container starts or stops.
_UNSTEADY: Final = ("daemons", "devices", "plugin", "gateway", "containers", "dns", "discovery", "leftovers")
#: For these codes, the probes examine each case in the report, which may be half a minute old. So only
#: their result counts, even if they find nothing.
_RECHECKED: Final = (
    *("daemons.plugin", "daemons.proxy", "devices.filters", "devices.detached", "gateway.nat"),
    *("gateway.forwarding", "containers.mtu", "containers.duplicate", "expose.address"),
)
_MAX_REPEATS: Final = 2
_REPEAT_DELAY_S: Final = 1.5


def run_checks(settings: Settings) -> Findings:
    """Return the findings of all categories that have any."""
    context = read_context(settings)
    results = {name: run_check(name, context) for name in CATEGORIES}
    if context.client is not None and context.router_runs:
        _confirm_problems(results, context)
    return {name: findings for name, findings in results.items() if findings}


def _confirm_problems(results: dict[str, list[Finding]], context: CheckContext) -> None:
    """Repeat the unsteady checks that have found a problem, and keep only the problems that last.

    A message may have a count that changes, so a problem also lasts if each run has one with its code.
    A run that has ended with an error does not show that a problem is absent.
    """
    doubtful = [name for name in results if name in _UNSTEADY and _list_problems(results[name])]
    for _ in range(_MAX_REPEATS):
        if not doubtful:
            return
        time.sleep(_REPEAT_DELAY_S)
        context = refresh_context(context)
        for name in tuple(doubtful):
            before = _list_problems(results[name])
            codes = {code for code, _ in before}
            findings = run_check(name, context)
            if f"{name}.seen" in codes:
                results[name] = findings
            elif any(each.code == f"{name}.seen" for each in findings):
                continue
            else:
                results[name] = [
                    each for each in findings if each.verdict < Verdict.WARNING or each.code in codes
                ]
            if _list_problems(results[name]) <= before:
                doubtful.remove(name)


def _list_problems(findings: Iterable[Finding]) -> set[tuple[str, str]]:
    return {(finding.code, finding.message) for finding in findings if finding.verdict >= Verdict.WARNING}


def run_check(name: str, context: CheckContext) -> list[Finding]:
    """Return the findings of one category: those of its probes, and those of the report."""
    probed = list(_catch_errors(name, lambda: CATEGORIES[name](context)))
    skipped = _RECHECKED if context.client else ()
    reported = _catch_errors(name, lambda: context.findings)
    return combine(probed, [each for each in reported if each.category == name and each.code not in skipped])


def _catch_errors(name: str, check: Callable[[], Iterable[Finding]]) -> Iterator[Finding]:
    try:
        yield from check()
    except DockerRequiredError:
        yield note(f"{name}.unchecked", "not checked: needs Docker")
    except (WeaveError, OSError) as error:
        hint = error.hint if isinstance(error, WeaveError) else None
        yield failure(
            f"{name}.seen",
            f"cannot check: {error}",
            why="problems in this category may go unnoticed",
            fix=advise(hint or "") or paste(Safe.DEBUG_DOCTOR),
        )
    except Exception as error:  # a bug in one check must not hide the findings of the others
        if wants_traceback():
            print_bug(error, wants_trace=True)
        yield failure(
            f"{name}.seen",
            f"cannot check: {escape_line(describe_bug(error))}",
            why="problems in this category may go unnoticed",
            fix=advise(BUG_HINT),
        )
