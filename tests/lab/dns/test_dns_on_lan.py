"""weaveDNS as Docker's default on a host whose LAN has a name server, and next to one in a container."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Final

import pytest

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import resolves, until
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import networks, start
from tests.lab.programs.dns_client import OUTSIDE, a, ask

_NAS: Final = OUTSIDE["A", "nas."]
_LAN_DB: Final = OUTSIDE["A", "db."]


@pytest.fixture
def lan_hosts(two_hosts: tuple[LabHost, LabHost]) -> Iterator[tuple[LabHost, LabHost]]:
    """The first host has `ndots:1`, and uses a name server on the second."""
    one, two = two_hosts
    server = two.run("python -m tests.lab.programs.dns_client serve $HOST2 >/run/lan-dns.log 2>&1 & echo $!")
    try:
        one.run("cat >/etc/resolv.conf", stdin=f"nameserver {two.ip}\noptions ndots:1\n")
        until(lambda: two.run("ss -Hlnu 'sport = 53'"), 60, "the name server listens")
        yield two_hosts
    finally:
        two.run(f"kill {server}")
        one.replace()


def _diagnose(host: LabHost) -> list[str]:
    rows = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    return sorted(f"{row['code']} {row['verdict']}" for row in rows if row["category"] == "dns")


@pytest.mark.night
def test_names_of_the_lan_and_of_replicas(lan_hosts: tuple[LabHost, LabHost]) -> None:
    one, two = lan_hosts
    one.run("weave dns-default enable")
    one.stop_engine()
    one.start_engine()
    one.run("weave launch", timeout=300)
    two.run("weave launch $HOST1", timeout=300)
    one.run("weave network create shop")
    until(lambda: networks(one) == networks(two) == {"shop"}, 30, "both hosts have the network")
    db = start(two, "db", "--net=shop")
    near, far = (start(host, "shop-api-1", "--net=shop --network-alias=api") for host in lan_hosts)
    client = "shop-api-1"
    wait_for_answer(one, client, "api.shop.weave.local.", near, far)
    assert resolves(one, client, "db") == db

    one.run("docker network create plain")
    for network in ("plain", "bridge", "host"):
        start(one, f"on-{network}", f"--net={network}")
        assert resolves(one, f"on-{network}", "nas") == _NAS
    assert [resolves(one, name, "db") for name in ("on-plain", "on-bridge")] == [_LAN_DB] * 2
    assert one.run("weave dns-lookup nas; weave dns-lookup db") == db

    reverse = re.findall(r"name = (\S+)", one.run(f"docker exec {client} nslookup {far}"))
    assert [look_up(one, client, name) for name in reverse] == [{far}]
    two.run("docker pause shop-api-1")
    wait_for_answer(one, client, "api.shop.weave.local.", near)
    assert look_up(one, client, "tasks.api") == {near, far}
    assert ask(one, a("shop.weave.local."), a("blog.weave.local.")) == [("NOERROR", []), ("NXDOMAIN", [])]

    # Docker's own DNS server passes on all that fits in 512 bytes.
    many = {f"192.0.2.{number}" for number in range(1, 30)}
    one.run(f"weave dns-add {' '.join(many)} -h many.weave.local")
    assert len(look_up(one, client, "many.weave.local.")) == len(many)

    assert _diagnose(one) == ["dns.default ok"]
    start(one, "own-ndots", "--net=shop --dns-option=ndots:1")
    assert resolves(one, "own-ndots", "db") is None
    # What Docker 29.0 to 29.2 write after a reload.
    one.run("docker exec on-bridge sh -c 'echo nameserver invalid IP >/etc/resolv.conf'")
    assert _diagnose(one) == ["dns.default ok", "dns.ndots note", "dns.reload failure"]
