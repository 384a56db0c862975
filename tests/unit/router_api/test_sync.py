from __future__ import annotations

import socket

import pytest

from tests.fakes.router_http import serving
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.router_api import endpoints
from weave_cli.router_api.sync import RouterClient, RouterUnreachableError


def test_connect_sends_each_peer_quoted_and_replace_first() -> None:
    with serving({"POST /connect": (200, "")}) as api:
        RouterClient(api.address).connect(["host1:6783", "a&b"], replace=True)
    assert api.asked == [("POST /connect", "replace=true&peer=host1%3A6783&peer=a%26b")]


def test_router_is_ready_only_when_status_returns_200() -> None:
    with serving({"GET /status": (503, "starting")}) as api:
        client = RouterClient(api.address)
        assert not client.is_ready()
        api.answers["GET /status"] = (200, "up")
        assert client.is_ready()
    assert not client.is_ready()


def test_leaving_without_allocator_succeeds() -> None:
    with serving({}) as api:
        RouterClient(api.address).leave()
    assert api.asked == [("DELETE /peer", "")]


def test_connection_error_names_the_address_and_the_fix() -> None:
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        address = f"127.0.0.1:{unused.getsockname()[1]}"
        with pytest.raises(RouterUnreachableError) as caught:
            RouterClient(address).get_status()
    assert address in caught.value.message
    assert "weave doctor" in (caught.value.hint or "")


def test_status_pages_are_paths() -> None:
    with serving({"GET /status/dns/all": (200, "page")}) as api:
        assert RouterClient(api.address).get_status(("dns", "all")).text == "page"


@pytest.mark.parametrize(
    ("call", "method", "target", "body"),
    [
        (endpoints.allocate(parse_cidr("10.2.0.0/16"), ident="abc"), "POST", "/ip/abc/10.2.0.0/16", ""),
        (endpoints.allocate(check_alive=True), "POST", "/ip/_", "check-alive=true"),
        (
            endpoints.claim(parse_cidr("10.2.0.5/16"), ident="weave:expose", no_error_on_unknown=True),
            "PUT",
            "/ip/weave:expose/10.2.0.5/16",
            "noErrorOnUnknown=true",
        ),
        (endpoints.release("_", parse_address("10.2.0.5")), "DELETE", "/ip/_/10.2.0.5", None),
        (
            endpoints.add_name("abc", parse_address("10.2.0.5"), "x.weave.local."),
            "PUT",
            "/name/abc/10.2.0.5",
            "fqdn=x.weave.local.",
        ),
        (endpoints.remove_names("abc", fqdn="x."), "DELETE", "/name/abc?fqdn=x.", None),
        (endpoints.remove_names("a/b"), "DELETE", "/name/a%2Fb", None),
    ],
)
def test_requests_match_weave_nets_api(
    call: endpoints.Call[object], method: str, target: str, body: str | None
) -> None:
    assert (call.method, call.target, call.body) == (method, target, body)


def test_blocking_calls_are_marked() -> None:
    assert endpoints.allocate().is_blocking
    assert endpoints.wait_for_ring().is_blocking
    assert not endpoints.get_status().is_blocking
