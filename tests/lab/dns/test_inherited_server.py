"""A host whose own resolv.conf lists weaveDNS. Docker 28 asks such a server from the host's address."""

from __future__ import annotations

import pytest

from tests.advice import decided
from tests.lab.doctor.diagnosis import diagnose, find_fix
from tests.lab.helpers.checks import resolves, until

_PHRASE = "asks weaveDNS from the host's address"
#: Lab hosts have no systemd, so the test restarts Docker itself.
_RESTART = " && systemctl restart docker"


@pytest.mark.night
def test_doctor_reports_the_containers_and_its_fix_makes_their_names_resolve(spare_pair) -> None:
    one, two = spare_pair
    one.run("weave launch")
    two.run("weave launch $HOST1")
    one.run("weave network create --subnet 10.48.0.0/24 shop")
    until(lambda: two.run("docker network inspect shop"), 20, "host 2 has the network")
    two.run("docker run -d --init --net shop --network-alias db --ip 10.48.0.7 busybox sleep 1d")
    one.run("echo nameserver 172.17.0.1 >/etc/resolv.conf")
    one.run("docker run -d --init --name app --net shop busybox sleep 1d")
    one.run("docker run -d --init --name explicit --net shop --dns 172.17.0.1 busybox sleep 1d")
    until(lambda: resolves(one, "explicit", "db") == "10.48.0.7", 30, "the name has arrived")
    assert resolves(one, "app", "db") is None
    assert resolves(one, "app", "db.shop") is None
    assert resolves(one, "app", "db.shop.weave.local") == "10.48.0.7"

    one.run(decided(find_fix(one, _PHRASE)).removesuffix(_RESTART))
    one.restart_engine()
    until(lambda: one.run("docker restart app"), 60, "weave is back")
    until(lambda: resolves(one, "app", "db") == "10.48.0.7", 60, "the name resolves")
    assert _PHRASE not in str(diagnose(one))
