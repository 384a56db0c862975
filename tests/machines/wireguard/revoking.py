"""Hosts join by invitation, and one is revoked under traffic. With the argument `ipv6`, they have no IPv4."""

from __future__ import annotations

import json
import subprocess
import sys
import time

from tests.kernel.harness.namespaces import call_in
from tests.machines.wireguard.hosts import ENTER, Capture, Host, report, run, three_hosts, undisturbed, wait
from weave_cli.base.secret_files import MEMBERS_FILE, write_secret_file
from weave_cli.host.devices.wireguard import read_endpoints
from weave_cli.lifecycle.membership.join_client import JoinClient
from weave_cli.net.join_token import parse_token

_PATTERN = b"secret!!"
_PASSWORD = "correct horse"
_PINGS = 100


def use_ipv6(one: Host, two: Host, behind_nat: Host) -> tuple[Host, Host, Host]:
    run(f"ip netns delete {behind_nat.name}")
    three = Host(3, "10.9.0.3")
    three.plug_in()
    for host in (one, two, three):
        run(f"ip -n {host.name} -4 address flush dev eth0")
        run(f"ip -n {host.name} address add 2001:db8::{host.number}/64 dev eth0 nodad")
        host.address = f"[2001:db8::{host.number}]"
    return one, two, three


def join(host: Host, inviter: Host) -> list[bytes]:
    """Returns the secrets that must not appear on the wire."""
    wait(lambda: "Service: router" in inviter.request("status"), f"{inviter.name} is running")
    token = parse_token(json.loads(inviter.request("invitation", "-X", "POST"))["token"])
    client = JoinClient(token, host.name, None)
    wait(lambda: bool(run(f"ip netns exec {inviter.name} ss -Hltn sport = :6783")), f"{inviter.name} listens")
    grant = call_in(host.name, client.redeem)
    host.directory.mkdir(parents=True)
    write_secret_file(
        host.directory / MEMBERS_FILE, {"key": client.key.seed.hex(), "records": grant["records"]}
    )
    host.start(inviter, password=bytes.fromhex(grant["password"]).decode())
    return [token.secret, token.secret.hex().encode(), grant["password"].encode(), host.name.encode()]


def revoke_under_traffic(one: Host, two: Host, three: Host) -> list[bytes]:
    def count_tunnels() -> list[int]:
        return [len(call_in(host.name, read_endpoints)) for host in (one, two)]

    assert count_tunnels() == [2, 2]
    arguments = f"ping -q -c {_PINGS} -i 0.1 -W 20 -p {_PATTERN.hex()} 10.32.0.2".split()
    ping = subprocess.Popen([*ENTER, one.container, *arguments], stdout=subprocess.PIPE, text=True)
    with undisturbed(one, two), undisturbed(two, one):
        time.sleep(1)
        began = time.monotonic()
        assert json.loads(one.request("revoke", "-d", f"host={three.name}"))["isDone"]
        wait(lambda: count_tunnels() == [1, 1], "the revoked host has no tunnel", seconds=5)
        report(f"{time.monotonic() - began:.1f} s after the request")
        assert ping.poll() is None
        summary = ping.communicate()[0]
    assert f"{_PINGS} received" in summary, summary
    assert not three.reaches(one) and not three.reaches(two)
    secret = json.loads((two.directory / MEMBERS_FILE).read_text())["secret"]
    return [secret.encode(), bytes.fromhex(secret)]


def main(one: Host, two: Host, three: Host) -> None:
    capture = Capture()
    one.start(password=_PASSWORD)
    secrets = [_PATTERN, _PASSWORD.encode(), *join(two, one), *join(three, two)]
    one.wait_for("wireguard", two, three)
    two.wait_for("wireguard", one, three)
    for host in (one, two, three):
        host.add_container()
    wait(
        lambda: one.reaches(two) and three.reaches(one) and three.reaches(two), "the containers are connected"
    )
    secrets += revoke_under_traffic(one, two, three)
    two.start(password=_PASSWORD)
    two.wait_for("wireguard", one)
    packets = capture.end()
    assert len(packets) > 2 * _PINGS
    assert not [secret for secret in secrets if any(secret in packet for packet in packets)]
    report(f"{_PINGS} of {_PINGS} pings; {len(packets)} packets between the hosts, no cleartext")


if __name__ == "__main__":
    with three_hosts() as hosts:
        main(*(use_ipv6(*hosts) if sys.argv[1:] == ["ipv6"] else hosts))
