"""The user's things that have weave's names survive launch, stop and reset. Weave's own do not."""

import json

from tests.lab.harness.matrix import on_engines
from tests.lab.harness.systemd import boot_with_systemd
from tests.lab.helpers.checks import assert_refused, until, wait_for_ping
from tests.lab.launch.containers import LIMIT_S, RUN, SLEEP, list_running, run

_IN_VOLUME = "docker run --rm --net=none -v weavedb:/data busybox"
_BOUND = "/var/lib/own-data"
_FILES = ("/etc/NetworkManager/conf.d/weave.conf", "/etc/tmpfiles.d/weave.conf")
_CONFIG = "DOCKER_CONFIG=/tmp/docker"
_NETWORKD_FILE = "/etc/systemd/network/00-weave.network"
_UNIT = "/etc/systemd/system/weave-router.service"


def test_the_users_things_stay_and_our_secrets_do_not(spare_host):
    host = spare_host
    host.run("mkdir -p /run/systemd/netif /run/NetworkManager /etc/NetworkManager/conf.d /etc/tmpfiles.d")
    host.run(f"mkdir {_BOUND} && docker volume create -o type=none -o o=bind -o device={_BOUND} weavedb")
    host.run(f"echo '# mine' | tee {' '.join(_FILES)} && {_IN_VOLUME} touch /data/notes")
    host.run("ip link add vethweb7 type veth peer name vethwlan7 && ip link add weavebr-own type bridge")
    host.run("ip link add weave up type bridge")
    run(host, "weave reset")
    host.run("ip link delete weave")
    host.run("docker network create -o com.docker.network.bridge.name=weave --subnet 172.29.7.0/24 own")
    host.run(f"{RUN} --net=own --name own {SLEEP}")

    launched = host.run("umask 027 && weave launch --encrypt --proxy 2>&1", timeout=LIMIT_S)
    assert "Using the existing volume weavedb" in launched
    assert "Using the existing bridge weave" in launched
    assert host.run(f"stat -c %a {_NETWORKD_FILE}") == "644"
    run(host, f"chmod 640 {_NETWORKD_FILE} && weave relaunch")
    assert host.run(f"stat -c %a {_NETWORKD_FILE}") == "644"

    host.run(f"{RUN} --net=weave --name web {SLEEP}")
    assert_refused(host.sh("WEAVE_NO_PLUGIN=1 weave reset"), "attached containers")
    assert_refused(host.sh("WEAVE_NO_PLUGIN=1 weave reset --force"), "WEAVE_NO_PLUGIN keeps the plugin")
    exposed = host.run("weave expose")
    host.run("docker network create -d weave --ipam-driver weave --subnet 10.40.0.0/24 mine")
    run(host, "weave stop-plugin")
    launch = "weave launch-plugin --mesh-network-name=mine"
    assert_refused(host.sh(f"WEAVEPLUGIN_DOCKER_ARGS='--device /dev/missing' {launch}"), "cannot start")
    assert "Using the existing network mine" in host.run(f"{launch} 2>&1", timeout=LIMIT_S)
    assert "Network mine stays" in host.run("weave stop-plugin 2>&1 && docker network inspect mine")

    planned = host.run("weave reset --force --dry-run").splitlines()
    assert not [line for line in planned if line.endswith(("remove volume weavedb", "device weave", *_FILES))]
    host.run("docker create --name base $(docker inspect -f '{{.Image}}' weave) true")
    derived = host.run("docker commit base && docker rm base").split()[0]
    host.run(f"{_CONFIG} docker context create proxy --docker host=unix:///run/weave/weave.sock")
    output = host.run(f"{_CONFIG} DOCKER_CONTEXT=proxy weave reset --force 2>&1", timeout=LIMIT_S)
    host.run(f"docker image rm --no-prune {derived}")  # fails if the reset has removed it
    for thing in ("volume weavedb", "bridge weave", *_FILES):
        assert f"{thing} stays" in output
    assert host.run(f"{_IN_VOLUME} ls -A /data") == "notes"
    assert host.run(f"cat {' '.join(_FILES)}") == "# mine\n# mine"
    host.run(f"ip link show vethweb7 && ip link show weavebr-own && test ! -e {_NETWORKD_FILE}")
    assert exposed not in host.run("ip address show weave")
    wait_for_ping(host, "own", "172.29.7.1")


@on_engines("20.10")
def test_launch_repairs_a_duplicate_network_and_reset_removes_an_unlabelled_volume(host):
    def count_networks():
        return host.run("docker network ls --format '{{.Name}}'").split().count("weave")

    run(host, "docker volume create weavedb && weave launch --password a-long-password-4-tests")
    network = json.loads(host.run("docker network inspect weave"))[0]
    body = json.dumps({key: network[key] for key in ("Name", "Driver", "IPAM", "Options", "Labels")})
    host.run(f"curl -fsS --unix-socket /run/docker.sock --json '{body}' http://localhost/networks/create")
    host.run("docker rm -f weaveplugin")
    assert count_networks() == 2
    run(host, "weave launch-plugin")
    until(lambda: count_networks() == 1, LIMIT_S, "the duplicate is removed")

    host.run("docker run --net=weave --name web busybox true")
    run(host, "weave stop")
    run(host, "docker rm -f web && weave stop")
    assert count_networks() == 0

    run(host, "rm -r /var/lib/weave-config && weave reset")  # as if only the volume had been restored
    assert "weavedb" not in host.run("docker volume ls -q").split()


def test_the_users_unit_launches_the_router_and_survives_a_reset(spare_host):
    host = spare_host
    boot_with_systemd(host)
    unit = (
        "[Service]\nType=oneshot\nRemainAfterExit=yes\nEnvironment=PATH=$PATH\n"
        "ExecStart=$(which weave) launch-router\n[Install]\nWantedBy=multi-user.target"
    )
    written = host.run(f'echo "{unit}" | tee {_UNIT}')
    run(host, "systemctl daemon-reload && systemctl enable --now weave-router")
    assert "weave" in list_running(host)
    assert_refused(host.sh("weave install-service"), f"weave did not write {_UNIT}")
    assert f"{_UNIT} stays" in host.run("weave reset 2>&1", timeout=LIMIT_S)
    assert "weave" not in list_running(host)
    assert host.run(f"cat {_UNIT}") == written
    assert host.run("systemctl is-enabled weave-router") == "enabled"
