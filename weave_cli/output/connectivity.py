"""Results of `weave connectivity test` as text; colors only on a terminal."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from weave_cli.connectivity.results import TargetResult
from weave_cli.output.console import Span
from weave_cli.output.wrapping import wrap

_OK: Final = ("green", "ok    ")
_FAILED: Final = ("bold red", "FAILED")


def lay_out(results: Sequence[TargetResult], width: int | None = None) -> Iterator[Sequence[Span]]:
    """The lines, with their styles."""
    for one in results:
        where = f" at {one.address}" if one.address else ""
        yield [("bold", f"{one.host or 'this host'}{where}")]
        for probe in one.probes:
            label = [("", "  "), _OK if probe.passed else _FAILED, ("", f" {probe.probe:<9} ")]
            yield from wrap(label, probe.detail, width)
        if one.loss is not None:
            label = [("", "  lost on the leg "), ("bold", one.loss.leg), ("", ": ")]
            yield from wrap(label, one.loss.reason, width)
            yield from wrap([("", "  look: ")], one.loss.mend, width, is_command=True)
        if one.notice:
            yield from wrap([("", "  "), ("yellow", "WARNING"), ("", " ")], one.notice, width)
    broken = sum(one.loss is not None for one in results)
    yield [("", f"{broken} of {len(results)} FAILED" if broken else f"all {len(results)} ok")]
