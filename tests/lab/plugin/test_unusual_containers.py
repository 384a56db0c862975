"""Names and references to networks that are unusual, but that Docker accepts."""

from tests.lab.checks import until
from tests.lab.operations import list_problems, start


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
