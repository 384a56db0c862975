from __future__ import annotations

import json
import os
from contextlib import nullcontext
from pathlib import Path

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import CannedRouterApi
from weave_cli.attach import route_overlap
from weave_cli.base import host_files
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import read_settings
from weave_cli.cli.commands import expose_actions as command
from weave_cli.host.firewall.facts import Exposure
from weave_cli.host.system.pending_exposures import read_pending
from weave_cli.local.router_call import is_router_down
from weave_cli.net.addresses import Cidr, parse_cidr, split_address_specs
from weave_cli.router_api.exposures import list_exposures

DOWN = "127.0.0.1:9"


class Bridge(command.HostBridge):
    """Keeps the bridge's addresses and the firewall's exposures in memory."""

    def __init__(self) -> None:
        self.cidrs: list[Cidr] = []
        self.rules: tuple[Exposure, ...] = ()

    def list_addresses(self) -> tuple[Cidr, ...]:
        return tuple(self.cidrs)

    def list_exposures(self) -> tuple[Exposure, ...]:
        known = {exposure.cidr: exposure for exposure in self.rules}
        return tuple(known.get(cidr, Exposure(cidr, masquerades=False)) for cidr in self.cidrs)

    def list_closed(self) -> list[Cidr]:
        return [exposure.cidr for exposure in self.rules if not exposure.allow_from]

    def add(self, cidr: Cidr, reporter: Reporter) -> None:
        self.cidrs.append(cidr)

    def remove(self, cidr: Cidr) -> bool:
        if cidr not in self.cidrs:
            return False
        self.cidrs.remove(cidr)
        return True

    def set_rules(self, exposures: tuple[Exposure, ...]) -> None:
        self.rules = exposures


@pytest.fixture
def bridge(served_engine: FakeEngine, monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> Bridge:
    """The bridge of a host that has no router container, no routes, and its files in `tmp_path`."""
    bridge = Bridge()
    (tmp_path / "run").mkdir()
    monkeypatch.setattr(host_files, "host_root", lambda: str(tmp_path))
    monkeypatch.setattr(route_overlap, "list_routes", tuple)
    monkeypatch.setattr(command, "HostBridge", lambda _: bridge)
    return bridge


@pytest.fixture
def api(api: CannedRouterApi) -> CannedRouterApi:
    api.answers = {
        "POST /ip/weave:expose": (200, "10.32.0.1/12"),
        "GET /ip/weave:expose": (200, "10.32.0.1/12"),
        "DELETE /ip/weave:expose/10.32.0.1": (204, ""),
        "PUT /ip/weave:expose/10.2.1.1/24": (204, ""),
        **{
            f"{method} /expose/{cidr}": (204, "")
            for method in ("POST", "DELETE")
            for cidr in ("10.32.0.1/12", "10.2.1.1/24")
        },
        **{
            f"{method} /name/weave:expose/{address}": (204, "")
            for method in ("PUT", "DELETE")
            for address in ("10.32.0.1", "10.2.1.1")
        },
    }
    return api


def expose(
    address: str, arguments: str = "", fqdn: str | None = None, *, masquerades: bool = True
) -> list[str]:
    specs, _ = split_address_specs(arguments.split())
    settings = read_settings({**os.environ, "WEAVE_HTTP_ADDR": address})
    return list(
        map(str, command.add_addresses(settings, specs, FakeReporter(), fqdn=fqdn, masquerades=masquerades))
    )


def hide(address: str, arguments: str = "", reporter: FakeReporter | None = None) -> list[str]:
    specs, _ = split_address_specs(arguments.split())
    settings = read_settings({**os.environ, "WEAVE_HTTP_ADDR": address})
    return list(map(str, command.remove_addresses(settings, specs, reporter or FakeReporter())))


def list_requests(api: CannedRouterApi) -> list[str]:
    return [f"{request} {body}".strip() for request, body in api.asked]


@pytest.mark.parametrize(
    ("given", "admitted", "warns"),
    [(("192.168.1.0/24",), [], True), (("192.168.1.0/24",), ["192.168.1.0/24"], False), ((), [], False)],
)
def test_router_that_ignores_allow_from_and_so_admits_everyone_causes_a_warning(
    bridge: Bridge,
    api: CannedRouterApi,
    monkeypatch: pytest.MonkeyPatch,
    given: tuple[str, ...],
    admitted: list[str],
    warns: bool,
) -> None:
    reporter = FakeReporter()
    settings = read_settings({**os.environ, "WEAVE_HTTP_ADDR": api.address})
    api.answers[f"GET {list_exposures().path}"] = (200, json.dumps([{"Network": "", "AllowFrom": admitted}]))
    monkeypatch.setattr(command, "root_session", lambda: nullcontext((settings, reporter)))
    for name in ("_update_boot_guard", "explain_admission", "emit_addresses"):
        monkeypatch.setattr(command, name, lambda *_: None)
    command.expose(
        arguments=(), network=None, allow_from=given, dns=None, fqdn=None, without_masquerade=False
    )
    assert ["has ignored --allow-from" in notice for notice in reporter.notices] == [True] * warns


def test_expose_asks_the_router_to_add_addresses_and_names(bridge: Bridge, api: CannedRouterApi) -> None:
    assert expose(api.address, "10.2.1.1/24 net:default", "gate.weave.local") == [
        "10.2.1.1/24",
        "10.32.0.1/12",
    ]
    assert list_requests(api) == [
        "PUT /ip/weave:expose/10.2.1.1/24",
        "POST /ip/weave:expose",
        "POST /expose/10.2.1.1/24",
        "GET /ipinfo/ipv6subnet/10.2.1.1/24",
        "PUT /name/weave:expose/10.2.1.1 fqdn=gate.weave.local",
        "POST /expose/10.32.0.1/12",
        "GET /ipinfo/ipv6subnet/10.32.0.1/12",
        "PUT /name/weave:expose/10.32.0.1 fqdn=gate.weave.local",
    ]
    assert bridge.cidrs == [], "the router configures the bridge"


def test_without_masquerade_is_passed_to_the_router(bridge: Bridge, api: CannedRouterApi) -> None:
    expose(api.address, masquerades=False)
    assert ("POST /expose/10.32.0.1/12", "skipNAT=true") in api.asked


def test_hide_removes_names_and_releases_addresses(bridge: Bridge, api: CannedRouterApi) -> None:
    assert hide(api.address, "10.2.1.1/24 net:default") == ["10.2.1.1/24", "10.32.0.1/12"]
    assert list_requests(api) == [
        "GET /ip/weave:expose",
        "DELETE /expose/10.2.1.1/24",
        "DELETE /expose/10.32.0.1/12",
        "DELETE /name/weave:expose/10.2.1.1",
        "DELETE /name/weave:expose/10.32.0.1",
        "DELETE /ip/weave:expose/10.2.1.1",
        "DELETE /ip/weave:expose/10.32.0.1",
    ]


def test_hide_without_addresses_succeeds(bridge: Bridge, api: CannedRouterApi) -> None:
    api.answers["GET /ip/weave:expose"] = (200, "")
    assert hide(api.address) == []
    api.answers.clear()
    assert hide(api.address) == [], "also without an allocator"


def test_fixed_addresses_need_no_router(bridge: Bridge) -> None:
    assert expose(DOWN, "10.2.1.1/24 10.3.1.1/24") == ["10.2.1.1/24", "10.3.1.1/24"]
    first, second = parse_cidr("10.2.1.1/24"), parse_cidr("10.3.1.1/24")
    assert bridge.cidrs == [first, second]
    assert bridge.rules == (Exposure(first), Exposure(second))
    assert hide(DOWN, "10.2.1.1/24 10.9.9.9/24") == ["10.2.1.1/24", "10.9.9.9/24"]
    assert bridge.cidrs == [rule.cidr for rule in bridge.rules] == [second]


def test_list_is_set_without_a_router_and_never_erased_silently(
    bridge: Bridge, api: CannedRouterApi, monkeypatch: pytest.MonkeyPatch
) -> None:
    def run(*sources: str) -> str:
        reporter = FakeReporter()
        settings = read_settings({**os.environ, "WEAVE_HTTP_ADDR": DOWN})
        monkeypatch.setattr(command, "root_session", lambda: nullcontext((settings, reporter)))
        command.expose(
            arguments=(str(cidr),),
            network=None,
            allow_from=sources,
            dns=None,
            fqdn=None,
            without_masquerade=False,
        )
        wanted = Exposure(cidr, allow_from=tuple(map(parse_cidr, sources)))
        assert bridge.rules == (wanted,) and read_pending(cidr) == wanted
        return "".join(reporter.notices)

    cidr = parse_cidr("10.2.1.1/24")
    monkeypatch.setattr(command, "emit_addresses", list)
    assert run("192.168.1.0/24") == run("192.168.0.0/16") == ""
    assert "No longer admitted to network weave: 192.168.0.0/16" in run()
    assert run() == ""
    bridge.cidrs, bridge.rules = [], ()  # a reboot
    assert "even if one was before" in run()
    expose(api.address, str(cidr))
    assert read_pending(cidr) is None, "it would undo that change at the router's next start"


def test_hide_reports_addresses_that_the_host_did_not_have(bridge: Bridge) -> None:
    expose(DOWN, "10.2.1.1/24")
    reporter = FakeReporter()
    assert hide(DOWN, "10.2.1.1/24 10.2.1.7/24", reporter) == ["10.2.1.1/24", "10.2.1.7/24"]
    assert reporter.notices == [
        "This host did not have 10.2.1.7/24; 'weave ps weave:expose' lists the addresses it has."
    ]


def test_subnet_needs_a_router(bridge: Bridge) -> None:
    with pytest.raises(RouterError):
        expose(DOWN, "10.2.1.1/24 net:default")
    with pytest.raises(RouterError):
        hide(DOWN)
    assert bridge.cidrs == []


def test_failed_expose_is_undone(bridge: Bridge, api: CannedRouterApi) -> None:
    api.answers["POST /expose/10.32.0.1/12"] = (500, "unable to expose: no\n")
    with pytest.raises(RouterError, match="unable to expose: no"):
        expose(api.address, "10.2.1.1/24 net:default")
    assert {
        "DELETE /expose/10.2.1.1/24",
        "DELETE /expose/10.32.0.1/12",
        "DELETE /ip/weave:expose/10.2.1.1",
        "DELETE /ip/weave:expose/10.32.0.1",
    } <= set(list_requests(api))


def test_failed_expose_keeps_earlier_addresses(bridge: Bridge, api: CannedRouterApi) -> None:
    bridge.cidrs = [parse_cidr("10.32.0.1/12")]
    api.answers["PUT /ip/weave:expose/10.2.1.1/24"] = (400, "Unable to claim: taken\n")
    with pytest.raises(RouterError, match="taken"):
        expose(api.address, "net:default 10.2.1.1/24")
    assert not any("10.32.0.1" in request for request in list_requests(api) if request.startswith("DELETE"))


def test_subnet_needs_address_allocation(bridge: Bridge, api: CannedRouterApi) -> None:
    api.answers.clear()
    with pytest.raises(UsageError, match="IP address allocation must be enabled"):
        expose(api.address)


def test_router_counts_as_down_without_docker(tmp_path: Path) -> None:
    """Scripts expose the host before they start Docker on the bridge."""
    assert is_router_down(read_settings({"DOCKER_HOST": f"unix://{tmp_path}/docker.sock"}))


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"allow_from": ("lan",)}, "invalid subnet for --allow-from: 'lan'"),
        ({"allow_from": ("",)}, "invalid subnet"),
        ({"allow_from": ("192.168.1.7/24",)}, "invalid subnet"),
        ({"allow_from": ("10.0.0.0/8", "fd00::/129")}, "invalid subnet"),
        ({"allow_from": ("lan",), "network": None}, "invalid subnet"),
        ({"arguments": ("10.2.1.1/24",)}, "an address cannot be used"),
        ({"without_masquerade": True}, "--without-masquerade cannot be used"),
    ],
)
def test_bad_options_are_refused_with_a_remedy(options, message):
    valid = {"arguments": (), "network": "shop", "allow_from": (), "without_masquerade": False}
    with pytest.raises(UsageError, match=message) as caught:
        command.expose(**valid | options, dns=None, fqdn=None)
    assert caught.value.hint
