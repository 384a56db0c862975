"""Describes the leaked resources that the plugin has found. No I/O."""

from __future__ import annotations

from weave_cli.router_api.report.leaks import Leaks


def describe_leaks(leaks: Leaks) -> str:
    """Summarize the leaks, as in `2 found (1 endpoint, 1 device), 3 removed`.

    The result is empty if there never were any.
    """
    if not any((*leaks.suspected.values(), *leaks.removed.values())):
        return ""
    kinds = ", ".join(
        f"{count} {kind.removesuffix('es' if kind == 'addresses' else 's') if count == 1 else kind}"
        for kind, count in leaks.suspected.items()
        if count
    )
    found = f"{sum(leaks.suspected.values())} found" + (f" ({kinds})" if kinds else "")
    return f"{found}, {sum(leaks.removed.values())} removed"
