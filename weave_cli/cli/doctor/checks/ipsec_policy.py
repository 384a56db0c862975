"""Checks the IPsec policy that blocks unencrypted VXLAN on a host with a password."""

from __future__ import annotations

from collections.abc import Iterator

from weave_cli.base.fixes import advise
from weave_cli.cli.doctor.context import CheckContext
from weave_cli.cli.doctor.daemon_commands import format_log
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.host.firewall.vxlan_guard import has_guard
from weave_cli.net.overlays import choose_ports


def check_ipsec_policy(context: CheckContext) -> Iterator[Finding]:
    """Ask the kernel, because the policy can also be removed after the router has added it."""
    if context.clear_sources is None:
        return
    try:
        if has_guard(choose_ports(context.port, context.clear_sources).vxlan, context.clear_sources):
            return
        message = "the IPsec policy that blocks unencrypted VXLAN is missing"
        log = format_log(context.router, context.settings.router_container)
        fix = log + advise("says why, if it was refused")
    except OSError as error:
        message = (
            f"the kernel refuses the IPsec policy that blocks unencrypted VXLAN: {error.strerror or error}"
        )
        fix = advise("the kernel needs the module xfrm_user; a 64-bit kernel needs weave on a 64-bit Python")
    yield note(
        "firewall.ipsec-policy",
        message,
        why="only the firewall closes that port, so other hosts can send frames while it is flushed",
        fix=fix,
    )
