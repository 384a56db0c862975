"""How containers come to use weaveDNS: Docker's default, the host's search domains, and doctor's checks."""

from __future__ import annotations

import json
from collections.abc import Iterator
from typing import Final

import pytest

from tests.documents import read_document
from tests.lab.harness.hosts import AS_DOCKER_USER, LabHost
from tests.lab.helpers.checks import resolves, until

_ORIGINAL: Final = '{\n    "log-level": "info",\n    "dns": [ ],\n    "labels": ["a=b"]\n}'
_OPTIONS: Final = (
    "--config-file=/etc/docker/own.json",
    "-H=unix:///run/docker.sock",
    "-H=tcp://127.0.0.1:2375",
)
#: The address of www.example.com on the fake upstream server.
_WWW: Final = "192.0.2.9"
_PRINTER: Final = "192.0.2.7"
#: A client that has other search domains than the Docker host.
_REMOTE_DNS_ARGS: Final = (
    "echo search laptop >/run/laptop; unshare -m sh -c"
    " 'mount --bind /run/laptop /etc/resolv.conf && DOCKER_HOST=tcp://127.0.0.1:2375 weave dns-args'"
)


@pytest.fixture
def stub_host(host: LabHost) -> Iterator[LabHost]:
    """A host set up like one with systemd-resolved, whose Docker configuration is a link."""
    try:
        for address in ("127.0.0.53", host.ip):
            host.run(
                f"python -m tests.lab.programs.dns_client serve {address} >/run/dns-{address} 2>&1 & echo $!"
            )
        host.run("mkdir -p /run/systemd/resolve")
        for directory, server in (("/etc", "127.0.0.53"), ("/run/systemd/resolve", host.ip)):
            host.run(f"cat >{directory}/resolv.conf", stdin=f"nameserver {server}\nsearch example.com\n")
        host.run(
            "umask 077; cat >/etc/managed.json; ln -s /etc/managed.json /etc/docker/own.json", stdin=_ORIGINAL
        )
        until(lambda: host.run("ss -Hlnu 'sport = 53' | wc -l") == "2", 60, "the name servers listen")
        yield host
    finally:
        host.replace()


def _restart(host: LabHost, *options: str) -> None:
    host.stop_engine()
    host.start_engine(*_OPTIONS, *options)


def _findings(host: LabHost) -> list[str]:
    rows = json.loads(host.sh("weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    return [f"{row['verdict']}: {row['seen']}" for row in rows if row["category"] == "dns"]


def _wait_for_router(host: LabHost) -> None:
    until(lambda: host.run("weave dns-lookup printer") == _PRINTER, 90, "weaveDNS responds")


def test_containers_resolve_weave_names_and_those_of_the_host(stub_host: LabHost) -> None:
    host = stub_host
    _restart(host)
    host.run("weave launch", timeout=200)
    host.run(f"weave dns-add {_PRINTER} -h printer.weave.local")

    # Without the default, containers need dns-args or the proxy, which keep the host's search domains.
    arguments = "--dns=172.17.0.1 --dns-search=weave.local. --dns-search=example.com"
    assert host.run("weave dns-args") == host.run(_REMOTE_DNS_ARGS) == arguments
    for name, run in {
        "args": f"run --net=weave {arguments}",
        "proxied": "$(weave config) run",
        "plain": "run --net=weave",
        "needy": "run --net=weave -e URL=ipp://printer.weave.local:631",
    }.items():
        host.run(f"docker {run} -d --init --name {name} busybox sleep 1d")
    for name in ("args", "proxied"):
        assert (resolves(host, name, "www"), resolves(host, name, "printer")) == (_WWW, _PRINTER)
    assert resolves(host, "needy", "printer.weave.local") is None
    assert _findings(host) == [
        "warning: container needy refers to printer.weave.local, but does not use weaveDNS",
        "note: 1 container on weave networks without weaveDNS: plain",
    ]
    host.run("docker rm -f args proxied plain")

    assert host.ip in host.run("weave dns-default enable --dry-run")
    assert host.run("cat /etc/managed.json") == _ORIGINAL
    # A user without root gets there through a helper container, which must keep the file's group.
    host.run("chgrp 4711 /etc/managed.json")
    document = read_document(host.run(f"{AS_DOCKER_USER} weave dns-default enable -o json"))
    assert (document["data"]["restartNeeded"], document["noticeCodes"]) == (True, ["restart-needed"])
    assert host.run("cat /etc/managed.json") == _ORIGINAL.replace("[ ]", f'["172.17.0.1", "{host.ip}"]')
    assert host.run("stat -c '%a %g %F' /etc/managed.json /etc/docker/own.json") == (
        "600 4711 regular file\n777 0 symbolic link"
    )

    _restart(host)
    _wait_for_router(host)
    until(lambda: host.run("docker start needy"), 60, "the plugin is back")
    host.run("docker run -d --init --name bridged busybox sleep 1d && weave attach bridged")
    for name in ("needy", "bridged"):
        host.run(f"docker exec {name} sh -c 'mkdir -p /lib; touch /lib/ld-musl-x86_64.so.1'")
    assert _findings(host) == [
        f"ok: weaveDNS is Docker's default name server; fallback: {host.ip}",
        f"note: container bridged uses musl, which queries 172.17.0.1 and {host.ip} at once",
    ]
    # Docker now lists weaveDNS in the router's own resolv.conf, which a restart makes the newest copy.
    host.run("docker restart weave")
    _wait_for_router(host)
    assert json.loads(host.run("weave report"))["DNS"]["Upstream"] == ["127.0.0.53"]
    for name in ("needy", "bridged"):
        assert (resolves(host, name, "www"), resolves(host, name, "printer")) == (_WWW, _PRINTER)
    host.run("docker stop weave")
    for name in ("needy", "bridged"):
        assert resolves(host, name, "www.example.com") == _WWW, "the fallback server responds"
    host.run("docker rm -f needy bridged; docker start weave")

    _restart(host, "--bip=172.29.0.1/16")
    _wait_for_router(host)
    assert _findings(host) == [
        "warning: Docker's default name server is 172.17.0.1, but weaveDNS has moved to 172.29.0.1"
    ]
    assert f"weaveDNS: 172.29.0.1\nfallback: {host.ip}" in host.run("weave dns-default enable")

    result = host.sh("weave reset --force", timeout=120)
    assert result.status == 0 and "Docker needs a restart" in result.stderr, result
    assert host.run("cat /etc/docker/own.json") == _ORIGINAL
    assert "weave" not in host.run("ls -A /etc/docker")
