"""An attached interface outlives its container while another container shares the network namespace."""

from __future__ import annotations

from tests.lab.checks import assert_refused, until
from tests.lab.hosts import LabHost
from tests.lab.queries import ask_router


def test_address_stays_allocated_while_a_sidecar_has_it(launched_host: LabHost) -> None:
    host = launched_host
    for options in ("vpn", "side --net=container:vpn", "alone", "new"):
        host.run(f"docker run -d --init --name {options} busybox sleep 1d")
    shared, unshared = (host.run(f"weave attach {name}") + "/12" for name in ("vpn", "alone"))

    host.run("docker rm -f vpn && docker rm -f alone")
    until(lambda: unshared not in _list_allocated(host), 20, "the address without a sidecar is released")
    assert shared in _list_allocated(host)
    assert_refused(host.sh(f"weave attach {shared} new"), "container side")

    host.run(f"docker rm -f side && weave attach {shared} new")


def _list_allocated(host: LabHost) -> set[str]:
    return {cidr for owner in ask_router(host, "/ip")["owned"] or () for cidr in owner["addrs"]}
