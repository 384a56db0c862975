"""Runs slow commands, and reads the state of containers."""

LIMIT_S = 300
RUN = "docker run -d --init"
SLEEP = "busybox sleep 1d"
ON_SHOP = "--net=shop $(weave dns-args)"
DAEMONS = ("weave", "weaveplugin", "weaveproxy")


def run(host, command):
    """Run a command that may take long, and return its stdout and stderr."""
    return host.run(f"exec 2>&1; {command}", timeout=LIMIT_S)


def list_running(host):
    return set(host.run("docker ps --format '{{.Names}}'").split())


def list_replaced(host, command):
    """Run the command, and return the names of the containers that it has replaced."""
    listing = "docker ps --format '{{.Names}} {{.ID}}'"
    before = set(host.run(listing).splitlines())
    run(host, command)
    return {line.split()[0] for line in before ^ set(host.run(listing).splitlines())}


def find_state_file(host, name):
    return host.run(f"dirname $(docker inspect -f '{{{{.HostnamePath}}}}' {name})") + "/config.v2.json"
