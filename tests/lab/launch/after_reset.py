"""Checks that `weave reset` has removed everything, and that Docker stays responsive."""

import re

from tests.lab.harness import used_host

#: Docker logs each retry of a call to a missing plugin, for 15 s.
_RETRY = re.compile("Unable to (?:locate|connect to) plugin")
_LEFTOVERS = {
    "containers": "docker ps -aq --filter label=works.weave",
    "networks": "docker network ls -q --filter driver=weavemesh --filter driver=weave",
    "volumes": f"docker volume ls -q | grep -vx {used_host.VOLUME}",
    "devices": "ip -o link | grep -E ': (weave|vethw)'",
    "rules": "(iptables-nft-save; iptables-legacy-save) 2>/dev/null | grep -i weave",
    "sockets": "ls /run/docker/plugins | grep weave",
    "ports": "ss -Hlntu '( sport = :6783 or sport = :6784 )'",
}


def assert_nothing_left(host):
    log = host.disk / "dockerd.log"
    logged = len(log.read_text())
    for what, command in _LEFTOVERS.items():
        assert host.sh(command).stdout == "", f"{what} are left on {host.name}"
    host.run("docker run --rm busybox true")
    assert not _RETRY.search(log.read_text(), logged)
