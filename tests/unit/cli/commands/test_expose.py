from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path

import pytest

from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import FakeRouterApi
from weave_cli.attach import address_claims
from weave_cli.base import lock
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.settings import read_settings
from weave_cli.cli.commands import expose as command
from weave_cli.deploy import preflight
from weave_cli.deploy.router_call import is_router_down
from weave_cli.host.firewall.rules import Exposure, FirewallFacts
from weave_cli.net.addresses import Cidr, parse_cidr, split_address_specs

DOWN = "127.0.0.1:9"


class Bridge:
    """The bridge's addresses in memory, and the exposures that the firewall was told last."""

    def __init__(self) -> None:
        self.cidrs: list[Cidr] = []
        self.rules: tuple[Exposure, ...] = ()

    def read_exposures(self) -> tuple[Exposure, ...]:
        known = {one.cidr: one for one in self.rules}
        return tuple(known.get(cidr, Exposure(cidr, masquerades=False)) for cidr in self.cidrs)

    def remove(self, cidr: Cidr) -> bool:
        if cidr not in self.cidrs:
            return False
        self.cidrs.remove(cidr)
        return True

    def ensure_rules(self, facts: FirewallFacts) -> bool:
        self.rules = facts.exposures
        return True


@pytest.fixture
def bridge(monkeypatch: pytest.MonkeyPatch) -> Bridge:
    made = Bridge()
    monkeypatch.setattr(lock, "owner_lock", lambda *_: nullcontext())
    monkeypatch.setattr(preflight, "find_overlap", lambda *_: None)
    for each in (lock, address_claims):
        monkeypatch.setattr(each, "host_lock", lambda _: nullcontext())
    for each in (command, address_claims):
        monkeypatch.setattr(each, "is_router_down", lambda _: True)
        monkeypatch.setattr(each, "explain_unreachable", lambda problem, _: problem)
    monkeypatch.setattr("weave_cli.attach.bridge.ensure_bridge", lambda *_: None)
    monkeypatch.setattr("weave_cli.host.devices.bridge.read_exposed", lambda: tuple(made.cidrs))
    monkeypatch.setattr("weave_cli.host.devices.bridge.read_exposures", made.read_exposures)
    monkeypatch.setattr("weave_cli.host.devices.bridge.ensure_exposed", made.cidrs.extend)
    monkeypatch.setattr("weave_cli.host.devices.bridge.remove_exposed", made.remove)
    monkeypatch.setattr("weave_cli.host.firewall.iptables.ensure_rules_without_router", made.ensure_rules)
    return made


@pytest.fixture
def api(api: FakeRouterApi) -> FakeRouterApi:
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


def expose(address: str, words: str = "", fqdn: str | None = None, *, masquerades: bool = True) -> list[str]:
    specs, _ = split_address_specs(words.split())
    settings = read_settings({"WEAVE_HTTP_ADDR": address})
    return list(
        map(str, command.add_addresses(settings, specs, FakeReporter(), fqdn=fqdn, masquerades=masquerades))
    )


def hide(address: str, words: str = "", reporter: FakeReporter | None = None) -> list[str]:
    specs, _ = split_address_specs(words.split())
    settings = read_settings({"WEAVE_HTTP_ADDR": address})
    return list(map(str, command.remove_addresses(settings, specs, reporter or FakeReporter())))


def asked(api: FakeRouterApi) -> list[str]:
    return [f"{request} {body}".strip() for request, body in api.asked]


def test_the_router_exposes_and_names(bridge: Bridge, api: FakeRouterApi) -> None:
    assert expose(api.address, "10.2.1.1/24 net:default", "gate.weave.local") == [
        "10.2.1.1/24",
        "10.32.0.1/12",
    ]
    assert asked(api) == [
        "PUT /ip/weave:expose/10.2.1.1/24",
        "POST /ip/weave:expose",
        "POST /expose/10.2.1.1/24",
        "GET /ipinfo/ipv6subnet/10.2.1.1/24",
        "PUT /name/weave:expose/10.2.1.1 fqdn=gate.weave.local",
        "POST /expose/10.32.0.1/12",
        "GET /ipinfo/ipv6subnet/10.32.0.1/12",
        "PUT /name/weave:expose/10.32.0.1 fqdn=gate.weave.local",
    ]
    assert bridge.cidrs == [], "the router's own work"


def test_without_masquerade_is_passed_to_the_router(bridge: Bridge, api: FakeRouterApi) -> None:
    expose(api.address, masquerades=False)
    assert ("POST /expose/10.32.0.1/12", "skipNAT=true") in api.asked


def test_hide_removes_names_and_releases_addresses(bridge: Bridge, api: FakeRouterApi) -> None:
    assert hide(api.address, "10.2.1.1/24 net:default") == ["10.2.1.1/24", "10.32.0.1/12"]
    assert asked(api) == [
        "GET /ip/weave:expose",
        "DELETE /expose/10.2.1.1/24",
        "DELETE /name/weave:expose/10.2.1.1",
        "DELETE /expose/10.32.0.1/12",
        "DELETE /name/weave:expose/10.32.0.1",
        "DELETE /ip/weave:expose/10.2.1.1",
        "DELETE /ip/weave:expose/10.32.0.1",
    ]


def test_hide_without_addresses_succeeds(bridge: Bridge, api: FakeRouterApi) -> None:
    api.answers["GET /ip/weave:expose"] = (200, "")
    assert hide(api.address) == []
    api.answers.clear()
    assert hide(api.address) == [], "nor without an allocator"


def test_fixed_addresses_need_no_router(bridge: Bridge) -> None:
    assert expose(DOWN, "10.2.1.1/24 10.3.1.1/24") == ["10.2.1.1/24", "10.3.1.1/24"]
    one, two = parse_cidr("10.2.1.1/24"), parse_cidr("10.3.1.1/24")
    assert bridge.cidrs == [one, two]
    assert bridge.rules == (Exposure(one), Exposure(two))
    assert hide(DOWN, "10.2.1.1/24 10.9.9.9/24") == ["10.2.1.1/24", "10.9.9.9/24"]
    assert bridge.cidrs == [one.cidr for one in bridge.rules] == [two]


def test_hide_tells_of_addresses_that_were_not_there(bridge: Bridge) -> None:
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


def test_failed_expose_is_undone(bridge: Bridge, api: FakeRouterApi) -> None:
    api.answers["POST /expose/10.32.0.1/12"] = (500, "unable to expose: no\n")
    with pytest.raises(RouterError, match="unable to expose: no"):
        expose(api.address, "10.2.1.1/24 net:default")
    assert {
        "DELETE /expose/10.2.1.1/24",
        "DELETE /expose/10.32.0.1/12",
        "DELETE /ip/weave:expose/10.2.1.1",
        "DELETE /ip/weave:expose/10.32.0.1",
    } <= set(asked(api))


def test_failed_expose_keeps_earlier_addresses(bridge: Bridge, api: FakeRouterApi) -> None:
    bridge.cidrs = [parse_cidr("10.32.0.1/12")]
    api.answers["PUT /ip/weave:expose/10.2.1.1/24"] = (400, "Unable to claim: taken\n")
    with pytest.raises(RouterError, match="taken"):
        expose(api.address, "net:default 10.2.1.1/24")
    assert not any("10.32.0.1" in request for request in asked(api) if request.startswith("DELETE"))


def test_subnet_needs_address_allocation(bridge: Bridge, api: FakeRouterApi) -> None:
    api.answers.clear()
    with pytest.raises(UsageError, match="IP address allocation must be enabled"):
        expose(api.address)


def test_no_router_runs_without_docker(tmp_path: Path) -> None:
    """Scripts expose the host before they start Docker on the bridge."""
    assert is_router_down(read_settings({"DOCKER_HOST": f"unix://{tmp_path}/docker.sock"}))
