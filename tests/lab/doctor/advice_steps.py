"""Steps that each cause a problem on a used host, and paste what weave prints. See risky_advice.py."""

from __future__ import annotations

import json
import re

from tests.advice import accepted, decided
from tests.lab.doctor.advice_scene import (
    STRANGER,
    Scene,
    admits_stranger,
    list_fixes,
    paste,
    removing_new_rules,
)
from tests.lab.doctor.diagnosis import LIMIT_S
from tests.lab.examples.tutorial import ROOT
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import assert_refused, until
from tests.lab.helpers.firewalls import find_nft, run_nft
from tests.lab.networks.shared import problems
from weave_cli.base.constants import SWARM_DRIVER, TEST_LABEL
from weave_cli.base.settings import is_older
from weave_cli.diagnosis.decisions import advise_on_starting_over

_SSH = "#!/bin/sh\nexec docker -H unix:///run/docker.sock system dial-stdio\n"
_NFTABLES = """'
table inet own {
    chain input {
        type filter hook input priority 0; policy drop;
        ct state established,related accept
        iif lo accept
    }
    chain forward { type filter hook forward priority 0; policy drop; }
}'"""
_LEAVE_THINGS = f"""set -e
ip link add vethwepl9999999 type veth
ip link add datapath type bridge
docker create --name interrupted --label {TEST_LABEL} busybox
mkdir -p /tmp/plugin/rootfs
echo '{{"interface": {{"socket": "other.sock"}}}}' >/tmp/plugin/config.json
docker plugin create {SWARM_DRIVER} /tmp/plugin
rm -r /tmp/plugin
"""


def find_port(host: LabHost, container: str) -> str:
    index = host.run(f"docker exec {container} sh -c 'cat /sys/class/net/ethwe*/iflink'").split()[0]
    return host.run(f"ip -o link | sed -n 's/^{index}: \\([^@]*\\).*/\\1/p'")


def assert_admits_peer(scene: Scene) -> None:
    assert scene.peer.sh(f"timeout 5 bash -c ': >/dev/tcp/{scene.host.ip}/6783'").status == 0


def paste_with_nft(host: LabHost, *codes: str) -> None:
    """Only with that program can doctor name the table that drops a packet."""
    script = f'#!/bin/sh\nexec {find_nft()} "$@"\n'
    host.run("mkdir -p /run/nft && cat >/run/nft/nft && chmod +x /run/nft/nft", stdin=script)
    document = json.loads(host.sh("PATH=/run/nft:$PATH weave doctor -o json", timeout=LIMIT_S).stdout)
    fixes = [(row["code"], row["mend"]) for row in document["data"]["findings"] if row["mend"]]
    assert set(codes) <= set(dict(fixes)), fixes
    pasted = (accepted(fix) for code, fix in fixes if code in codes)
    host.run("\n".join(("set -e; PATH=/run/nft:$PATH", *pasted)))


def open_an_nftables_table(scene: Scene) -> None:
    host = scene.host
    run_nft(host, _NFTABLES)
    host.run("iptables -w -P INPUT ACCEPT")  # or the allowlist would hide a rule that admits too much
    was_filtered = host.run("sysctl -ne net.bridge.bridge-nf-call-iptables") == "1"
    host.set_bridge_filter(True)
    try:
        paste_with_nft(host, "firewall.policy", "firewall.bridge", "firewall.dns")
        assert_admits_peer(scene)
        assert not admits_stranger(host)
    finally:
        host.set_bridge_filter(was_filtered)
        host.run("iptables -w -P INPUT DROP")
        run_nft(host, "delete table inet own")


def accept_local_containers(scene: Scene) -> None:
    host = scene.host
    was_filtered = host.run("sysctl -ne net.bridge.bridge-nf-call-iptables") == "1"
    host.set_bridge_filter(True)
    with removing_new_rules(host, "mangle", "INPUT"), removing_new_rules(host, "mangle", "FORWARD"):
        host.run("iptables -w -t mangle -A INPUT -p udp --dport 53 -j DROP")
        host.run("iptables -w -t mangle -A FORWARD -j DROP")
        paste_with_nft(host, "firewall.bridge", "firewall.dns")
        rules = re.findall(r"(?m)^-A (?:INPUT|FORWARD) (.*)-j ACCEPT", host.run("iptables -w -t mangle -S"))
        devices = {rule.partition("-i ")[2].split()[0] for rule in rules}
        assert devices == {"weave", "docker0", "docker_gwbridge", "br-+"}, rules
    host.set_bridge_filter(was_filtered)


def open_the_udp_ports(scene: Scene) -> None:
    """The texts leave the command to doctor."""
    _, host, peer = scene
    host.run(f"iptables -w -D INPUT -s {peer.ip} -p udp --dport 6783:6784 -j ACCEPT")
    paste(host, "firewall.policy")
    opened = re.findall(
        r"(?m)^-A INPUT (.*)-p udp .*--dport (\d+) -j ACCEPT", host.run("iptables -w -S INPUT")
    )
    assert sorted(opened) == [(f"-s {peer.ip}/32 ", port) for port in ("6783", "6784")]


def expose_to_named_clients(scene: Scene) -> None:
    host = scene.host
    target = host.run("docker inspect -f '{{.NetworkSettings.Networks.back.IPAddress}}' kept")
    knock = f"ip netns exec stranger timeout 1 bash -c ': >/dev/tcp/{target}/80'"
    host.run(f"weave expose --network back --allow-from {STRANGER}/32")
    until(lambda: "refused" in host.sh(knock).stderr, 20, "the container answers an admitted machine")
    commands = re.findall(
        r"weave expose --network shop (--allow.*)", (ROOT / "docs/guides/expose.md").read_text()
    )
    assert commands
    for options in commands:
        host.run(f"weave expose --network back {options}")
        assert host.sh(knock).status == 124, options
    host.run("weave hide --network back")


def remove_leftovers(scene: Scene) -> None:
    host = scene.host
    host.run(f"{_LEAVE_THINGS}ip address add 169.254.7.7/16 dev {find_port(host, 'scratch')}")
    codes = (
        "leftovers.pair",
        "leftovers.foreign",
        "leftovers.test",
        "devices.foreign",
        "daemons.swarm-plugin",
    )
    for fix in list_fixes(host, *codes):
        # This host has no swarm to launch a plugin for.
        host.run(decided(fix).partition(" && weave launch-plugin")[0])
    left = host.run("ip -o address; ip -o link; docker ps -a; docker plugin ls")
    assert not re.findall(f"169.254.7.7|vethwepl9999999|datapath|interrupted|{SWARM_DRIVER}", left)


def leave_a_surplus_network(scene: Scene) -> None:
    host = scene.host
    if not is_older(host.engine.version, "29.0"):
        return  # later engines do not keep a network that fails to connect
    host.run("docker network create -d weavemesh --ipam-driver weavemesh --subnet 10.33.0.0/24 inner")
    host.run("! docker network connect inner kept")
    paste(host, "containers.overlap")
    assert "inner" not in host.run("docker inspect -f '{{json .NetworkSettings.Networks}}' kept")
    host.run("docker network rm inner")


def admit_the_peer_over_ssh(scene: Scene) -> None:
    _, host, peer = scene
    rule = f"INPUT -s {peer.ip} -p tcp --dport 6783 -j ACCEPT"
    host.run(f"iptables -w -D {rule}")
    host.run("mkdir -p /run/laptop && cat >/run/laptop/ssh && chmod +x /run/laptop/ssh", stdin=_SSH)
    remotely = "PATH=/run/laptop:$PATH DOCKER_HOST=ssh://admin@server"
    document = json.loads(host.sh(f"{remotely} weave doctor -o json", timeout=LIMIT_S).stdout)
    (fix,) = (row["mend"] for row in document["data"]["findings"] if row["code"] == "firewall.policy")
    assert "in a shell on server," in document["notices"][-1]
    host.run(f"{accepted(fix)}\niptables -w -C {rule}")


def make_an_exception(scene: Scene) -> None:
    host = scene.host
    host.run("iptables -w -I INPUT -p tcp --dport 6783 -m conntrack --ctstate NEW -j DROP")
    paste(host, "firewall.ports")
    assert_admits_peer(scene)


def end_a_conflict(scene: Scene) -> None:
    _, host, peer = scene
    host.run("docker stop weave")
    peer.run("weave network rm back && weave network create --internal --subnet 10.60.3.0/24 back")
    host.run("\n".join(list_fixes(host, "firewall.policy")))  # no peer is known now, so it admits none
    host.run("docker start weave")
    until(lambda: problems(host) == [("back", host.name, "blocked")], 60, "the conflict is known")
    assert "docker stop" not in host.run("weave status"), "the router does not know the containers"
    paste(host, "networks.blocked")
    assert host.run("docker network inspect -f '{{.Internal}}' back") == "true"


def replace_a_local_network(scene: Scene) -> None:
    _, host, peer = scene
    peer.run("weave network create proxy")
    (advice,) = list_fixes(host, "networks.name-taken")
    host.run(decided(advice, "deletes its settings, and lets other hosts reach"), timeout=LIMIT_S)
    assert host.run("docker network inspect -f '{{.Driver}}' proxy") == "weave"


def restart_containers(scene: Scene) -> None:
    host = scene.host
    for name in ("kept", "scratch"):
        host.run(f"ip link set {find_port(host, name)} nomaster")
    fixes = list_fixes(host, "devices.detached")
    assert len(fixes) == 2
    host.run("\n".join(("set -e", *map(accepted, fixes))), timeout=LIMIT_S)


def recreate_the_default_network(scene: Scene) -> None:
    host = scene.host
    output = host.run("weave relaunch --no-multicast-route 2>&1", timeout=LIMIT_S)
    fix = output.partition("To change it: ")[2].splitlines()[0]
    assert "was recreated" in host.run(f"exec 2>&1; {decided(fix)}", timeout=LIMIT_S)


def recreate_the_gateway_bridge(scene: Scene) -> None:
    lab, host, _ = scene
    lab.set_mtu(host, 1450)
    paste(host, "gateway.settings")
    assert host.run("cat /sys/class/net/docker_gwbridge/mtu") == "1450"


def keep_the_range_despite_a_vpn(scene: Scene) -> None:
    """Pasted as it is, the fix must not reset the host."""
    host = scene.host
    host.run("ip link add vpn0 up type bridge && ip route add 10.46.0.0/16 dev vpn0")
    try:
        fixes = list_fixes(host, "ranges.routes")
    finally:
        host.run("ip link del vpn0")
    assert decided(fixes[0], "discards").startswith("weave reset --keep-config")
    host.run("\n".join(("set -e", *fixes)))


def try_removals(scene: Scene) -> None:
    assert_refused(scene.host.sh(decided(advise_on_starting_over())), "would permanently lose their network")
    for name in ("weave", "docker_gwbridge"):
        assert_refused(scene.host.sh(f"docker network rm {name}"), "active endpoints")
