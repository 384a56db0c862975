"""Doctor's fixes for problems of a single host: each is caused, fixed as printed, and then gone."""

from __future__ import annotations

import json
from collections.abc import Iterable
from typing import NamedTuple

import pytest

from tests.advice import covers
from tests.lab.checks import until
from tests.lab.daemons import add_resolvectl, install_daemons, start_resolved
from tests.lab.doctor.diagnosis import diagnose
from tests.lab.firewalls import firewalls_on, start_firewalld
from tests.lab.hosts import LabHost
from tests.lab.operations import start
from tests.lab.systemd import boot_with_systemd
from weave_cli.base.names import TEST_LABEL
from weave_cli.deploy.host_config import CONFIG_FILE

pytestmark = [pytest.mark.lab, pytest.mark.timeout(900)]

_LIMIT_S = 240
_SWARM_PLUGIN = "$(pgrep -f 'weave_cli[.]plugin --managed')"
#: What doctor reads of the table that Docker 29 creates with firewall-backend=nftables.
_DOCKER_TABLES = (
    "nft add table ip docker-bridges; nft add table ip6 docker-bridges;"
    " nft add chain ip docker-bridges filter-forward-out__docker0"
)


class Case(NamedTuple):
    finding: str
    """As for `covers`. The phrase must also be in the finding's text."""
    cause: str
    check: str = ""
    """A command that must succeed after the fix."""


def follow_all(host: LabHost, cases: Iterable[Case]) -> None:
    for case in cases:
        follow_case(host, case)


def follow_case(host: LabHost, case: Case) -> None:
    code, _, phrase = case.finding.partition(": ")

    def list_fixes() -> list[str]:
        rows = diagnose(host)
        return [
            row["mend"] for row in rows if row["code"] == code and phrase in f"{row['seen']} {row['why']}"
        ]

    host.run(case.cause, timeout=_LIMIT_S)
    fixes = until(list_fixes, 90, f"doctor reports {case.finding}")
    for fix in dict.fromkeys(fixes):
        host.run(fix, timeout=_LIMIT_S)
    until(lambda: not list_fixes(), 90, f"{case.finding} is gone after: {fixes}")
    if case.check:
        host.run(case.check, timeout=_LIMIT_S)


def pid_of(container: str) -> str:
    return f"$(docker inspect -f '{{{{.State.Pid}}}}' {container})"


def test_containers_of_a_running_connectivity_test_are_no_leftovers(launched_host: LabHost) -> None:
    host = launched_host
    pid = host.run("weave connectivity test >/dev/null 2>&1 & echo $!")
    try:
        list_containers = f"docker ps -aq --filter label={TEST_LABEL}"
        host.run(f"until {list_containers} | grep -q .; do sleep 0.05; done; kill -STOP {pid}")
        assert "leftovers.test" not in [row["code"] for row in diagnose(host)]
    finally:
        host.run(f"kill -KILL {pid}")
    follow_case(host, Case("leftovers.test", list_containers))


@pytest.mark.night
def test_daemons(host: LabHost) -> None:
    follow_all(
        host,
        [
            Case("daemons.router: is taken by", "docker create --name weave busybox", "docker rm weave-old"),
            Case(
                "daemons.router: has not been launched",
                "true",
            ),
            Case("daemons.proxy: available until it runs", "docker pause weaveproxy"),
            Case("daemons.router: will wait for it", f"kill -STOP {pid_of('weave')}"),
            Case("plugin.socket: accepts connections", f"kill -STOP {pid_of('weaveplugin')}"),
        ],
    )


@pytest.mark.night
def test_plugin_and_configuration(host: LabHost) -> None:
    host.run("weave launch --nickname=before", timeout=_LIMIT_S)
    follow_all(
        host,
        [
            # A working plugin would create the socket again.
            Case(
                "plugin.socket: its socket is missing",
                f"kill -STOP {pid_of('weaveplugin')} && rm /run/docker/plugins/weave*.sock",
            ),
            Case("plugin.default-network", "docker network rm weave"),
            Case("leftovers.pair", "ip link add vethwepl9999999 type veth"),
            Case(
                "daemons.pending: is not in effect",
                f"sed -i s/before/edited/ {CONFIG_FILE}",
                "weave status | grep -q edited",
            ),
            Case("daemons.proxy: that need it do not start", "docker rm -f weaveproxy"),
        ],
    )


@covers("connectivity: pair.plugin_error")
@pytest.mark.night
def test_containers(spare_host: LabHost) -> None:
    host = spare_host
    host.run("weave launch && weave network create shop", timeout=_LIMIT_S)
    follow_all(
        host,
        [
            Case(
                "containers.overlap",
                "docker run -d --init --name both --net=weave busybox sleep 1d"
                " && docker network create -d weavemesh --ipam-driver weavemesh --subnet 10.33.0.0/24 inner"
                " && ! docker network connect inner both",
                "docker exec both true",
            ),
            Case(
                "expose.forwarding",
                "weave expose --network shop --allow-from 198.51.100.7/32 && sysctl -w net.ipv4.ip_forward=0",
            ),
        ],
    )
    host.run("docker rm -f both && docker network rm inner && docker kill weaveplugin")
    targets = json.loads(host.sh("weave connectivity test -o json", timeout=_LIMIT_S).stdout)["data"][
        "targets"
    ]
    (fix,) = (target["loss"]["mend"] for target in targets if target["loss"])
    host.run(f"{fix} && weave connectivity test", timeout=_LIMIT_S)

    start(host, "web", "--net=shop")
    follow_all(
        host,
        [
            Case(
                "containers.interface",
                f"nsenter -t {pid_of('web')} -n ip link del ethwe0",
                "docker exec web ip link show ethwe0",
            ),
        ],
    )


@pytest.mark.night
def test_swarm_plugin(spare_host: LabHost) -> None:
    host = spare_host
    host.run("weave launch", timeout=_LIMIT_S)
    follow_all(
        host,
        [
            Case(
                "daemons.swarm-plugin: is disabled",
                "docker swarm init --advertise-addr $HOST1 && weave launch-plugin --managed"
                " && docker plugin disable -f weave:swarm",
            ),
            Case("daemons.swarm-plugin: enabled but does not respond", f"kill -STOP {_SWARM_PLUGIN}"),
        ],
    )


@pytest.mark.night
def test_docker_service(spare_host: LabHost) -> None:
    host = spare_host
    boot_with_systemd(host)
    host.run("weave launch", timeout=_LIMIT_S)
    allow_start = "systemctl reset-failed docker"  # it allows only three starts a minute
    follow_all(
        host,
        [
            Case("docker.answers", "systemctl stop docker.socket docker; weave doctor || true", allow_start),
            Case(
                "dns.default: has not been restarted",
                "weave doctor --wait 60s; weave dns-default enable --fallback 192.0.2.53",
                allow_start,
            ),
            Case("gateway.nat", "docker run --rm --net=weave busybox true && iptables -t nat -F"),
        ],
    )


@pytest.mark.night
def test_systemd_resolved(spare_host: LabHost) -> None:
    host = spare_host
    install_daemons(host)
    host.run(
        "echo nameserver 127.0.0.53 >/etc/resolv.conf; sed -i 's/^hosts:.*/hosts: dns/' /etc/nsswitch.conf"
    )
    # Plugin and proxy would register the name server with a resolved that starts later.
    host.run("weave launch-router && weave expose --dns", timeout=_LIMIT_S)
    start_resolved(host)
    add_resolvectl(host)
    follow_case(host, Case("expose.names: systemd-resolved does not look up", "true"))


@pytest.mark.night
def test_firewalls(host: LabHost) -> None:
    with firewalls_on(host):
        follow_all(
            host,
            [
                Case(
                    "firewall.forward",
                    f"{_DOCKER_TABLES}; iptables -F FORWARD; iptables -P FORWARD DROP",
                    "iptables -S FORWARD | grep -x -- '-P FORWARD DROP'",
                ),
                Case(
                    "firewall.backend: its old nftables rules remain",
                    "iptables -N DOCKER-FORWARD; iptables -A FORWARD -j DOCKER-FORWARD",
                ),
                Case(
                    "firewall.policy",
                    "ufw deny 6784/udp && ufw --force enable",
                    "ufw status | grep '6784/udp  *DENY' && ufw disable",
                ),
            ],
        )
        host.stop_engine()
        start_firewalld(host)
        host.start_engine()
        host.run("weave launch && docker run --rm --net=weave busybox true", timeout=_LIMIT_S)
        follow_case(
            host,
            Case(
                "firewall.dns",
                "firewall-cmd --zone=public --change-interface=docker_gwbridge",
                "firewall-cmd --get-zone-of-interface=docker_gwbridge | grep -x public",
            ),
        )
