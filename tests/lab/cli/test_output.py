"""Output of commands on a real host, as JSON and as text, and the exit statuses of errors."""

from __future__ import annotations

import json
from typing import Any, Final

from tests.documents import read_document
from tests.lab.harness.hosts import LabHost

#: Read-only commands in a valid order, and the kind of document that each returns.
_QUERIES: Final = {
    "status": "Status",
    "status targets": "Targets",
    "status connections": "Connections",
    "status peers": "Peers",
    "status services": "Services",
    "status dns": "Names",
    "status ipam": "AddressShares",
    "status topology": "Topology",
    "report": "Report",
    "report -f {{.Version}}": "RenderedReport",
    "ps": "Interfaces",
    "version": "Versions",
    "dns-lookup box": "Lookup",
    "env": "Environment",
    "bridge-type": "BridgeType",
    "docker-bridge-ip": "BridgeAddress",
    "prime": "Done",
    "help status": "Help",
}

#: What is refused while Weave runs, `box` is attached, `idle` is stopped and `naked` on the host's network:
#: exit status, error code, and the start of stderr.
_REFUSED: Final = {
    "launch": (1, "already-running", "weave is already running"),
    "launch-router": (1, "already-running", "weave is already running"),
    "attach nobody": (1, "container-unknown", "Error: No such container: nobody"),
    "attach idle": (2, "container-not-running", "idle container is not running."),
    "attach naked": (1, "container-on-host-network", "Container is running in the host network namespace"),
    "attach net:192.168.7.0/24 box": (1, "router", ""),
    "detach nobody": (1, "container-unknown", "Error: No such container: nobody"),
    "detach idle": (2, "container-not-running", "idle container is not running."),
    "start nobody": (1, "container-unknown", "Error: No such container: nobody"),
    "restart idle": (2, "container-not-running", "idle container is not running."),
    "dns-add nobody": (1, "container-unknown", "Error: No such container: nobody"),
    "dns-add idle": (2, "container-not-running", "idle container is not running."),
    "run nowhere.invalid/image": (125, "docker-command", ""),
    "expose net:192.168.7.0/24": (1, "router", ""),
    "connect nowhere.invalid": (1, "router", "lookup nowhere.invalid"),
    "rmpeer host2": (1, "takeover-refused", ""),
    "status weather": (1, "unknown-page", "unknown status page: weather"),
}


def test_output_while_weave_is_running(two_hosts: tuple[LabHost, LabHost]) -> None:
    host1, host2 = two_hosts
    host2.run("weave launch-router", timeout=120)
    launched = _run_json(host1, f"launch {host2.ip}", "Launched")
    assert launched["router"] and launched["plugin"]
    host1.run("docker run -tdi --name box -h box.weave.local busybox")
    given = _run_json(host1, "attach 10.2.1.1/24 net:default box", "Addresses")["addresses"]
    assert given[0] == {"address": "10.2.1.1", "prefixLength": 24} and len(given) == 2
    assert _run_json(host1, "attach 10.2.1.1/24 box", "Addresses")["addresses"] == given[:1]
    assert _run_json(host1, "expose", "Addresses")["addresses"]
    for arguments, kind in _QUERIES.items():
        _run_json(host1, arguments, kind)
    assert _run_json(host1, "ps box", "Interfaces")["interfaces"][0]["owner"] == "box"
    assert _run_json(host1, "dns-lookup box", "Lookup")["addresses"]
    assert _run_json(host1, "dns-args --name=web", "DockerArguments")["arguments"][0].startswith("--dns=")
    assert _run_json(host1, "run -d --name ran busybox sleep 1000", "Container")["container"]

    host1.run("docker create --name idle busybox; docker run -tdi --net=host --name naked busybox")
    for arguments, (status, code, prefix) in _REFUSED.items():
        refused = host1.sh(f"weave {arguments}", timeout=60)
        assert refused.status == status and refused.stdout == "", refused
        assert refused.stderr.startswith(prefix) and "bug in weave" not in refused.stderr, refused
        json_result = host1.sh(f"weave -o json {arguments}", timeout=60)
        assert json_result.status == status, json_result
        assert read_document(json_result.stdout)["error"]["code"] == code, json_result

    for arguments in ("hide", "detach net:default box"):
        _run_json(host1, arguments, "Addresses")
    _run_json(host1, "connect --replace $HOST2:6783", "Done", stderr=None)
    assert host1.run("weave status targets") == f"{host2.ip}:6783"
    for arguments in ("forget nobody", "dns-add box", "dns-remove box", "stop"):
        assert _run_json(host1, arguments, "Done") == {"command": arguments.split()[0]}
    _check_stopped(host1)


def _check_stopped(host: LabHost) -> None:
    """After `weave stop`, status reports the router as absent, and reset still succeeds."""
    down = host.sh("weave -o json status")
    document = read_document(down.stdout)
    assert (down.status, document["error"]["code"]) == (1, "router-absent"), down
    assert document["data"]["router"] is None
    assert _run_json(host, "reset", "Done", stderr=None) == {"command": "reset"}


def _run_json(host: LabHost, arguments: str, kind: str, *, stderr: str | None = "") -> Any:
    """Run a command that must succeed and return its data. stderr: the expected text, or None for any."""
    result = host.sh(f"weave -o json {arguments}", timeout=120)
    assert result.status == 0, result
    assert stderr is None or result.stderr == stderr, result
    document = read_document(result.stdout)
    assert (document["kind"], document["error"]) == (kind, None), json.dumps(document)
    return document["data"]
