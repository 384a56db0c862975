"""`weave network` on engines that share nothing: the same network on all hosts, isolated from all others."""

import json

import pytest

from tests.lab.helpers.checks import assert_refused, ping, until, wait_for_ping
from tests.lab.helpers.isolation_probes import Namespace, probe_frames
from tests.lab.helpers.lookups import look_up, wait_for_answer
from tests.lab.helpers.operations import networks
from tests.lab.helpers.queries import enter
from tests.lab.networks.shared import run_on
from weave_cli.base.settings import is_older


@pytest.mark.smoke
@pytest.mark.full
@pytest.mark.guarantees("reaches the containers of that network only")
def test_a_network_is_the_same_on_all_hosts_isolated_and_has_names(joined_pair):
    host1, host2 = joined_pair
    host2.run("weave network create --subnet 10.33.1.0/24 --opt works.weave.multicast=true blog")
    loopback = "--opt com.docker.network.bridge.host_binding_ipv4=127.0.0.1"
    for create in ("weave network create", "docker network create --driver weave"):
        assert_refused(host1.sh(f"{create} {loopback} private"), "-p 127.0.0.1:8080:80")
    assert networks(host1) == networks(host2) == {"shop", "blog"}
    subnets = "docker network inspect -f '{{range .IPAM.Config}}{{.Subnet}}{{end}}' shop blog"
    assert host1.run(subnets) == host2.run(subnets)

    web = run_on(host1, "web", "shop", "$(weave dns-args)")
    db = run_on(host2, "db", "shop", "$(weave dns-args)")
    wiki = run_on(host1, "wiki", "blog", "$(weave dns-args)")
    assert web != db and wiki.startswith("10.33.1.")
    assert "224.0.0.0/4" in host1.run(f"{enter(host1, 'wiki')} ip route")
    wait_for_answer(host1, "web", "db.shop.weave.local", db)
    wait_for_ping(host1, "web", "db")
    wait_for_ping(host2, "db", "web")

    assert not look_up(host1, "wiki", "db.shop.weave.local")
    assert not ping(host1, "wiki", db, timeout=1) and not ping(host2, "db", wiki, timeout=1)
    insiders = Namespace.of(host1, "web"), Namespace.of(host2, "db")
    until(lambda: probe_frames(*insiders), 20, "frames pass within a network")
    assert not any(probe_frames(Namespace.of(host1, "wiki"), insider) for insider in insiders)

    # Removal applies to the whole mesh, and requires that no container is attached.
    assert_refused(host2.sh("weave network rm blog"), "network blog has containers on host1")
    rows = json.loads(host2.run("weave network ls --output=json"))["data"]["networks"]
    assert {row["name"]: row["hosts"] for row in rows} == {"blog": ["host1"], "shop": ["host1", "host2"]}
    host1.run("docker rm -f wiki")
    host2.run("weave network rm blog")
    assert networks(host1) == networks(host2) == {"shop"}


@pytest.mark.night
def test_a_container_joins_the_automatic_network_too_unless_the_subnets_overlap(launched_pair):
    host1, host2 = launched_pair
    host1.run("weave network create blue && weave network create --subnet 10.33.1.0/24 red")
    far = run_on(host2, "far", "blue")
    run_on(host1, "near", "blue")
    for host, name in ((host1, "near"), (host2, "far")):
        host.run(f"docker network connect weave {name} && docker restart {name}")
    wait_for_ping(host1, "near", far)
    on_weave = host2.run("docker inspect -f '{{.NetworkSettings.Networks.weave.IPAddress}}' far")
    wait_for_ping(host1, "near", on_weave)
    taken = host1.sh(f"docker run --rm --net=blue --ip={far} busybox true")
    assert_refused(taken, f"address {far}/24 is owned by other peer", 125)

    # Before 29, Docker keeps a network that fails to connect, and then does not start the container.
    run_on(host1, "stuck", "red")
    assert host1.sh("docker network connect weave stuck").status
    host1.run("docker kill stuck")
    if not is_older(host1.engine.version, "29.0"):
        host1.run("docker start stuck")
        return
    remedy = "docker network disconnect weave stuck; docker start stuck"
    assert remedy in host1.sh("weave doctor").stdout
    host1.run(remedy)
