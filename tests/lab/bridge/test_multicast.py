"""Multicast on networks from `weave network create`: next to other routes, and with JGroups."""

import re
from pathlib import Path

import pytest

from tests.lab.bridge.multicast_hosts import find_network, inside, start
from tests.lab.compose import compose_plugin
from tests.lab.harness import debian
from tests.lab.helpers.checks import until

_PAGE = Path(__file__).parents[3] / "docs/reference/bridge-differences.md"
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
def test_routes_on_several_networks(launched_host):
    host = launched_host
    host.run("weave network create shop && weave network create back")
    host.run("weave network create --opt works.weave.multicast=false quiet")
    start(host, "both", "shop", "back")
    assert find_network(host, "both") in {"shop", "back"}
    host.run(f"{inside(host, 'both')} ip route add 224.0.0.0/4 dev eth0")
    assert find_network(host, "both") == ""
    start(host, "automatic", "shop", "weave")
    assert find_network(host, "automatic") == "weave"
    start(host, "unchanged", "quiet")
    assert find_network(host, "unchanged") == ""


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
