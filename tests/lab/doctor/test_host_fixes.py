"""Doctor's fixes for problems of a single host: each is caused, fixed as printed, and then gone."""

from __future__ import annotations

import json

import pytest

from tests.advice import accepted, fill_in
from tests.lab.doctor.diagnosis import LIMIT_S, diagnose
from tests.lab.harness.hosts import LabHost
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until
from tests.lab.helpers.daemons import add_resolvectl, install_daemons, start_resolved
from tests.lab.helpers.firewalls import firewalls_on, start_firewalld
from tests.lab.helpers.operations import start
from weave_cli.base.settings import is_older
from weave_cli.deploy.config.host_config import CONFIG_FILE

pytestmark = pytest.mark.night

_SWARM_PLUGIN = "$(pgrep -f 'weave_cli[.]plugin --managed')"
#: What doctor reads of the table that Docker 29 creates with firewall-backend=nftables.
_DOCKER_TABLES = (
    "nft add table ip docker-bridges; nft add table ip6 docker-bridges;"
    " nft add chain ip docker-bridges filter-forward-out__docker0"
)


def follow(host: LabHost, finding: str, cause: str = "true", check: str = "true") -> None:
    """Run `cause`, the fix of the finding, and `check`.

    The finding is a code, or `CODE: PHRASE` with a phrase from doctor's text.
    """
    code, _, phrase = finding.partition(": ")

    def list_fixes() -> list[str]:
        rows = diagnose(host)
        return [
            row["mend"] for row in rows if row["code"] == code and phrase in f"{row['seen']} {row['why']}"
        ]

    host.run(cause, timeout=LIMIT_S)
    fixes = until(list_fixes, 90, f"doctor reports {finding}")
    for fix in dict.fromkeys(fixes):
        host.run(accepted(fill_in(fix, "0.0.0.0/0")), timeout=LIMIT_S)
    until(lambda: not list_fixes(), 90, f"{finding} is gone after: {fixes}")
    host.run(check, timeout=LIMIT_S)


def pid_of(container: str) -> str:
    return f"$(docker inspect -f '{{{{.State.Pid}}}}' {container})"


def test_daemons(host: LabHost) -> None:
    follow(host, "daemons.router: is taken by", "docker create --name weave busybox", "docker rm weave-old")
    host.run("weave launch", timeout=LIMIT_S)
    follow(host, "daemons.proxy: available until it runs", "docker pause weaveproxy")
    freeze_plugin = f"kill -STOP {pid_of('weaveplugin')}"
    follow(host, "plugin.socket: accepts connections", freeze_plugin)
    # A working plugin would create the socket again.
    follow(
        host, "plugin.socket: its socket is missing", f"{freeze_plugin} && rm /run/docker/plugins/weave*.sock"
    )
    follow(host, "plugin.default-network", "docker network rm weave")
    follow(host, "leftovers.pair", "ip link add vethwepl9999999 type veth")
    edit = f"weave relaunch --nickname=before && sed -i s/before/edited/ {CONFIG_FILE}"
    follow(host, "daemons.pending: is not in effect", edit, "weave status | grep -q edited")
    follow(host, "daemons.proxy: that need it do not start", "docker rm -f weaveproxy")


def test_containers(spare_host: LabHost) -> None:
    host = spare_host
    host.run("weave launch && weave network create shop", timeout=LIMIT_S)
    overlap = (
        "docker run -d --init --name both --net=weave busybox sleep 1d"
        " && docker network create -d weavemesh --ipam-driver weavemesh --subnet 10.33.0.0/24 inner"
        " && ! docker network connect inner both"
    )
    if is_older(host.engine.version, "29.0"):  # later engines do not keep a network that fails to connect
        follow(host, "containers.overlap", overlap, "docker exec both true")
    expose = "weave expose --network shop --allow-from 198.51.100.7/32"
    follow(host, "expose.forwarding", f"{expose} && sysctl -w net.ipv4.ip_forward=0")
    start(host, "web", "--net=shop")
    unplug = f"nsenter -t {pid_of('web')} -n ip link del ethwe0"
    follow(host, "containers.interface", unplug, "docker exec web ip link show ethwe0")


def test_swarm_plugin(spare_host: LabHost) -> None:
    host = spare_host
    host.run("weave launch && docker swarm init --advertise-addr $HOST1", timeout=LIMIT_S)
    host.run("weave launch-plugin --managed", timeout=LIMIT_S)
    follow(host, "daemons.swarm-plugin: is disabled", "docker plugin disable -f weave:swarm")
    host.run(f"kill -STOP {_SWARM_PLUGIN}")
    verdict = json.loads(host.run("weave status -o json"))["data"]["verdict"]
    assert not verdict["healthy"] and "is enabled but does not respond" in str(verdict["problems"])
    follow(host, "daemons.swarm-plugin: enabled but does not respond")
    assert "weave:swarm" not in str(json.loads(host.run("weave status -o json"))["data"]["verdict"])


def test_docker_service(spare_host: LabHost) -> None:
    host = spare_host
    boot_with_systemd(host)
    host.run("weave launch", timeout=LIMIT_S)
    allow_start = "systemctl reset-failed docker"  # it allows only three starts a minute
    follow(host, "docker.answers", "systemctl stop docker.socket docker; weave doctor || true", allow_start)
    enable = "weave doctor --wait 60s; weave dns-default enable --fallback 192.0.2.53"
    follow(host, "dns.default: has not been restarted", enable, allow_start)
    follow(host, "gateway.nat", "docker run --rm --net=weave busybox true && iptables -t nat -F")


def test_systemd_resolved(spare_host: LabHost) -> None:
    host = spare_host
    install_daemons(host)
    host.run(
        "echo nameserver 127.0.0.53 >/etc/resolv.conf; sed -i 's/^hosts:.*/hosts: dns/' /etc/nsswitch.conf"
    )
    # Plugin and proxy would register the name server with a resolved that starts later.
    host.run("weave launch-router && weave expose --dns", timeout=LIMIT_S)
    start_resolved(host)
    add_resolvectl(host)
    follow(host, "expose.names: systemd-resolved does not look up")


def test_firewalls(host: LabHost) -> None:
    with firewalls_on(host):
        drop = f"{_DOCKER_TABLES}; iptables -F FORWARD; iptables -P FORWARD DROP"
        follow(host, "firewall.forward", drop, "iptables -S FORWARD | grep -x -- '-P FORWARD DROP'")
        switch_back = "iptables -N DOCKER-FORWARD; iptables -A FORWARD -j DOCKER-FORWARD"
        follow(host, "firewall.backend: its old nftables rules remain", switch_back)
        deny = "ufw deny 6784/udp && ufw --force enable"
        follow(host, "firewall.policy", deny, "ufw status | grep '6784/udp  *DENY' && ufw disable")

        host.stop_engine()
        start_firewalld(host)
        host.start_engine()
        host.run("weave launch && docker run --rm --net=weave busybox true", timeout=LIMIT_S)
        move = "firewall-cmd --zone=public --change-interface=docker_gwbridge"
        follow(
            host,
            "firewall.dns",
            move,
            "firewall-cmd --get-zone-of-interface=docker_gwbridge | grep -x public",
        )
