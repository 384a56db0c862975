"""Requests to the plugin that the lab's engines do not send."""

import json

from tests.lab.hosts import LabHost


def call_ipam(host: LabHost, method: str, subnet: str, **fields: object) -> str:
    """Call the plugin's IPAM driver as Docker does; returns the address in the response."""
    body = json.dumps({"PoolID": f"weave-{subnet}-{subnet}", **fields})
    socket = "--unix-socket /run/docker/plugins/weavemesh.sock"
    response = json.loads(host.run(f"curl -sS {socket} -d '{body}' http://plugin/IpamDriver.{method}"))
    assert not response.get("Error") and not response.get("Err"), response
    return str(response.get("Address", "")).partition("/")[0]
