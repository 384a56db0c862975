"""The README's example on a machine that boots without br_netfilter, and has guests on a bridge."""

import re

import pytest

from tests.lab import demo
from tests.lab.helpers.checks import until
from tests.lab.helpers.guests import ADD_GUESTS, guests_connect, list_open_paths
from tests.machines.checks import SETTLE_S
from tests.machines.machine import booted
from tests.machines.matrix import DEBIAN_UNSTABLE, Row

#: Docker before 27.3 loads the module for any network. Debian's 28.5 needs Linux 6.6 for `docker cp`.
_ROW = Row(userland=DEBIAN_UNSTABLE, kernel="trixie", firewall="none")
_RUN = "docker run -d --init --restart=always"


def check_guests(machine):
    assert guests_connect(machine)
    assert machine.sh("test -e /sys/module/br_netfilter").status != 0


@pytest.mark.timeout(5400)
def test_guests_stay_connected(lab):
    with booted(lab, _ROW) as (machine,):
        hosts = {"host1": machine, "host2": lab.host(2)}
        machine.run("docker create --name tools busybox sh && docker cp tools:/bin/busybox /usr/bin/")
        machine.run(ADD_GUESTS)
        check_guests(machine)
        assert "-P FORWARD DROP" in machine.run("iptables -S FORWARD")
        transcript = ""
        for name, command in demo.read_example("--encrypt", machine.ip):
            token = "".join(re.findall(r"weave1_\w+", transcript))
            transcript += hosts[name].run(command.replace("weave1_...", token), timeout=900) + "\n"
        assert "1 packets received" in transcript
        check_guests(machine)
        machine.run(f"docker update --restart=always foo && {_RUN} --name bar --net=weave busybox sleep 1d")
        assert list_open_paths(machine, "foo", "bar") == []

        machine.reboot()
        machine.run(ADD_GUESTS)
        until(
            lambda: machine.run("docker exec foo echo up && docker exec bar echo up"),
            SETTLE_S,
            "both run",
            every=5,
        )
        check_guests(machine)
        machine.run("weave stop")
        assert list_open_paths(machine, "foo", "bar") == []
        check_guests(machine)

        machine.run("docker rm -f foo bar && weave reset --force", timeout=900)
        machine.run("systemctl restart docker && docker run --rm busybox true")
        check_guests(machine)
