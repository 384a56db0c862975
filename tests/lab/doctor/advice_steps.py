"""Steps that each cause a problem on a used host, and paste what weave prints. See risky_advice.py."""

from __future__ import annotations

import json
from typing import NamedTuple

from tests.lab.checks import assert_refused, until
from tests.lab.doctor.diagnosis import LIMIT_S, diagnose
from tests.lab.hosts import Lab, LabHost
from tests.lab.networks.shared import problems
from weave_cli.router_api.report.advice import START_OVER

_SSH = "#!/bin/sh\nexec docker -H unix:///run/docker.sock system dial-stdio\n"


class Scene(NamedTuple):
    """`host` admits only `peer`. Its containers are on `weave`, the shared `back` and the local `proxy`."""

    lab: Lab
    host: LabHost
    peer: LabHost


def list_fixes(host: LabHost, code: str) -> list[str]:
    return until(lambda: [row["mend"] for row in diagnose(host) if row["code"] == code], 90, code)


def paste(host: LabHost, code: str) -> None:
    for fix in list_fixes(host, code):
        host.run(fix, timeout=LIMIT_S)


def admit_the_peer_over_ssh(scene: Scene) -> None:
    _, host, peer = scene
    rule = f"INPUT -s {peer.ip} -p tcp --dport 6783 -j ACCEPT"
    host.run(f"iptables -w -D {rule}")
    host.run("mkdir -p /run/laptop && cat >/run/laptop/ssh && chmod +x /run/laptop/ssh", stdin=_SSH)
    remotely = "PATH=/run/laptop:$PATH DOCKER_HOST=ssh://admin@server"
    document = json.loads(host.sh(f"{remotely} weave doctor -o json", timeout=LIMIT_S).stdout)
    (fix,) = (row["mend"] for row in document["data"]["findings"] if row["code"] == "firewall.policy")
    assert "in a shell on server," in document["notices"][-1]
    host.run(f"{fix}\niptables -w -C {rule}")


def make_an_exception(scene: Scene) -> None:
    _, host, peer = scene
    host.run("iptables -w -I INPUT -p tcp --dport 6783 -m conntrack --ctstate NEW -j DROP")
    paste(host, "firewall.ports")
    assert peer.sh(f"timeout 5 bash -c ': >/dev/tcp/{host.ip}/6783'").status == 0


def end_a_conflict(scene: Scene) -> None:
    _, host, peer = scene
    host.run("docker stop weave")
    peer.run("weave network rm back && weave network create --internal --subnet 10.60.3.0/24 back")
    paste(host, "firewall.policy")  # no peer is known now
    host.run("docker start weave")
    until(lambda: problems(host) == [("back", host.name, "blocked")], 60, "the conflict is known")
    assert "docker stop" not in host.run("weave status"), "the router does not know the containers"
    paste(host, "networks.blocked")
    assert host.run("docker network inspect -f '{{.Internal}}' back") == "true"


def replace_a_local_network(scene: Scene) -> None:
    _, host, peer = scene
    peer.run("weave network create proxy")
    (advice,) = list_fixes(host, "networks.name-taken")
    warning, _, command = advice.partition(f"run on {host.name}: ")
    assert "deletes its settings, and lets other hosts reach" in warning
    host.run(command, timeout=LIMIT_S)
    assert host.run("docker network inspect -f '{{.Driver}}' proxy") == "weave"


def restart_containers(scene: Scene) -> None:
    host = scene.host
    for name in ("kept", "scratch"):
        index = host.run(f"docker exec {name} sh -c 'cat /sys/class/net/ethwe*/iflink'").split()[0]
        host.run(f"ip link set $(ip -o link | sed -n 's/^{index}: \\([^@]*\\).*/\\1/p') nomaster")
    fixes = list_fixes(host, "devices.detached")
    assert len(fixes) == 2
    host.run("\n".join(("set -e", *fixes)), timeout=LIMIT_S)


def recreate_the_default_network(scene: Scene) -> None:
    host = scene.host
    output = host.run("weave relaunch --no-multicast-route 2>&1", timeout=LIMIT_S)
    fix = output.partition("To change it: ")[2].splitlines()[0]
    assert "was recreated" in host.run(f"exec 2>&1; {fix}", timeout=LIMIT_S)


def recreate_the_gateway_bridge(scene: Scene) -> None:
    lab, host, _ = scene
    lab.set_mtu(host, 1450)
    paste(host, "gateway.settings")
    assert host.run("cat /sys/class/net/docker_gwbridge/mtu") == "1450"


def try_removals(scene: Scene) -> None:
    assert_refused(scene.host.sh(START_OVER), "would permanently lose their network")
    for name in ("weave", "docker_gwbridge"):
        assert_refused(scene.host.sh(f"docker network rm {name}"), "active endpoints")
