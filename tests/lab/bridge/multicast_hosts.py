"""Starts containers for the multicast tests, and enters their networks."""

from tests.lab.helpers.queries import find_pid


def start(host, name, first, *others):
    """Start a container on these networks."""
    host.run(f"docker create --init --name {name} --net={first} busybox sleep 1d")
    for network in others:
        host.run(f"docker network connect {network} {name}")
    host.run(f"docker start {name}")


def inside(host, container):
    return f"nsenter --net --target {find_pid(host, container)}"


def find_network(host, container):
    """Return the network that carries the container's multicast; empty for the gateway bridge."""
    source = host.run(f"{inside(host, container)} ip -o route get 239.1.2.3").partition(" src ")[2].split()[0]
    template = "{{range $name, $_ := .NetworkSettings.Networks}}{{println .IPAddress $name}}{{end}}"
    rows = host.run(f"docker inspect -f '{template}' {container}").splitlines()
    return dict(map(str.split, rows)).get(source, "")
