"""Changes the daemon.json of a lab host, and reads the bridge that follows it."""

import json

from tests.lab.helpers.checks import until

BINDING = "com.docker.network.bridge.host_binding_ipv4"
MTU = "com.docker.network.driver.mtu"


def bridge_defaults(options):
    return {"default-network-opts": {"bridge": options}}


def configure(host, settings):
    """Restart Docker with these settings. The test must end with `host.replace()`."""
    host.run("cat >/etc/docker/daemon.json", stdin=json.dumps(settings))
    host.restart_engine()


def wait_for_plugin(host, network="weave"):
    """Wait until a container can start on the network."""
    until(lambda: host.run(f"docker run --rm --net={network} busybox echo up"), 90, "the plugin is back")


def inspect_gateway(host):
    return json.loads(host.run("docker network inspect docker_gwbridge"))[0]
