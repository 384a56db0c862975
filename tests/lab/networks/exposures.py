"""Reads and probes the exposure of a host."""

from __future__ import annotations

from tests.lab.combinations.deployment import Container
from tests.lab.helpers.checks import until
from tests.lab.helpers.isolation_probes import Namespace
from tests.lab.helpers.operations import report

FAMILIES = (4, 6)


def run(host, name, network):
    until(
        lambda: host.sh(f"docker network inspect {network}").status == 0,
        30,
        f"{host.name} has network {network}",
    )
    host.run(f"docker run -d --init --cap-add NET_ADMIN --net={network} --name {name} busybox sleep 1d")
    return Container(host, name, Namespace.of(host, name))


def read_exposure(host, network):
    return next((row for row in report(host).get("Exposures", ()) if row["Network"] == network), None)


def own_address(host, network, family):
    return read_exposure(host, network)["Addresses"][FAMILIES.index(family)].partition("/")[0]


def to(container, family=4):
    return container.namespace, container.weave_address(family).ip


def resolve(host, name, server):
    return host.sh(f"timeout 3 busybox nslookup {name} {server}").stdout.partition("Name:")[2].split()
