"""Joins in which the inviter's router dials the new host, compared with ordinary ones."""

from __future__ import annotations

import json
import socket
import time
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from tests.kernel.harness.members import (
    invite,
    join,
    list_inviters,
    post,
    redeem,
    report,
    start,
    wait_for_mesh,
)
from tests.kernel.harness.namespaces import call_in
from tests.kernel.harness.passwords import PASSWORD, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router
from weave_cli.base.error_codes import Code
from weave_cli.base.errors import WeaveError
from weave_cli.lifecycle.membership import admission, join_client
from weave_cli.lifecycle.membership.join_client import JoinClient
from weave_cli.net.join_messages import UNREADABLE, frame_join_message
from weave_cli.net.join_token import JOIN_HEADER, MAX_JOIN_REQUEST, Token

Make = Callable[[], Router]

#: 0.7.0, the last release without --dial.


@pytest.fixture
def home(router: Make, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Router:
    monkeypatch.setattr(join_client, "RUN_DIRECTORY", str(tmp_path))
    monkeypatch.setattr(join_client, "_SEED_FILE", str(tmp_path / "join.json"))
    first = router()
    first.start(password_option(first, PASSWORD))
    return first


def refuse(server: Router, token: Token) -> WeaveError:
    with pytest.raises(WeaveError) as caught:
        redeem(server, token)
    JoinClient(token, "", None).finish()
    return caught.value


def listen(server: Router, port: int = 6783) -> socket.socket:
    listener = call_in(server.host.namespace, lambda: socket.create_server((server.host.address, port)))
    listener.settimeout(30)
    return listener


def exchange(listener: socket.socket, data: bytes) -> bytes:
    """Send data on the next connection, and return all that the router sends."""
    connection, _ = listener.accept()
    with connection, connection.makefile("rb") as file:
        connection.settimeout(30)
        connection.sendall(data)
        connection.shutdown(socket.SHUT_WR)
        return file.read()


def list_targets(router: Router) -> list[str]:
    return report(router)["Router"]["Targets"] or []


def wait_until_dialled(server: Router, home: Router) -> None:
    api = Mock(read_report=lambda: report(server))
    admission.wait_until_dialled(api, report(home)["Router"]["Name"], Mock())


@pytest.mark.parametrize("is_dialled", [False, True], ids=["ordinary", "dialled"])
@pytest.mark.guarantees("pose as the inviter to other hosts with that token")
def test_wrong_expired_and_replayed_tokens(
    home: Router, router: Make, monkeypatch: pytest.MonkeyPatch, is_dialled: bool
) -> None:
    server = router()
    dial = server.host.address if is_dialled else ""
    token, expiring = invite(home, dial=dial), invite(home, dial=dial, seconds=1)
    assert bool(token.addresses) != is_dialled
    assert refuse(server, replace(token, secret=bytes(16))).code is Code.TOKEN_WITHDRAWN
    with monkeypatch.context() as patch:
        patch.setattr(join_client, "_DIAL_WAIT_S", 8)
        other_inviter = replace(token, inviter=JoinClient(token, "", None).key.public)
        assert "did not issue the token" in refuse(server, other_inviter).message
    with monkeypatch.context() as patch:
        now = time.time()
        patch.setattr(time, "time", lambda: now + 7200)
        assert refuse(server, token).code is Code.CLOCK_SKEW
    eventually(lambda: len(json.loads(home.ask("GET", "/invitation")[1])) == 1, home.log)
    # The inviter does not trust the token's expiry. It removes an expired invitation within seconds.
    extended = replace(expiring, expires=token.expires)
    assert refuse(server, extended).code in (Code.TOKEN_EXPIRED, Code.TOKEN_WITHDRAWN)

    winner = JoinClient(token, "winner", None)
    assert call_in(server.host.namespace, winner.read_options)["--port"] == 6783
    assert list_targets(home) == []
    assert bytes.fromhex(call_in(server.host.namespace, winner.redeem)["password"]) == PASSWORD.encode()
    home.kill()
    start(home, "--resume")
    redeem(server, token)  # the winner repeats its join
    assert refuse(server, token).code is Code.TOKEN_USED
    assert list_inviters(home) == {"host1": "", "winner": "host1"}
    assert list_targets(home) == ([dial] if is_dialled else [])
    assert home.ask("POST", "/ip/c", timeout_s=30)[0] == 200, "a host that never connects does not block it"


def test_another_program_at_the_address_learns_nothing(home: Router, router: Make) -> None:
    server = router()
    with listen(server) as listener:
        token = invite(home, dial=server.host.address)
        too_long = JOIN_HEADER + (MAX_JOIN_REQUEST + 1).to_bytes(4, "big")
        for data in (b"SSH-2.0-OpenSSH\r\n", b"weave\1\2", too_long):
            assert exchange(listener, data) == JOIN_HEADER
        response = exchange(listener, JOIN_HEADER + frame_join_message(bytes(200)))
        assert response == JOIN_HEADER + frame_join_message(UNREADABLE)
    assert list_targets(home) == []
    assert "Traceback" not in home.log()
    redeem(server, token)


@pytest.mark.refrains("dial an invited host")
def test_dialling_ends_with_the_invitation(home: Router, router: Make) -> None:
    server = router()
    dial = server.host.address
    for form in (f"{dial}&uses=2", f"{dial}&address=a", f"{dial}:0", "a/b", home.host.address):
        assert home.ask("POST", f"/invitation?dial={form}")[0] == 400, form
    redeem(server, invite(home, dial=dial))
    assert home.ask("POST", f"/forget?peer={dial}")[0] == 200
    removed = post(home, "/invitation", dial=dial)
    assert home.ask("DELETE", f"/invitation/{removed['id']}")[0] == 200
    invite(home, dial=dial, seconds=1)
    eventually(lambda: home.ask("GET", "/invitation")[1] == "[]", home.log)

    with listen(server, 7000) as control:  # its connections show that rounds have passed
        invite(home, dial=f"{dial}:7000")
        exchange(control, b"")
        exchange(control, b"")
        with listen(server) as listener:
            exchange(control, b"")
            exchange(control, b"")
            listener.setblocking(False)
            with pytest.raises(BlockingIOError):
                listener.accept()
    assert list_targets(home) == []


def test_server_that_ran_alone_does_not_divide_the_range(home: Router, router: Make) -> None:
    server = router()
    server.start(password_option(server, "its own password"))
    server.stop()
    redeem(server, invite(home, dial=server.host.address))
    home.stop()
    start(server)
    assert server.ask("POST", "/ip/c", timeout_s=1) == (0, "")
    eventually(lambda: "awaiting consensus (quorum: 2" in server.ask("GET", "/status")[1], server.log)
    start(home, "--resume")
    wait_until_dialled(server, home)
    responses = {here.ask("POST", "/ip/c", timeout_s=30) for here in (home, server)}
    assert [status for status, _ in responses] == [200, 200]


def test_renamed_host_does_not_wait_for_its_former_self(home: Router) -> None:
    home.stop()
    start(home, "--name=02:00:00:00:00:77")  # its old key admits the new one, like an inviter
    assert home.ask("POST", "/ip/c", timeout_s=20)[0] == 200


@pytest.mark.night
def test_server_with_addresses_of_its_own_is_told_to_reset(home: Router, router: Make) -> None:
    server = router()
    server.start()
    for here in (home, server):
        assert here.ask("POST", "/ip/c")[0] == 200
    server.stop()
    redeem(server, invite(home, dial=server.host.address))
    start(server, "--no-discovery")
    with pytest.raises(WeaveError, match="has allocated addresses on its own"):
        wait_until_dialled(server, home)


@pytest.mark.night
def test_clone_of_a_member_is_told_to_choose_a_name(home: Router, router: Make) -> None:
    member, server = router(), router()
    join(member, home)
    wait_for_mesh(home, member)
    redeem(server, invite(home, dial=server.host.address))
    start(server, "--no-discovery", f"--name={report(member)['Router']['Name']}")
    with pytest.raises(WeaveError, match="same peer name as a member"):
        wait_until_dialled(server, home)
