"""docker_gwbridge follows Docker's default network options and the uplink's MTU."""

import json

import pytest

from tests.advice import decided
from tests.lab.bridge.engine_config import (
    BINDING,
    MTU,
    bridge_defaults,
    configure,
    inspect_gateway,
    wait_for_plugin,
)
from tests.lab.harness.matrix import on_engines
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import list_problems
from tests.lab.helpers.other_builds import OTHER, install_release

_ON_LOOPBACK = bridge_defaults({BINDING: "127.0.0.1"})
_READ_MTU = "docker run --rm --net=weave busybox cat /sys/class/net/eth0/mtu"
_NAMED = "-o com.docker.network.bridge.name=docker_gwbridge"
#: It creates no gateway bridge.
_OLD_RELEASE = "05063b79"


def serve(host, name, options):
    host.run(f"docker run -d --init --name {name} --net=weave {options} busybox httpd -f -h /etc")


def find_listeners(host, port):
    """Return the addresses at which the port responds, once it does on loopback."""
    until(lambda: host.run(f"curl -fs -m 3 127.0.0.1:{port}/hostname"), 90, f"port {port} responds")
    is_public = host.sh(f"curl -fs -m 3 $HOST1:{port}/hostname").status == 0
    return "public" if is_public else "loopback"


def diagnose(host):
    rows = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    return next((row for row in rows if row["code"] == "gateway.settings"), None)


@pytest.mark.acts("create or replace `docker_gwbridge`")
@pytest.mark.refrains("create or replace `docker_gwbridge`")
@pytest.mark.plain_hosts
def test_the_bridge_has_the_hosts_settings_also_after_a_prune(lab, spare_host):
    host = spare_host
    configure(host, _ON_LOOPBACK)
    host.run("weave launch", timeout=200)
    serve(host, "web", "-p 8002:80 -p 0.0.0.0:8003:80")
    assert (find_listeners(host, 8002), find_listeners(host, 8003)) == ("loopback", "public")

    host.run("docker stop web")
    host.run("docker network create -d weavemesh --subnet 172.29.0.0/24 --label kept kept")
    assert "docker_gwbridge" in host.run("docker network prune -f --filter label!=kept")
    host.run("docker run -d --init --name next --net=kept -p 8005:80 busybox httpd -f -h /etc")
    assert find_listeners(host, 8005) == "loopback"
    assert "probe" not in host.run("docker network ls")

    lab.set_mtu(host, 1450)
    assert host.run(_READ_MTU) == "1500", "a bridge that is in use stays"
    host.run("docker rm -f web next")
    assert host.run(_READ_MTU) == "1450"

    host.run("docker network create --config-only --label works.weave=0.7.0 weave-probe-abandoned")
    host.run("weave reset", timeout=120)
    assert host.run("docker network ls --filter type=custom --format '{{.Name}}'") == ""


@pytest.mark.night
def test_a_bridge_in_use_is_reported_with_a_fix(spare_host):
    host = spare_host
    host.run("weave launch", timeout=200)
    serve(host, "web", "--restart=always -p 8002:80 -p 0.0.0.0:8003:80")
    host.run("docker run -d --init --name holder --restart=always --net=docker_gwbridge busybox sleep 1d")
    configure(host, _ON_LOOPBACK)
    assert find_listeners(host, 8002) == "public"
    serve(host, "once", "--rm --network-alias=other -p 8004:80")
    host.run("docker run -d --init --name guest --net=container:web busybox sleep 1d")
    finding = diagnose(host)
    assert finding["verdict"] == "warning"
    assert finding["seen"].endswith("affects holder, once (8004/tcp), web (8002/tcp)")
    host.run(decided(finding["mend"]), timeout=200)
    assert [find_listeners(host, port) for port in (8002, 8003, 8004)] == ["loopback", "public", "loopback"]
    wait_for_ping(host, "guest", "other")
    wait_for_ping(host, "holder", "$HOST1")
    assert diagnose(host) is None

    # Once it is unused, it also follows the removal of a setting.
    host.run("docker rm -f once guest holder web")
    configure(host, {})
    wait_for_plugin(host)
    assert BINDING not in inspect_gateway(host)["Options"]


@pytest.mark.night
def test_a_boot_without_the_bridge(spare_host):
    """Docker starts containers before it serves the API through which the plugin creates the bridge."""
    host = spare_host
    host.run("cat >/etc/docker/daemon.json", stdin=json.dumps(_ON_LOOPBACK))
    boot_with_systemd(host)
    host.run("weave launch && weave install-service", timeout=400)
    serve(host, "web", "--restart=always -p 8002:80")
    host.run("docker stop web && docker network rm docker_gwbridge && sync")
    host.power_off()
    host.boot()
    assert find_listeners(host, 8002) == "loopback"


@pytest.mark.night
def test_a_bridge_that_docker_created_is_replaced_at_the_next_boot(spare_host):
    host = spare_host
    configure(host, _ON_LOOPBACK)
    install_release(host, _OLD_RELEASE)
    host.run(f"{OTHER} launch", timeout=400)
    serve(host, "web", "--restart=always -p 8002:80")
    assert find_listeners(host, 8002) == "public"
    old = inspect_gateway(host)

    output = host.run("weave relaunch 2>&1", timeout=400)
    assert "this affects web (8002/tcp)" in output
    assert inspect_gateway(host)["Id"] == old["Id"]
    until(lambda: host.run("docker logs weaveplugin 2>&1 | grep 'lacks settings'"), 30, "it has noticed")
    host.power_off()
    host.boot()
    assert find_listeners(host, 8002) == "loopback"
    assert inspect_gateway(host)["IPAM"]["Config"][0]["Subnet"] == old["IPAM"]["Config"][0]["Subnet"]
    assert list_problems(host, "gateway") == []


@pytest.mark.night
def test_the_bridge_of_a_swarm_is_left_alone(spare_host):
    host = spare_host
    host.run("cat >/etc/docker/daemon.json", stdin=json.dumps(_ON_LOOPBACK))
    boot_with_systemd(host)
    host.run("docker swarm init --advertise-addr $HOST1")
    old = until(
        lambda: inspect_gateway(host)["Containers"] and inspect_gateway(host), 30, "the swarm has its bridge"
    )
    assert "lacks the setting host_binding_ipv4=127.0.0.1" in host.run("weave launch 2>&1", timeout=200)
    serve(host, "web", "-p 8002:80")
    assert (inspect_gateway(host)["Id"], find_listeners(host, 8002)) == (old["Id"], "public")
    host.run(decided(diagnose(host)["mend"]), timeout=400)
    assert find_listeners(host, 8002) == "loopback"
    until(lambda: "ingress-sbox" in inspect_gateway(host)["Containers"], 30, "the routing mesh is back")


@pytest.mark.night
@on_engines("20.10", "28.5")
def test_the_operators_bridge_is_reported_but_not_replaced(lab, spare_host, engine):
    host = spare_host
    lab.set_mtu(host, 1450)
    # Even with the options that Docker would give it, the operator's bridge is not replaced.
    options = (
        "-o com.docker.network.bridge.enable_icc=false -o com.docker.network.bridge.enable_ip_masquerade=true"
    )
    host.run(f"docker network create --subnet 172.30.0.0/24 {_NAMED} {options} docker_gwbridge")
    assert "lacks the setting mtu=1450" in host.run("weave launch 2>&1", timeout=200)
    serve(host, "web", "--restart=always -p 8002:80")
    assert (host.run(_READ_MTU), diagnose(host)["verdict"]) == ("1500", "note")

    configure(host, bridge_defaults({MTU: "1400"}) if engine == "28.5" else {"mtu": 1450})
    find_listeners(host, 8002)
    finding = diagnose(host)
    assert (finding["verdict"], finding["why"]) == ("warning", "large downloads can hang")
    host.run(decided(finding["mend"]), timeout=120)
    assert host.run(_READ_MTU) == ("1400" if engine == "28.5" else "1450")
    assert diagnose(host) is None
    host.run("weave reset --force", timeout=120)
    assert inspect_gateway(host)["IPAM"]["Config"][0]["Subnet"] == "172.30.0.0/24"
