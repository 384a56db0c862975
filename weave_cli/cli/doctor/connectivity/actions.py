"""Runs `weave connectivity test`, and prints its results."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Any

from weave_cli.base.error_codes import ExitStatus
from weave_cli.cli.doctor.connectivity.results import TargetResult
from weave_cli.cli.doctor.connectivity.runner import run_test
from weave_cli.cli.doctor.remote_notice import say_where_to_run
from weave_cli.cli.framework.output_options import get_output
from weave_cli.cli.framework.session import docker_session
from weave_cli.cli.output.console import paint
from weave_cli.cli.output.wrapping import wrap, wrap_fix


def connectivity(*, hosts: tuple[str, ...] | None) -> int:
    with docker_session() as (docker, settings, progress):
        results = run_test(docker, settings, progress, requested=hosts)
    text = "".join(f"{line}\n" for line in format_results(results))
    get_output().emit("Connectivity", {"targets": list(map(_to_json, results))}, text=text)
    if any(result.loss for result in results):
        say_where_to_run(settings)
        return ExitStatus.BROKEN
    return ExitStatus.WARNINGS if any(result.notice for result in results) else ExitStatus.SUCCESS


def _to_json(result: TargetResult) -> dict[str, Any]:
    loss = result.loss and {
        "leg": result.loss.leg,
        "reason": result.loss.reason,
        "mend": str(result.loss.fix),
    }
    return {
        "host": result.host,
        "address": result.address,
        "probes": [
            {"probe": probe.probe, "passed": probe.passed, "detail": probe.detail} for probe in result.probes
        ],
        "loss": loss,
        "notice": result.notice,
        "network": result.network,
        "skipped": result.skipped,
    }


def format_results(results: Sequence[TargetResult]) -> Iterator[str]:
    for result in results:
        where = f" at {result.address}" if result.address else ""
        if result.network:
            where += f" on network {result.network}"
        yield paint(f"{result.host or 'this host'}{where}", "strong")
        for probe in result.probes:
            verdict = paint("ok    ", "good") if probe.passed else paint("FAILED", "failed")
            yield wrap(f"  {verdict} {probe.probe:<9} ", probe.detail)
        if result.skipped:
            yield wrap("  not tested: ", result.skipped)
        if result.loss is not None:
            yield wrap(f"  lost at {paint(result.loss.leg, 'strong')}: ", result.loss.reason)
            yield wrap_fix("  check: ", result.loss.fix)
        if result.notice:
            yield wrap(f"  {paint('WARNING', 'warn')} ", result.notice)
    failed = sum(result.loss is not None for result in results)
    yield f"{failed} of {len(results)} FAILED" if failed else f"all {len(results)} ok"
