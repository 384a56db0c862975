"""Invitations and revocations between real routers in namespaces."""

from __future__ import annotations

import json
import shutil
import socket
import sys
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from tests.kernel.harness.members import (
    invite,
    join,
    list_inviters,
    list_owners,
    list_peers,
    post,
    read_secret,
    redeem,
    report,
    start,
    wait_for_mesh,
)
from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.passwords import PASSWORD, connections, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import WeaveError
from weave_cli.base.secret_files import MEMBERS_FILE
from weave_cli.lifecycle.membership import join_client
from weave_cli.lifecycle.membership.join_client import JoinClient
from weave_cli.net.join_messages import BUSY, UNREADABLE
from weave_cli.net.join_token import JOIN_HEADER, Token
from weave_cli.router.members.roster import RETENTION_S

Make = Callable[[], Router]

_REFUSED = "this host was revoked, or needs an invitation"
#: The last release whose hosts have no keys.


@pytest.fixture(autouse=True)
def seed_file(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(join_client, "RUN_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(join_client, "_SEED_FILE", str(tmp_path / "join.json"))


def found(router: Router, *arguments: str) -> Router:
    router.start(password_option(router, PASSWORD), *arguments)
    return router


def refusal(router: Router, token: Token) -> Code:
    with pytest.raises(WeaveError) as caught:
        redeem(router, token)
    assert "\n" not in caught.value.message
    assert ("--address" in (caught.value.hint or "")) == (caught.value.code is Code.INVITER_UNREACHABLE)
    JoinClient(token, "", None).finish()
    return caught.value.code


def wait_until_refused(router: Router) -> None:
    eventually(lambda: _REFUSED in connections(router), lambda: logs_of(router))
    assert len(list_peers(router)) == 1


def send_request(router: Router, address: str, data: bytes) -> bytes:
    """Return the response without its length; empty if the router closes the connection."""
    with call_in(router.host.namespace, lambda: socket.create_connection((address, 6783), 10)) as client:
        client.sendall(JOIN_HEADER + data)
        with client.makefile("rb") as file:
            try:
                return file.read(int.from_bytes(file.read(11)[7:], "big"))
            except ConnectionResetError:
                return b""


def start_later(router: Router, *arguments: str) -> None:
    """Restart a router with its clock set to a time when today's ephemeral records have expired."""
    program = (
        f"import runpy, time; now = time.time; time.time = lambda: now() + {RETENTION_S + 7200};"
        " runpy.run_module('weave_cli.router', run_name='__main__')"
    )
    number, password = router.host.number, f"--password-file={router.state / 'password'}"
    identity = (
        f"--state-dir={router.state}",
        f"--nickname=host{number}",
        f"--name=7a:00:00:00:00:{number:02x}",
    )
    router.run([sys.executable, "-c", program, *identity, "--no-dns", "--resume", password, *arguments])
    router.wait_until_ready()


def read_records(router: Router) -> str:
    return "\n".join(json.loads((router.state / MEMBERS_FILE).read_text())["records"])


@pytest.mark.guarantees("ask for its time | join", "of 2 kB each")
def test_each_bad_token_has_its_own_error(router: Make, monkeypatch: pytest.MonkeyPatch) -> None:
    one, two = found(router(), "--ipalloc-range=10.2.0.0/16", "--dns-domain=shop.test"), router()
    removed, token, expiring = post(one, "/invitation"), invite(one), invite(one, seconds=1)
    assert token.addresses == (f"{one.host.address}:6783",)
    assert one.ask("DELETE", f"/invitation/{removed['id']}")[0] == 200
    assert one.ask("DELETE", f"/invitation/{removed['id']}")[0] == 400
    assert refusal(two, replace(token, secret=bytes(16))) is Code.TOKEN_WITHDRAWN
    assert (
        refusal(two, replace(token, inviter=JoinClient(token, "", None).key.public)) is Code.TOKEN_WITHDRAWN
    )
    assert refusal(two, replace(token, addresses=(f"{one.host.address}:7000",))) is Code.INVITER_UNREACHABLE
    with monkeypatch.context() as patch:
        now = time.time()
        patch.setattr(time, "time", lambda: now + 7200)
        assert refusal(two, token) is Code.CLOCK_SKEW
    eventually(lambda: len(json.loads(one.ask("GET", "/invitation")[1])) == 1, one.log)
    # The inviter does not trust the token's expiry. It removes an expired invitation within seconds.
    extended = replace(expiring, expires=token.expires)
    assert refusal(two, extended) in (Code.TOKEN_EXPIRED, Code.TOKEN_WITHDRAWN)

    # Asking for the options uses nothing. The winner can repeat its join, even after the inviter crashed.
    token = replace(token, addresses=(f"{one.host.address}:7000", *token.addresses))
    winner, loser = JoinClient(token, "winner", None), JoinClient(token, "loser", None)
    for client in (winner, loser):
        options = call_in(two.host.namespace, client.read_options)
        assert (options["--ipalloc-range"], options["--dns-domain"]) == ("10.2.0.0/16", "shop.test")
    assert bytes.fromhex(call_in(two.host.namespace, winner.redeem)["password"]) == PASSWORD.encode()
    one.kill()
    start(one)
    redeem(two, token)
    with pytest.raises(WeaveError, match="already been used"):
        call_in(two.host.namespace, loser.redeem)
    assert list_inviters(one) == {"host1": "", "winner": "host1"}
    assert one.ask("GET", "/invitation")[1] == "[]"

    # Requests without a token are bounded in size and rate.
    assert send_request(two, one.host.address, (2049).to_bytes(4, "big")) == b""
    responses: set[bytes] = set()
    while BUSY not in responses:
        responses.add(send_request(two, one.host.address, b"\0\0\0\1x"))
    assert responses <= {UNREADABLE, BUSY}
    assert (one.state / MEMBERS_FILE).stat().st_mode & 0o777 == 0o600
    for text in (one.log(), json.dumps(report(one)), (one.state / MEMBERS_FILE).read_text()):
        assert token.secret.hex() not in text and PASSWORD not in text and "weave1_" not in text


@pytest.mark.refrains("reclaim a revoked host's addresses")
@pytest.mark.acts("reclaim a revoked host's addresses")
@pytest.mark.guarantees(
    "connect to a host that knows of the revocation, under any name",
    "**The hosts in `weave status members` stay**",
    "hosts that the revoked one admitted meanwhile are locked out",
    "get the new secret; bring in hosts with its invitations or the password",
)
def test_a_revoked_host_stays_out_and_a_member_that_was_off_returns(router: Make) -> None:
    one, two, three, four = found(router()), router(), router(), router()
    join(two, one)
    join(three, two)  # so its only target is the host that will be revoked
    wait_for_mesh(one, two, three)
    for here in (one, two, three):
        assert here.ask("POST", f"/ip/{'a' * 12}")[0] == 200
    eventually(lambda: list_owners(one) == {"host1", "host2", "host3"}, one.log)
    assert list_inviters(one) == {"host1": "", "host2": "host1", "host3": "host2"}
    early = invite(two)
    three.stop()
    stolen = (two.state / MEMBERS_FILE).read_text()
    eventually(lambda: list_peers(one) == {"host1", "host2"}, one.log)

    assert not post(one, "/revoke", host="host2", **{"dry-run": "true"})["isDone"]
    assert list_peers(one) == {"host1", "host2"}
    plan = post(one, "/revoke", host="host2")
    assert (plan["isDone"], plan["invited"], plan["awaited"]) == (True, ["host3"], ["host3"])
    assert list_peers(one) == {"host1"}
    eventually(lambda: not report(two)["Router"]["IsAdmitted"], two.log)
    assert refusal(four, early) is Code.TOKEN_WITHDRAWN

    # The revoked host ignores its revocation. It invites host4 and connects to host3, which does not know.
    two.stop()
    (two.state / MEMBERS_FILE).write_text(stolen)
    one.host.cut()
    start(two, "--resume")
    start(three, "--resume")
    join(four, two)
    wait_for_mesh(two, three, four)
    assert "host2" in list_owners(one)
    one.host.heal()
    wait_for_mesh(one, three)
    assert list_inviters(one) == list_inviters(three) == {"host1": "", "host3": "host2"}
    eventually(
        lambda: list_owners(one) == list_owners(three) == {"host1", "host3"}, lambda: logs_of(one, three)
    )
    assert report(three)["Router"]["Targets"] in ([], [f"{one.host.address}:6783"])
    assert read_secret(one) and read_secret(one) not in (two.state / MEMBERS_FILE).read_text()

    # Neither the password nor even the new secret helps under another name.
    for here in (two, four):
        here.stop()
    (two.state / MEMBERS_FILE).unlink()
    (two.state / "weave.db").unlink()
    (two.state / "share.json").unlink()
    start(two, "--name=7a:00:00:00:00:99", one.host.address)
    wait_until_refused(two)
    two.stop()
    shutil.rmtree(four.state)
    four.state.mkdir()
    join(four, three)
    wait_for_mesh(one, three, four)


@pytest.mark.night
def test_revocations_on_both_sides_of_a_partition_and_a_renamed_copy(router: Make) -> None:
    """In a network that was launched with a password file."""
    one = found(router())
    two, three, four = (found(router(), one.host.address) for _ in range(3))
    wait_for_mesh(one, two, three, four)
    for here in (one, two, three, four):
        assert here.ask("POST", f"/ip/{'a' * 12}", timeout_s=30)[0] == 200
    eventually(lambda: len(list_owners(one)) == len(list_owners(two)) == 4, one.log)
    for near in (one, three):
        for far in (two, four):
            near.host.cut_from(far.host)
    assert post(one, "/revoke", host="host3")["isDone"] and post(two, "/revoke", host="host4")["isDone"]
    secrets = {read_secret(one), read_secret(two)}
    assert len(list_owners(one)) == len(list_owners(two)) == 4, "neither side reclaims alone"
    two.stop()  # so that the hosts have to meet in a new connection
    for near in (one, three):
        for far in (two, four):
            near.host.heal_from(far.host)
    start(two, "--resume")
    wait_for_mesh(one, two)
    assert read_secret(one) not in secrets
    assert list_inviters(one) == {"host1": "", "host2": ""}
    eventually(lambda: list_owners(one) == list_owners(two) == {"host1", "host2"}, one.log, timeout_s=90)

    # A wrong password at one launch loses nothing.
    two.stop()
    two.start(password_option(two, "a typo"), "--resume")
    two.stop()
    found(two, "--resume")
    wait_for_mesh(one, two)

    # A copy gets its own key with its own name, so it can be revoked without its original.
    copy = router()
    shutil.copy2(two.state / MEMBERS_FILE, copy.state)
    found(copy, one.host.address)
    wait_for_mesh(one, two, copy)
    assert list_inviters(one)["host5"] == "host2"
    ended = report(one)["Router"]["TerminationCount"]
    assert post(two, "/revoke", host="host5")["isDone"]
    wait_for_mesh(one, two)
    assert report(one)["Router"]["TerminationCount"] == ended + 1


@pytest.mark.night
def test_ephemeral_hosts_join_with_one_token_and_are_revoked_or_removed(router: Make) -> None:
    one, two, three = found(router()), router(), router()
    assert one.ask("POST", f"/ip/{'a' * 12}")[0] == 200
    token = invite(one, uses=2)
    for here, lease in ((two, "1h"), (three, "10s")):
        redeem(here, token)
        start(here, f"--ephemeral={lease}", one.host.address)
        assert here.ask("POST", f"/ip/{'a' * 12}", timeout_s=30)[0] == 200
    wait_for_mesh(one, two, three)
    eventually(lambda: len(list_owners(one)) == 3, one.log)
    three.kill()
    assert post(one, "/revoke", host="host2")["isDone"]
    eventually(lambda: list_owners(one) == {"host1"}, one.log, timeout_s=90)
    eventually(lambda: not report(one)["Router"].get("UnreachablePeers"), one.log)
    assert list_inviters(one) == {"host1": ""}


@pytest.mark.night
def test_a_removed_host_is_dropped_and_returns_until_the_next_revocation(router: Make) -> None:
    one, two, three = found(router()), router(), router()
    redeem(two, invite(one))
    assert post(one, "/revoke", host="host2")["isDone"]  # from now on, the password is not enough
    assert one.ask("POST", f"/ip/{'a' * 12}")[0] == 200
    redeem(three, invite(one))
    start(three, "--ephemeral=10s", one.host.address)
    address = three.ask("POST", f"/ip/{'b' * 12}", timeout_s=30)[1]
    key = next(m["Key"] for m in report(one)["Router"]["Members"] if m["NickName"] == "host3")
    three.kill()
    assert "host3" in list_inviters(one)
    eventually(lambda: list_inviters(one) == {"host1": ""}, one.log, timeout_s=90)
    assert one.ask("PUT", f"/ip/{'c' * 12}/{address}")[0] == 204

    # A host that joins now gets the records of the removed one, and is off when they expire.
    join(two, one)
    wait_for_mesh(one, two)
    assert list_inviters(two).keys() == {"host1", "host2"}
    for here in (two, one):
        here.stop()
        assert key in read_records(here)
    for here in (one, two):
        start_later(here)
    wait_for_mesh(one, two)
    assert not any(key in read_records(here) for here in (one, two))

    start_later(three, "--ephemeral=10s")
    wait_for_mesh(one, two, three)
    assert list_inviters(two)["host3"] == "host1"
    eventually(lambda: address not in three.ask("GET", "/ip")[1], three.log)
    status, new_address = three.ask("POST", f"/ip/{'b' * 12}", timeout_s=30)
    assert status == 200 and new_address != address

    three.kill()
    eventually(lambda: "host3" not in list_inviters(one), one.log, timeout_s=90)
    assert post(one, "/revoke", host="host2")["awaited"] == []
    eventually(lambda: list_owners(one) == {"host1"}, one.log)
    start_later(three, "--ephemeral=10s")
    eventually(lambda: not report(three)["Router"]["IsAdmitted"], lambda: logs_of(one, three))
    assert list_peers(one) == {"host1"}
