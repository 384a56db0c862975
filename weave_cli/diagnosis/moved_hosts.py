"""Says how to reconnect to a host whose address may have changed. It cannot dial a host behind NAT itself."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from weave_cli.base.escaping import quote_argument
from weave_cli.base.fixes import decide
from weave_cli.base.host_port import join_host_port, split_host_port
from weave_cli.diagnosis.findings import Finding, note
from weave_cli.diagnosis.host_states import Host, HostCondition
from weave_cli.router_api.report.mesh import Router


def check_moved_hosts(router: Router, hosts: Sequence[Host]) -> Iterator[Finding]:
    """Add a note for each missing host whose IP address is a target. Names are resolved again anyway."""
    targets = router["Targets"] or ()
    missing = {
        host.address: host.label
        for host in hosts
        if host.state in (HostCondition.NOT_RESPONDING, HostCondition.GONE)
        if host.is_silent or not host.is_in_mesh
    }
    for target in targets:
        ip, port = split_host_port(target)
        if ip not in missing:
            continue
        new = quote_argument(join_host_port("NEW_ADDRESS", None if port == str(router["Port"]) else port))
        command = f"weave connect --replace {new}"
        if len(targets) > 1:  # --replace would drop the others
            command = f"weave connect {new} && weave forget {quote_argument(target)}"
        yield note(
            "connections.moved",
            f"this host looks for {missing[ip]} at a fixed address",
            fix=decide("This replaces the stored address", command, when=f"If it is no longer at {ip}"),
        )
