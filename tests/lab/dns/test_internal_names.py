"""Containers on an `--internal` network resolve its names on all hosts, and no others."""

from __future__ import annotations

import dns.flags
import dns.message
import dns.query
import dns.rcode
import pytest

from tests.kernel.harness.namespaces import call_in
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import ping, resolves, until, wait_for_ping

_RUN = "docker run -d --init --name"
_SLEEP = "busybox sleep 1d"


@pytest.mark.guarantees("answers only with addresses on that network")
def test_names_on_an_internal_network(launched_pair: tuple[LabHost, LabHost]) -> None:
    one, two = launched_pair
    one.run("weave network create --internal --subnet 10.48.0.0/24 shop")
    two.run(f"{_RUN} postgres --net shop --network-alias db --ip 10.48.0.7 {_SLEEP}")
    two.run(f"{_RUN} public --net weave {_SLEEP}")
    until(lambda: "public" in one.run("weave status dns"), 20, "host 1 knows the names")

    # The first query of a network's first container on this host is answered, too.
    assert "10.48.0.7" in one.run("docker run --rm --net shop --dns 10.48.0.0 busybox nslookup -type=a db.")
    one.run(f"{_RUN} app --net shop $(weave dns-args) --dns 10.48.0.0 {_SLEEP}")
    for name in ("db", "postgres", "db.shop", "db.shop.weave.local", "postgres.weave.local"):
        assert resolves(one, "app", name) == "10.48.0.7", name
    wait_for_ping(one, "app", "db")

    def ask(name: str) -> str:
        return one.sh(f"docker exec app nslookup -type=a {name} 10.48.0.0").stdout

    assert "NXDOMAIN" in ask("public.weave.local")
    assert "REFUSED" in ask("example.com")
    assert not ping(one, "app", "10.48.0.0", timeout=1)
    assert one.sh("docker exec app nc -w1 10.48.0.0 6783 </dev/null").status != 0
    assert "weavebr" not in one.run("ip -o -4 address")

    one.run("docker restart weave")
    until(lambda: resolves(one, "app", "db") == "10.48.0.7", 30, "the restarted router answers")
    one.run("docker network connect weave app")
    until(lambda: resolves(one, "app", "public.weave.local"), 20, "both networks' names resolve")
    assert resolves(one, "app", "db") == "10.48.0.7"


def test_large_answers_and_other_types_arrive_with_a_low_mtu(launched_host: LabHost) -> None:
    host = launched_host
    host.run("weave network create --subnet 10.48.0.0/24 --opt com.docker.network.driver.mtu=576 shop")
    host.run(f"{_RUN} db --net shop {_SLEEP}")
    assert host.run("docker exec db sh -c 'cat /sys/class/net/*/mtu'").split().count("576") == 1
    addresses = [f"10.48.0.{number}" for number in range(100, 170)]
    put = "curl -sf --unix-socket /run/weave/router.sock -d fqdn=many.weave.local -X"
    names = "'http://weave/name/weave:extern/10.48.0.[100-169]'"
    host.run(f"{put} PUT {names}")
    pid = host.run("docker inspect -f '{{.State.Pid}}' db")
    namespace = str(host.outside(f"/proc/{pid}/ns/net"))

    def ask(name: str, kind: str, server: str) -> dns.message.Message:
        query = dns.message.make_query(name, kind, payload=1232)
        return call_in(namespace, lambda: dns.query.udp(query, server, timeout=10))

    assert sorted(map(str, ask("many.weave.local", "A", "10.48.0.0").answer[0])) == addresses
    # The host has no name server that works, so a forwarded query would fail.
    until(lambda: ask("db.shop", "A", "10.48.0.0").answer, 20, "the name is known")
    for server in ("10.48.0.0", "172.17.0.1"):
        response = ask("db.shop", "HTTPS", server)
        assert (response.rcode(), response.answer) == (dns.rcode.NOERROR, [])
        assert response.flags & dns.flags.AA
    host.run(f"{put} DELETE {names}")
