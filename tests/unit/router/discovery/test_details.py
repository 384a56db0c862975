"""What plugin and proxy tell the router about a container."""

import pytest

from weave_cli.attach.records import make_details
from weave_cli.engine.container_values import require_running
from weave_cli.router_api.discovery import format_details


@pytest.mark.guarantees("Environment variables never reach the router")
def test_details_have_labels_but_no_environment():
    config = {"Image": "nginx", "Env": ["TOKEN=private"], "Labels": {"traefik.enable": "true"}}
    inspection = {"Id": "a", "Name": "/a", "State": {"Pid": 7}, "HostConfig": {}, "Config": config}
    details = format_details(make_details(require_running(inspection, "a")))
    assert details["Labels"] == config["Labels"] and "private" not in str(details)


def test_ports_are_read_as_docker_reads_them():
    config = {"ExposedPorts": {"8000": {}, "8000/tcp": {}, "53/UDP": {}}}
    host_config = {"PortBindings": {"81/tcp": []}}
    inspection = {"Id": "a", "Name": "/a", "State": {"Pid": 7}, "HostConfig": host_config, "Config": config}
    assert make_details(require_running(inspection, "a")).ports == ("53/udp", "81/tcp", "8000/tcp")
