from __future__ import annotations

import pytest

from tests.fakes.router_http import serving
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.commands import dns_actions
from weave_cli.cli.commands.dns_actions import look_up_name


def _settings(address: str) -> Settings:
    return read_settings({"WEAVE_HTTP_ADDR": address, "DOCKER_BRIDGE": "lo"})


def test_lookup_asks_weavedns_at_dockers_bridge(monkeypatch: pytest.MonkeyPatch) -> None:
    queries: list[tuple[str, str]] = []

    def resolve(name: str, server: str, ipv6: bool = False, **_: object) -> list[str]:
        queries.append((name, server))
        return ["fd00::1"] if ipv6 else ["10.32.0.1", "10.32.0.2"]

    monkeypatch.setattr(dns_actions, "resolve_addresses", resolve)
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        assert look_up_name("web", _settings(api.address)) == ["10.32.0.1", "10.32.0.2", "fd00::1"]
    assert queries == [("web", "127.0.0.1")] * 2


def test_lookup_adds_the_domain_to_names_with_dots(monkeypatch: pytest.MonkeyPatch) -> None:
    """As 'weave status dns' prints them."""
    known = {"printer.2.weave.local.": ["192.0.2.7"], "example.com": ["192.0.2.8"]}
    monkeypatch.setattr(
        dns_actions,
        "resolve_addresses",
        lambda name, *_, ipv6=False, **__: [] if ipv6 else known.get(name, []),
    )
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        for name, expected in (("printer.2", ["192.0.2.7"]), ("example.com", ["192.0.2.8"]), ("no.such", [])):
            assert look_up_name(name, _settings(api.address)) == expected


def test_lookup_fails_if_weavedns_is_disabled() -> None:
    with serving({}) as api, pytest.raises(RouterError, match="disabled"):
        look_up_name("web", _settings(api.address))


@pytest.mark.parametrize("failure", [TimeoutError, ConnectionRefusedError, dns_actions.InvalidResponseError])
def test_lookup_names_the_unresponsive_server(
    monkeypatch: pytest.MonkeyPatch, failure: type[Exception]
) -> None:
    def fail(*_: object, **__: object) -> None:
        raise failure()

    monkeypatch.setattr(dns_actions, "resolve_addresses", fail)
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        with pytest.raises(RouterError, match=r"does not respond at 127\.0\.0\.1"):
            look_up_name("web", _settings(api.address))


def test_lookup_refuses_invalid_names() -> None:
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        with pytest.raises(UsageError, match="a\\.\\.b"):
            look_up_name("a..b", _settings(api.address))
