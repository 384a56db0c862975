"""Starts and lists the operator's containers."""

LIMIT_S = 180


def run(host, command):
    return host.run(f"exec 2>&1; {command}", timeout=LIMIT_S)


def list_running(host):
    return set(host.run("docker ps --format '{{.Names}}'").split())


def find_state_file(host, name):
    return host.run(f"dirname $(docker inspect -f '{{{{.HostnamePath}}}}' {name})") + "/config.v2.json"
