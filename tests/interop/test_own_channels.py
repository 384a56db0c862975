"""Channels that only our routers know, such as `weave-inquiry`, with a Go router in the middle."""

from __future__ import annotations

import json
from typing import Any
from urllib.parse import urlencode

from tests.interop.conftest import MakePeer
from tests.interop.names import resolve
from tests.interop.peers import Peer, logs_of, wait_for_chain
from tests.kernel.harness.programs import eventually
from weave_cli.net.addresses import parse_any_address
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord, format_record

_INQUIRIES = ("facts", "responder", "seen")


def _networks(peer: Peer) -> set[str]:
    """Return the names of the networks that are not removed."""
    status, body = peer.ask("GET", "/network")
    assert status == 200, body
    return {row["name"] for row in json.loads(body) if not row["removed"]}


def _inquire(peer: Peer, want: str) -> dict[str, Any]:
    """Map each other peer's name to its response, or to None if it did not respond."""
    status, body = peer.ask("GET", f"/inquiry/{want}")
    assert status == 200, body
    return {row["name"]: row["content"] for row in json.loads(body)}


def test_a_go_router_relays_channels_that_it_does_not_know(make_peer: MakePeer) -> None:
    one, go, two = make_peer("our"), make_peer("go"), make_peer("our")
    one.start(options=("--no-discovery",))
    go.start(one, options=("--no-discovery",))
    two.start(go, options=("--no-discovery",))
    wait_for_chain((one, go, two))
    for want in _INQUIRIES * 3:
        responses = _inquire(one, want)
        assert responses[go.name] is None, "the Go router does not support inquiries"
        assert responses[two.name] is not None, logs_of(one, go, two)
    assert one.ask("PUT", "/network/shop?subnet=10.32.8.0/24&internal=true")[0] == 204
    eventually(lambda: "shop" in _networks(two), lambda: logs_of(one, go, two), 60)
    one.add_name("far.weave.local.", "weave:extern", "2001:db8::7")
    eventually(lambda: resolve(two, "far", "AAAA") == {"2001:db8::7"}, lambda: logs_of(one, go, two), 60)
    # A new connection starts with the full state of every channel.
    two.kill()
    two.start(go, options=("--no-discovery",))
    wait_for_chain((one, go, two))
    assert two.ask("DELETE", "/network/shop")[0] == 204
    eventually(lambda: "shop" not in _networks(one), lambda: logs_of(one, go, two), 60)
    assert _inquire(two, "facts")[one.name] is not None
    # No router closed a connection because of these channels.
    assert "networks" not in go.connection_lines() and "inquiry" not in go.connection_lines()
    for peer in (one, two):
        assert peer.established_with() == {go.name}
        assert "protocol" not in peer.connection_lines()


def test_members_leases_and_containers_pass_a_go_router(make_peer: MakePeer) -> None:
    one, go, two = make_peer("our"), make_peer("go"), make_peer("our")
    password, options = "a long and random one", ("--no-discovery",)
    one.start(password=password, options=options)
    go.start(one, password=password, options=options)
    wait_for_chain((one, go))
    addresses = {one.allocate("a" * 64), go.allocate("b" * 64)}
    two.start(go, password=password, options=(*options, "--ephemeral=1h"))
    wait_for_chain((one, go, two))

    # An ephemeral host allocates only with a lease.
    address = two.allocate("c" * 64, timeout_s=60)
    assert address not in addresses
    endpoint = EndpointRecord("net", "shop", (parse_any_address(address.partition("/")[0]),), ("db",))
    record = json.dumps(format_record(ContainerRecord("c" * 64, "shop-db-1", endpoints=(endpoint,))))
    assert two.ask("PUT", f"/container/{'c' * 64}?{urlencode({'record': record})}")[0] == 204
    eventually(lambda: "shop-db-1" in str(one.report()["DNS"].get("Containers")), lambda: logs_of(one, two))

    eventually(
        lambda: two.nickname in {member["NickName"] for member in one.report()["Router"]["Members"]},
        lambda: logs_of(one, go, two),
        60,
    )
    plan = json.loads(one.ask("POST", f"/revoke?host={two.nickname}")[1])
    assert (plan["isDone"], plan["cutOff"]) == (False, [go.nickname])
    assert go.established_with() == {one.name, two.name}
