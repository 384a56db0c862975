"""Resolution of external names as the host's resolver configuration changes."""

from __future__ import annotations

import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest

from tests.lab.checks import until
from tests.lab.dns_client import a, ask
from tests.lab.hosts import LabHost

_NAME = "www.example.com."
_EXPECTED = ("NOERROR", ["192.0.2.9"])


@contextmanager
def server(host: LabHost, address: str, rcode: str = "") -> Iterator[None]:
    """Run a fake upstream name server at this address of the host."""
    log = f"/run/dns-{address}"
    number = host.run(f"python -m tests.lab.dns_client serve {address} {rcode} >{log} 2>&1 & echo $!")
    shown = address.partition("%")[0]
    until(lambda: host.run(f"ss -Hlnu 'sport = 53' | grep -F '{shown}'"), 20, f"{address} is served")
    try:
        yield
    finally:
        host.run(f"kill {number}")


@pytest.fixture
def configured(host: LabHost) -> Iterator[LabHost]:
    """A host whose /etc/resolv.conf may be changed."""
    host.run("cp -P /etc/resolv.conf /etc/resolv.before")
    yield host
    host.run("rm /etc/resolv.conf; mv /etc/resolv.before /etc/resolv.conf")


@pytest.mark.night
def test_dead_or_refusing_first_server_adds_little_delay(configured: LabHost) -> None:
    host = configured
    with ExitStack() as stack:
        host.run("ip address add fe80::53/64 dev eth0 nodad")
        for address, rcode in (
            ("127.0.0.61", "silent"),
            ("127.0.0.62", "REFUSED"),
            ("127.0.0.63", "SERVFAIL"),
        ):
            stack.enter_context(server(host, address, rcode))
        stack.enter_context(server(host, "fe80::53%eth0"))
        host.run("printf 'nameserver 127.0.0.6%s\\n' 1 2 3 >/etc/resolv.conf")
        host.run("echo 'nameserver fe80::53%eth0' >>/etc/resolv.conf")
        host.run("weave launch", timeout=120)
        # Through Docker's DNS server, which times out after 4 s.
        host.run("docker run -d --init --net=weave $(weave dns-args) --name c1 busybox sleep 1d")
        taken = []
        for _ in range(3):
            started = time.monotonic()
            assert "192.0.2.9" in host.run(f"docker exec c1 nslookup -type=a {_NAME}")
            taken.append(time.monotonic() - started)
        shown = ", ".join(f"{seconds:.2f}" for seconds in taken)
        sys.stdout.write(f"\nseconds for a name, first server dead: {shown}\n")
        assert taken[0] < 4 and max(taken[1:]) < 1
        message = "name server 127.0.0.61 is not responding"
        until(lambda: message in host.run("docker logs weave 2>&1"), 10, "the log names the dead server")


def test_changes_to_resolv_conf_are_followed(configured: LabHost) -> None:
    host = configured
    with server(host, "127.0.0.53"):
        host.run("mkdir -p /run/systemd/resolve")
        host.run("echo nameserver 127.0.0.53 >/run/systemd/resolve/stub-resolv.conf")
        host.run("ln -sf ../run/systemd/resolve/stub-resolv.conf /etc/resolv.conf")
        host.run("weave launch", timeout=120)
        assert ask(host, a(_NAME)) == [_EXPECTED]
    for number, change in enumerate(
        (
            "rm /etc/resolv.conf; echo nameserver {} >/etc/resolv.conf",
            ": >/etc/resolv.conf; sleep 2; echo nameserver {} >/etc/resolv.conf",
            "echo nameserver {} >/etc/new; mv /etc/new /etc/resolv.conf",
            "mkdir -p /run/resolvconf; echo nameserver {} >/run/resolvconf/resolv.conf;"
            " ln -sf /run/resolvconf/resolv.conf /etc/resolv.conf",
            "rm -r /run/resolvconf; sleep 2; mkdir /run/resolvconf;"
            " echo nameserver {} >/run/resolvconf/resolv.conf",
        ),
        1,
    ):
        with server(host, f"127.0.1.{number}"):
            host.run(change.format(f"127.0.1.{number}"))
            until(lambda: ask(host, a(_NAME)) == [_EXPECTED], 15, change)
