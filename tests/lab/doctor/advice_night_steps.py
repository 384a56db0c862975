"""Like advice_steps.py, for advice that takes long to follow, or after which the host must be replaced."""

from __future__ import annotations

import re

from tests.advice import accepted, decided
from tests.lab.compose import compose_plugin
from tests.lab.doctor.advice_scene import NAMES, OUTSIDE, Scene, list_fixes, paste
from tests.lab.doctor.advice_steps import assert_admits_peer, find_port
from tests.lab.doctor.diagnosis import LIMIT_S, diagnose
from tests.lab.examples.tutorial import ROOT
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.firewalls import install_firewalls, start_firewalld
from tests.lab.helpers.operations import start
from tests.lab.networks.shared import problems
from weave_cli.base.constants import BRIDGE_VETH_PREFIX, TUNNEL_DEVICE
from weave_cli.base.docker_service import RESTART_COST, STOP_EFFECT
from weave_cli.diagnosis.address_conflicts import advise_on_overlap
from weave_cli.diagnosis.advice import advise_on_refused_change

_ADDRESS = "docker inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' scratch"
_PRINT_DEVICE_HINTS = """
from weave_cli.base.errors import HostError
from weave_cli.host.devices import tap, wireguard
for create in (lambda: tap.open_tap(name="weavetap-taken"), lambda: wireguard.ensure_tunnel(None, 1400)):
    try:
        create()
    except HostError as error:
        print(error.hint)
"""
_PRINT_REPLACEMENT = """
from weave_cli.attach.address_fixes import advise_on_replacement
from weave_cli.attach.address_use import list_used
from weave_cli.base.settings import read_settings
from weave_cli.local.status import read_report
from weave_cli.engine.connection.client import open_docker
settings = read_settings()
client = open_docker(settings)
(used,) = (entry for entry in list_used(client) if entry.is_fixed)
print(advise_on_replacement(client, used, None, read_report(settings)["NetworkProblems"]))
"""
_PROJECT = "services: {api: {image: busybox, init: true, command: sleep 1d, network_mode: weave}}"


def connect_again(host: LabHost, *networks: str) -> None:
    for network in networks:
        host.run(f"docker network connect {network} kept && docker network connect {network} scratch")


def start_again(host: LabHost) -> None:
    host.run("docker start kept side", timeout=LIMIT_S)


def correct_the_mtu(scene: Scene) -> None:
    host = scene.host
    host.run("weave stop-plugin")  # it would correct the MTU itself
    for name, mtu in (("kept", 9000), ("scratch", 1300)):
        host.run(f"ip link set {find_port(host, name)} mtu {mtu}")
    codes = ("containers.mtu", "containers.small-mtu")
    paste(host, *codes)
    until(lambda: not [row for row in diagnose(host) if row["code"] in codes], 60, "both MTUs are right")


def replace_a_fixed_address(scene: Scene) -> None:
    _, host, peer = scene
    fixed = "10.32.7.7"
    assert "'docker network disconnect', then" in host.sh(f"weave attach {fixed}/12 scratch").stderr
    host.run(f"docker network disconnect weave scratch && docker network connect --ip {fixed} weave scratch")
    host.run(f"curl -fsS --unix-socket /run/weave/router.sock -X DELETE http://localhost/ip/{fixed}")
    start(peer, "rival", f"--init --net=weave --ip {fixed}")
    (fix,) = list_fixes(host, "containers.address")
    assert decided(fix).startswith("docker network disconnect weave scratch"), fix
    host.run(decided(fix))
    assert host.run(_ADDRESS) != fixed
    peer.run("docker rm -f rival")


def remove_a_stopped_service(scene: Scene) -> None:
    _, host, peer = scene
    labels = "-l com.docker.compose.oneoff=False -l com.docker.compose.project"
    service = "--init --net=back -l com.docker.compose.service"
    peer.run("weave network wait back")
    start(peer, "other-redis", f"{service}=redis --network-alias=redis {labels}=other")
    start(host, "shop-redis", f"{service}=redis --network-alias=redis {labels}=shop")
    start(host, "shop-app", f"{service}=app {labels}=shop")
    host.run("docker kill shop-redis")
    (fix,) = list_fixes(host, "containers.stopped-service")
    assert host.run(decided(fix, "deletes its files")) == "shop-redis"
    host.run("docker rm -f shop-app")
    peer.run("docker rm -f other-redis")


def remove_named_devices_and_sockets(scene: Scene) -> None:
    host = scene.host
    host.run(f"ip link add weavetap-taken type bridge && ip link add {TUNNEL_DEVICE} type bridge")
    commands = re.findall(r"ip link del [\w-]+", host.run("python3 -", stdin=_PRINT_DEVICE_HINTS))
    assert len(commands) == 2
    host.run(" && ".join(commands))

    host.run("ip link add lan0 type bridge && weave attach-bridge lan0")
    host.run(f"ip link set $(ls /sys/class/net/weave/brif | grep ^{BRIDGE_VETH_PREFIX}) nomaster")
    path = "/run/docker/plugins/other.sock"
    host.run(f"python3 -c 'import socket; socket.socket(socket.AF_UNIX).bind(\"{path}\")'")
    socket_fix, port_fix = list_fixes(host, "plugin.foreign-socket", "devices.detached")
    host.run(f"{decided(socket_fix)} && {decided(port_fix, 'apart')}")
    assert BRIDGE_VETH_PREFIX not in host.run("ip link")
    host.run(f"! test -e {path} && ip link del lan0")


def allow_changes_over_tcp(scene: Scene) -> None:
    host = scene.host
    host.run(advise_on_refused_change(1000, None).split("'")[1], timeout=LIMIT_S)
    host.run("iptables -w -P INPUT ACCEPT")
    result = host.sh(f"ip netns exec stranger timeout 5 bash -c ': >/dev/tcp/{OUTSIDE}/6784'")
    host.run("iptables -w -P INPUT DROP")
    assert "refused" in result.stderr


def restart_and_remove_our_daemons(scene: Scene) -> None:
    host = scene.host
    host.run("docker restart weave weaveplugin weaveproxy", timeout=LIMIT_S)
    host.run("docker rm -f weave && weave relaunch --recreate router", timeout=LIMIT_S)
    wait_for_ping(host, "kept", host.run(_ADDRESS))


def end_an_example(scene: Scene) -> None:
    host = scene.host
    compose_plugin.install(host)
    host.run("mkdir /tmp/example && cat >/tmp/example/compose.yaml", stdin=_PROJECT)
    commands = "docker compose up -d && docker compose restart && docker rm -f example-api-1"
    host.run(f"cd /tmp/example && {commands}", timeout=LIMIT_S)


def reset_by_force_and_uninstall(scene: Scene) -> None:
    host = scene.host
    refusal = host.sh("weave reset").stderr
    assert "would permanently lose their network" in refusal and "scratch" in refusal
    host.run(refusal.partition("for good, run '")[2].partition("'")[0], timeout=LIMIT_S)
    (removal,) = re.findall(r"(?m)^docker rmi .*", (ROOT / "docs/guides/install.md").read_text())
    host.run(f"docker save -o /tmp/image weave-cli && {removal}", timeout=LIMIT_S)
    repositories = host.run("docker images --format '{{.Repository}}'").split()
    assert "busybox" in repositories and "weave-cli" not in repositories
    host.run("docker load -i /tmp/image && weave launch $HOST1 && weave network wait back", timeout=LIMIT_S)
    connect_again(host, "back", "weave")


def change_the_default_subnet(scene: Scene) -> None:
    host = scene.host
    output = host.run("weave relaunch --ipalloc-default-subnet=10.33.0.0/16 2>&1", timeout=LIMIT_S)
    fix = output.partition("To change it: ")[2].splitlines()[0]
    host.run(decided(fix, "connect them again"), timeout=LIMIT_S)
    connect_again(host, "weave")
    assert host.run(_ADDRESS).startswith("10.33.")


def run_a_backup_script(scene: Scene) -> None:
    host = scene.host
    page = (ROOT / "docs/guides/backup.md").read_text()
    assert "except those run with `--rm`\nand sidecars" in page
    (listing,) = re.findall(r"(?m)^L=.*", page)
    host.sh(f"{listing}; docker stop $L; docker start $L", timeout=LIMIT_S)
    assert host.run("docker inspect -f '{{.State.Running}}' kept side").split() == ["true", "false"]
    host.run("docker start side")


def remove_the_gateway_bridge(scene: Scene) -> None:
    host = scene.host
    host.run(f"docker stop {NAMES} && docker network rm docker_gwbridge", timeout=LIMIT_S)
    start_again(host)


def share_a_local_network(scene: Scene) -> None:
    host = scene.host
    assert f"and their sidecars, {STOP_EFFECT}" in host.sh("weave network create proxy").stderr
    host.run(f"docker stop {NAMES} && docker network rm proxy && weave network create proxy", timeout=LIMIT_S)
    start_again(host)


def move_an_overlapping_network(scene: Scene) -> None:
    host = scene.host
    advice = advise_on_overlap({"Network": "back", "Subnet": "", "OtherNetwork": "", "OtherSubnet": ""})
    assert STOP_EFFECT in advice
    removal = advice.split("'")[1]
    host.run(f"docker stop {NAMES} && {removal}", timeout=LIMIT_S)
    host.run("weave network create --subnet 10.60.4.0/24 back")
    start_again(host)


def replace_a_fixed_address_during_a_conflict(scene: Scene) -> None:
    """Doctor prints this only if the address is also a duplicate, so the step asks for it directly."""
    _, host, peer = scene
    host.run("docker network disconnect back scratch && docker network connect --ip 10.60.4.77 back scratch")
    peer.run("weave network wait back")
    host.run("docker stop weave")
    peer.run("weave network rm back && weave network create --internal --subnet 10.60.4.0/24 back")
    host.run("docker start weave")
    until(lambda: problems(host) == [("back", host.name, "blocked")], 60, "the conflict is known")
    host.run(decided(host.run("python3 -", stdin=_PRINT_REPLACEMENT)), timeout=LIMIT_S)
    assert host.run("docker network inspect -f '{{.Internal}}' back") == "true"
    assert "10.60.4.77" not in host.run("docker inspect scratch")


def restart_docker(scene: Scene) -> None:
    host = scene.host
    assert STOP_EFFECT in host.run("weave dns-default enable --fallback 192.0.2.53 2>&1")
    (finding,) = (row for row in diagnose(host) if row["code"] == "dns.default")
    assert decided(finding["mend"], RESTART_COST) == "systemctl restart docker"
    host.restart_engine()  # this host has no systemd
    host.sh("weave doctor --wait 120s", timeout=LIMIT_S)
    start_again(host)


def open_ufw(scene: Scene) -> None:
    _, host, peer = scene
    install_firewalls(host)
    host.run(f"iptables -w -D INPUT -s {peer.ip} -p tcp --dport 6783 -j ACCEPT && ufw --force enable")
    (fix,) = list_fixes(host, "firewall.policy")
    assert accepted(fix).startswith("ufw allow")
    host.run(accepted(fix))
    assert_admits_peer(scene)


def open_firewalld(scene: Scene) -> None:
    host = scene.host
    host.run("ufw disable && weave network create --ipv6 six")
    host.check_operators_things()
    host.set_used(False)  # firewalld removes all rules when it starts
    start_firewalld(host)
    host.set_bridge_filter(True)
    fixes = list_fixes(host, "firewall.policy", "firewall.bridge")
    (filter_fix,) = (fix for fix in fixes if "rpfilter" in fix)
    assert "discards firewalld's runtime-only settings" in filter_fix
    assert "--add-rich-rule" in fixes[0] and any("--zone=trusted" in fix for fix in fixes), fixes
    for fix in fixes:
        host.run(accepted(fix), timeout=LIMIT_S)
    assert_admits_peer(scene)
    assert not [row for row in diagnose(host) if "rpfilter" in row["mend"]]
