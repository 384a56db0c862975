"""Snapshots of per-container state on a host, and injection of leaked resources."""

from __future__ import annotations

import json
from collections.abc import Mapping
from typing import Any, Final

from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.operations import names, report

_API: Final = "curl -sf --unix-socket /run/weave/router.sock http://localhost"
#: IDs of containers that do not exist. They differ, as releasing an address also removes its owner's names.
_ADDRESS_OWNER, _NAME_OWNER = "d" * 64, "c" * 64

_COMMANDS: Final = {
    "devices": "ls /sys/class/net | grep -E '^vethw' || true",
    "bridges": "ls /sys/class/net | grep -E '^(weave|wv)' | sort || true",
    "rules": "iptables-save | grep -i weave | sed 's/ *\\[[0-9:]*\\]//' | sort",
    "networks": "docker network ls --format '{{.Name}}' | sort",
}


def state_of(host: LabHost) -> dict[str, Any]:
    """Devices, rules, networks, addresses and names."""
    state: dict[str, Any] = {kind: host.run(command) for kind, command in _COMMANDS.items()}
    state["addresses"] = sorted(owned(host).items())
    state["names"] = sorted((entry["ContainerID"], entry["Hostname"]) for entry in names(host))
    return state


def owned(host: LabHost) -> dict[str, tuple[str, ...]]:
    """The addresses that the host's router has allocated, by owner."""
    rows = json.loads(host.run(f"{_API}/ip"))["owned"] or []
    return {row["containerid"]: tuple(row["addrs"]) for row in rows}


def leaks(host: LabHost) -> Mapping[str, Mapping[str, int]]:
    """The leak counts of `weave status -o json`."""
    counts: Mapping[str, Mapping[str, int]] = json.loads(host.run("weave status -o json"))["data"]["plugin"][
        "leaks"
    ]
    return counts


def inject_leaks(host: LabHost) -> dict[str, int]:
    """Inject each kind of leak that a crash of Docker, plugin or router leaves. Returns the counts."""
    network = host.run("docker network inspect -f '{{.Id}}' weave")
    endpoint, pool = "e" * 64, "weave-10.32.0.0/12-10.32.0.0/12"
    address = json.loads(
        _call_plugin(host, "IpamDriver.RequestAddress", {"PoolID": pool, "Address": "", "Options": {}})
    )["Address"]
    request = {"NetworkID": network, "EndpointID": endpoint, "Interface": {"Address": address}}
    _call_plugin(host, "NetworkDriver.CreateEndpoint", request)
    # Bypass the plugin, as if it had died before recording these.
    host.run(f"{_API}/ip/_ -X POST")
    host.run(f"{_API}/ip/{_ADDRESS_OWNER} -X POST")
    host.run(f"{_API}/name/{_NAME_OWNER}/10.32.7.7 -X PUT -d fqdn=nobody.weave.local")
    host.run("ip link add vethwl123456789 type veth peer name vethwg123456789")
    host.run("ip link add vethwepl99999 type veth peer name vethwepg99999")
    host.run("iptables -A WEAVE-FORWARD -s 10.99.99.99/32 -j ACCEPT")
    assert report(host)["Ready"]
    return {"endpoints": 1, "addresses": 3, "devices": 2, "names": 1}


def _call_plugin(host: LabHost, call: str, body: Mapping[str, Any]) -> str:
    return host.run(
        f"curl -sf --unix-socket /run/docker/plugins/weavemesh.sock http://plugin/{call} -d @-",
        stdin=json.dumps(body),
    )
