"""Names and references to networks that are unusual, but that Docker accepts."""

from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import list_problems, start


def test_names_that_end_in_the_domain_resolve_on_other_hosts(joined_pair):
    one, two = joined_pair
    start(one, "bar.weave.local", "--net=shop -h baz.weave.local --domainname weave.local")
    start(two, "client", "--net=shop $(weave dns-args)")
    for name in ("bar", "baz", "bar.weave.local"):
        wait_for_ping(two, "client", name)


def test_networks_that_are_listed_twice_or_named_like_an_id(joined_pair):
    host, _ = joined_pair
    weave_id = host.run("docker network inspect -f {{.Id}} weave")
    host.run(f"docker create --name twice --net=name=weave,ip=10.32.5.5 --net={weave_id} busybox")
    host.run("docker rename twice renamed")  # the plugin reads it again
    start(host, "short", f"--net={weave_id[:12]} --ip 10.32.5.6")
    assert not list_problems(host, "containers", "plugin", "ipam")

    host.run("docker network create dbdb && docker run --name job --net=dbdb --net=shop busybox true")
    host.run("docker network rm dbdb shop")
    shop_id = """docker inspect -f '{{printf "%q" .NetworkSettings.Networks.shop.NetworkID}}' job"""
    until(lambda: host.run(shop_id) == '""', 30, "the plugin has connected job to the new network")
    host.run("docker network create dbdb && docker network disconnect -f dbdb job")
    host.run("docker network connect dbdb job && docker start -a job")
