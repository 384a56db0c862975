"""Resolution of external names as the host's resolver configuration changes."""

from contextlib import contextmanager

from tests.lab.helpers.checks import until
from tests.lab.programs.dns_client import OUTSIDE, a, ask

_CHANGES = (
    "mkdir -p /run/resolvconf; echo nameserver {} >/run/resolvconf/resolv.conf;"
    " ln -sf /run/resolvconf/resolv.conf /etc/resolv.conf",
    "rm -r /run/resolvconf; sleep 2; mkdir /run/resolvconf; echo nameserver {} >/run/resolvconf/resolv.conf",
    "echo nameserver {} >/etc/new; mv /etc/new /etc/resolv.conf",
    "echo nameserver {} >/etc/resolv.conf",
)


@contextmanager
def serving(host, address):
    pid = host.run(f"python -m tests.lab.programs.dns_client serve {address} >/dev/null 2>&1 & echo $!")
    try:
        yield
    finally:
        host.run(f"kill {pid}")


def test_changes_to_resolv_conf_are_followed(launched_host):
    host = launched_host
    questions = [(kind, name, "udp", 0) for kind, name in OUTSIDE]
    wanted = [("NOERROR", [data]) for data in OUTSIDE.values()]
    host.run("cp -P /etc/resolv.conf /etc/resolv.before")
    try:
        for number, change in enumerate(_CHANGES, 1):
            with serving(host, f"127.0.1.{number}"):
                host.run(change.format(f"127.0.1.{number}"))
                until(lambda: ask(host, *questions) == wanted, 60, change)
                assert ask(host, a("xx.invalid.")) == [("NXDOMAIN", [])]
    finally:
        host.run("rm -r /etc/resolv.conf /run/resolvconf; mv /etc/resolv.before /etc/resolv.conf")
