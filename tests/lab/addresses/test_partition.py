"""Network partitions: both sides keep working and merge afterwards."""

from __future__ import annotations

from functools import partial

import pytest

from tests.lab.checks import until, wait_for_ping
from tests.lab.hosts import Lab, LabHost
from tests.lab.operations import connections, names


def start(host: LabHost, name: str) -> str:
    """Start a container with a name in the domain, and return its address."""
    host.run(
        f"docker run --net=weave -h {name}.weave.local $(weave dns-args) -d --init --name {name}"
        " busybox sleep 1d"
    )
    return host.run(f"docker inspect -f '{{{{.NetworkSettings.Networks.weave.IPAddress}}}}' {name}")


def established(host: LabHost, overlay: str = "vxlan") -> int:
    return sum(
        connection["State"] == "established" and connection["Info"].split()[0] == overlay
        for connection in connections(host)
    )


def test_partitioned_hosts_allocate_apart_and_join_again(lab: Lab) -> None:
    host1, host2, host3 = lab.hosts(3)
    host1.run("weave launch")
    host2.run("weave launch $HOST1")
    host3.run("weave launch $HOST1")
    until(lambda: all(established(host) == 2 for host in (host1, host2, host3)), 10, "full mesh")
    given = [start(host, f"before{host.number}") for host in (host1, host2, host3)]

    lab.partition([host1], [host2, host3])
    until(lambda: established(host1) == 0, 60, "the first host notices")
    until(lambda: established(host2) == 1 and established(host3) == 1, 60, "the others notice")
    given += [start(host, f"apart{host.number}") for host in (host1, host2, host3)]
    wait_for_ping(host2, "apart2", "apart3")

    lab.unblock()
    until(lambda: all(established(host) == 2 for host in (host1, host2, host3)), 90, "full mesh again")
    given += [start(host, f"after{host.number}") for host in (host1, host2, host3)]
    assert len(set(given)) == 9
    for host in (host1, host2, host3):
        pings = f"for target in {' '.join(given)}; do ping -c1 -W2 -q $target || exit; done"
        command = f"docker exec after{host.number} sh -c '{pings}'"
        until(partial(host.run, command), 60, f"the container on {host.name} reaches all others")
        for name in ("before1", "apart1", "apart2", "apart3", "after3"):
            until(
                lambda host=host, name=name: f"{name}.weave.local." in str(names(host)),  # type: ignore[misc]
                40,
                f"{name} is known on {host.name}",
            )


@pytest.mark.night
def test_blocked_vxlan_port_falls_back_to_sleeve(lab: Lab) -> None:
    host1, host2 = lab.hosts(2)
    lab.block_udp(6784)
    host1.run("weave launch")
    host2.run("weave launch $HOST1")
    until(
        lambda: established(host1, "sleeve") == established(host2, "sleeve") == 1, 10, "both hosts use sleeve"
    )
    given = [start(host, f"c{host.number}") for host in (host1, host2)]
    wait_for_ping(host1, "c1", given[1])
    wait_for_ping(host2, "c2", "c1")
    output = until(
        lambda: "6784" in (text := host2.sh("weave status connections").stdout) and text,
        20,
        "the reason names the port",
    )
    assert "vxlan=" in str(output)

    lab.unblock()
    until(
        lambda: established(host1) == established(host2) == 1,
        40,
        "both hosts use VXLAN once its port is open",
    )
    wait_for_ping(host1, "c1", given[1])

    lab.block_udp(6784)
    until(
        lambda: established(host1, "sleeve") == established(host2, "sleeve") == 1,
        20,
        "both hosts use sleeve again",
    )
    wait_for_ping(host2, "c2", given[0])
    for host in (host1, host2):
        assert host.run("weave report -f '{{.Router.TerminationCount}}'") == "0"


@pytest.mark.night
def test_both_data_ports_blocked_is_reported(lab: Lab) -> None:
    host1, host2 = lab.hosts(2)
    for port in (6783, 6784):
        lab.block_udp(port)
    host1.run("weave launch-router")
    host2.run("weave launch-router $HOST1")
    until(
        lambda: "vxlan=no heartbeats" in host2.sh("weave status connections").stdout,
        20,
        "one reason is shown",
    )

    def find_final_log() -> str | None:
        """The host that times out first logs the reasons; the other only sees the connection close."""
        logs = (host.run("docker logs weave 2>&1") for host in (host1, host2))
        return next((text for text in logs if "no working forwarders" in text), None)

    output = str(until(find_final_log, 100, "both reasons are logged"))
    assert "vxlan: no heartbeats through UDP port 6784" in output and "; sleeve: " in output
    lab.unblock()
    until(lambda: established(host1) == established(host2) == 1, 90, "connected once the ports are open")
