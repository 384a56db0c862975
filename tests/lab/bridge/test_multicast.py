"""Multicast on networks from `weave network create`: across hosts, next to other routes, and with JGroups."""

import re
from pathlib import Path

import pytest

from tests.lab import debian
from tests.lab.bridge.multicast_hosts import find_network, inside, start
from tests.lab.checks import until
from tests.lab.compose import compose_plugin
from tests.lab.matrix import on_engines
from tests.lab.operations import networks, wait_for_connections
from tests.lab.other_builds import OTHER, install_release

pytestmark = pytest.mark.timeout(900)

_PAGE = Path(__file__).parents[3] / "docs/reference/bridge-differences.md"
_DATAGRAMS = f"python -I {Path(__file__).with_name('datagrams.py')}"
#: It creates no gateway bridge, and knows no default multicast route.
_OLD_RELEASE = "05063b79"
_SETTING = "-Djgroups.bind_addr=$$(hostname -i)"
_JAVA = "/usr/lib/jvm/java-17-openjdk"
#: Runs Debian's Java in place of an image that has it.
_OVERRIDE = """
services:
  app:
    image: busybox
    init: true
    container_name: app
    environment: {{PATH: "{java}/bin:/bin", CLASSPATH: /usr/share/java/jgroups.jar}}
    volumes:
      - /lib:/lib:ro
      - /lib64:/lib64:ro
      - {root}{java}:{java}:ro
      - {root}/usr/share/java:/usr/share/java:ro
      - {root}/etc/java-17-openjdk:/etc/java-17-openjdk:ro
networks:
  default: {{external: true, name: shop}}
"""


@pytest.mark.night
@on_engines("20.10", "28.5")
def test_routes_on_several_networks_and_releases(two_hosts):
    new, old = two_hosts
    install_release(old, _OLD_RELEASE)
    new.run("weave launch", timeout=200)
    old.run(f"{OTHER} launch $HOST1", timeout=400)
    wait_for_connections(new, 1)
    old.run(f"{OTHER} network create earlier")
    new.run("weave network create shop && weave network create back")
    new.run("weave network create --opt works.weave.multicast=false quiet")
    until(lambda: len(networks(new)) == len(networks(old)) == 4, 30, "both hosts have the networks")

    for host, carriers in ((new, {"shop", "back"}), (old, {""})):
        start(host, "both", "shop", "back")
        assert find_network(host, "both") in carriers
        host.run(f"{inside(host, 'both')} ip route add 224.0.0.0/4 dev eth0")
        assert find_network(host, "both") == ""
        start(host, "automatic", "shop", "weave")
        assert find_network(host, "automatic") == "weave"
    start(new, "unchanged", "earlier", "quiet")
    assert find_network(new, "unchanged") == ""

    old.run("weave relaunch", timeout=400)
    start(new, "member", "shop")
    new.run(f"{inside(new, 'member')} timeout 60 {_DATAGRAMS} answer &")
    start(old, "seeker", "shop")
    assert old.run(f"{inside(old, 'seeker')} {_DATAGRAMS} ask 239.1.2.3") == "heard"

    old.run("weave relaunch --no-multicast-route", timeout=200)
    old.run("docker restart seeker")
    assert find_network(old, "seeker") == ""


def count_members(host):
    """Return the size of the last view that JGroups has printed."""
    views = re.findall(r"New view: .*\[(.*)]", host.run("docker logs app 2>&1"))
    return len(views[-1].split(",")) if views else 0


@pytest.mark.night
def test_jgroups_forms_a_cluster(launched_pair, image_cache, tmp_path):
    one, two = launched_pair
    root = image_cache / "jgroups"  # hosts can see that directory
    debian.unpack(["libjgroups-java", "openjdk-17-jre-headless"], "bookworm", root, tmp_path / "apt")
    (java,) = (f"/{path.relative_to(root)}" for path in root.glob(f"{_JAVA[1:]}-*"))
    (example,) = re.findall(r"```yaml\n(.*?)```", _PAGE.read_text(), re.DOTALL)
    assert _SETTING in example
    example = example.replace("-jar app.jar", "org.jgroups.demos.ViewDemo")
    one.run("weave network create shop")
    until(lambda: "shop" in networks(two), 30, "both hosts have the network")

    def deploy(text):
        for host in launched_pair:
            host.run("docker rm -f app")
        for host in launched_pair:
            compose_plugin.install(host)
            host.run("cat >/tmp/override.yaml", stdin=_OVERRIDE.format(root=root, java=java))
            host.run("docker compose -p cluster -f - -f /tmp/override.yaml up -d", stdin=text)
            until(lambda host=host: count_members(host), 90, "JGroups has a view")

    deploy(example.replace(_SETTING, ""))
    eth0 = one.run("docker exec app ip -o -4 address show eth0").split()[3].partition("/")[0]
    assert f"physical address={eth0}:" in one.run("docker logs app 2>&1")
    deploy(example)
    until(lambda: count_members(one) == count_members(two) == 2, 60, "the members find each other")
