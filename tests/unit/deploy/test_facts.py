from __future__ import annotations

from pathlib import Path

import pytest

from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import serving
from weave_cli.attach.dns import make_dns_arguments
from weave_cli.base.errors import HostError, RouterError, UsageError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.cli.commands.dns import look_up_name
from weave_cli.deploy import preflight
from weave_cli.host.netlink import routes
from weave_cli.host.netlink.interfaces import find_interface_address
from weave_cli.net.addresses import parse_cidr
from weave_cli.router_api import dns_question

# As /proc/net/route has them: numbers in the byte order of the machine, here little-endian.
_ROUTES = """\
Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\tFE00D00A\t0003\t0\t0\t0\t00000000\t0\t0\t0
eth0\t0000D00A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
weave\t0000200A\t00000000\t0001\t0\t0\t0\t0000F0FF\t0\t0\t0
docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0
"""


def _have_routes(table: str, monkeypatch: pytest.MonkeyPatch, directory: Path) -> None:
    path = directory / "route"
    path.write_text(table)
    monkeypatch.setattr(routes, "_ROUTES", path)


@pytest.mark.parametrize(
    ("wanted", "clash"),
    [
        ("10.208.0.0/16", "10.208.0.0/24"),
        ("10.208.0.128/25", "10.208.0.0/24"),
        ("10.32.0.0/12", None),  # on our own bridge
        ("192.168.0.0/16", None),  # only the default route covers it
    ],
)
def test_range_overlap_ignores_default_and_weave_routes(
    wanted: str, clash: str | None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    _have_routes(_ROUTES, monkeypatch, tmp_path)
    found = preflight.find_overlap(parse_cidr(wanted))
    assert (str(found[0]) if found else None) == clash


def test_range_overlap_is_an_error_only_for_the_default_range(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    _have_routes(_ROUTES.replace("0000D00A", "0000250A"), monkeypatch, tmp_path)  # 10.37.0.0/24
    reporter = FakeReporter()
    with pytest.raises(HostError) as caught:
        preflight.check_range(None, reporter)
    assert "10.37.0.0/24" in caught.value.message
    assert "--ipalloc-range" in (caught.value.hint or "")
    assert "docker network" not in (caught.value.hint or "")
    table = _ROUTES.replace("0000D00A", "0000250A").replace("eth0", "br-0123456789ab")
    _have_routes(table, monkeypatch, tmp_path)
    with pytest.raises(HostError) as caught:
        preflight.check_range(None, reporter)
    assert (caught.value.hint or "").endswith("docker network rm 0123456789ab")
    preflight.check_range("10.37.0.0/16", reporter)
    assert len(reporter.notices) == 1
    preflight.check_range("", reporter)
    assert len(reporter.notices) == 1


@pytest.mark.parametrize(
    ("given", "subnet"), [("10.2.0.0/16", "10.3.0.0/24"), (None, "10.48.0.0/24"), ("", "10.32.0.0/24")]
)
def test_default_subnet_outside_the_range_is_refused(given: str | None, subnet: str) -> None:
    with pytest.raises(UsageError, match=subnet):
        preflight.check_subnet(given, subnet)


def test_default_subnet_inside_the_range_is_accepted() -> None:
    preflight.check_subnet("10.2.0.0/16", "10.2.3.0/24")
    preflight.check_subnet(None, "10.32.3.0/24")
    preflight.check_subnet("", None)


def test_ipalloc_init_needs_a_range() -> None:
    with pytest.raises(UsageError, match="--ipalloc-init observer needs an allocation range"):
        preflight.check_first_ring("", "observer")
    preflight.check_first_ring("", None)
    preflight.check_first_ring(None, "observer")


def test_interface_address_is_found() -> None:
    assert find_interface_address("lo") == "127.0.0.1"
    assert find_interface_address("no-such-device") is None


def _settings(address: str) -> Settings:
    return read_settings({"WEAVE_HTTP_ADDR": address, "DOCKER_BRIDGE": "lo"})


@pytest.mark.parametrize(
    ("words", "expected"),
    [
        ("", "--dns=127.0.0.1 --dns-search=weave.local."),
        ("--name web", "--dns=127.0.0.1 --hostname=web.weave.local --dns-search=."),
        ("--name=web -h other.weave.local", "--dns=127.0.0.1 --dns-search=."),
        ("--hostname=other.weave.local", "--dns=127.0.0.1 --dns-search=."),
        ("--name=web --dns-search=example.com", "--dns=127.0.0.1 --hostname=web.weave.local"),
        ("--dns-search example.com", "--dns=127.0.0.1"),
        ("--without-dns --name=web", ""),
        ("-d --rm image", "--dns=127.0.0.1 --dns-search=weave.local."),
    ],
)
def test_dns_arguments_depend_on_docker_run_arguments(words: str, expected: str) -> None:
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        assert make_dns_arguments(words.split(), _settings(api.address), FakeReporter()) == expected


def test_too_long_hostname_is_left_out_with_a_notice() -> None:
    reporter = FakeReporter()
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        settings = _settings(api.address)
        fits, too_long = "x" * 52, "x" * 53
        assert f"--hostname={fits}.weave.local" in make_dns_arguments(["--name", fits], settings, reporter)
        assert reporter.notices == []
        assert make_dns_arguments(["--name", too_long], settings, reporter) == (
            "--dns=127.0.0.1 --dns-search=weave.local."
        )
    assert too_long in reporter.notices[0]


def test_dns_arguments_are_empty_if_weavedns_is_disabled() -> None:
    with serving({}) as api:
        assert make_dns_arguments([], _settings(api.address), FakeReporter()) == ""


def test_dns_arguments_have_the_default_domain_without_router() -> None:
    assert make_dns_arguments([], _settings("127.0.0.1:9"), FakeReporter()).endswith(
        " --dns-search=weave.local."
    )


def test_dns_arguments_need_dockers_bridge() -> None:
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        settings = read_settings({"WEAVE_HTTP_ADDR": api.address, "DOCKER_BRIDGE": "no-such-device"})
        with pytest.raises(HostError, match="no-such-device"):
            make_dns_arguments([], settings, FakeReporter())


def test_lookup_asks_weavedns_at_dockers_bridge(monkeypatch: pytest.MonkeyPatch) -> None:
    asked: list[tuple[str, str]] = []

    def answer(name: str, server: str, ipv6: bool = False, **_: object) -> list[str]:
        asked.append((name, server))
        return ["fd00::1"] if ipv6 else ["10.32.0.1", "10.32.0.2"]

    monkeypatch.setattr(dns_question, "ask_addresses", answer)
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        assert look_up_name("web", _settings(api.address)) == ["10.32.0.1", "10.32.0.2", "fd00::1"]
    assert asked == [("web", "127.0.0.1")] * 2


def test_lookup_adds_the_domain_to_names_with_dots_too(monkeypatch: pytest.MonkeyPatch) -> None:
    """As 'weave status dns' prints them."""
    known = {"printer.2.weave.local.": ["192.0.2.7"], "example.com": ["192.0.2.8"]}
    monkeypatch.setattr(
        dns_question, "ask_addresses", lambda name, *_, ipv6=False, **__: [] if ipv6 else known.get(name, [])
    )
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        for name, found in (("printer.2", ["192.0.2.7"]), ("example.com", ["192.0.2.8"]), ("no.such", [])):
            assert look_up_name(name, _settings(api.address)) == found


def test_lookup_fails_if_weavedns_is_disabled() -> None:
    with serving({}) as api, pytest.raises(RouterError, match="disabled"):
        look_up_name("web", _settings(api.address))


@pytest.mark.parametrize("failure", [TimeoutError, ConnectionRefusedError, dns_question.BadAnswer])
def test_lookup_names_the_silent_server(monkeypatch: pytest.MonkeyPatch, failure: type[Exception]) -> None:
    def fail(*_: object, **__: object) -> None:
        raise failure()

    monkeypatch.setattr(dns_question, "ask_addresses", fail)
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        with pytest.raises(RouterError, match=r"does not answer at 127\.0\.0\.1"):
            look_up_name("web", _settings(api.address))


def test_lookup_refuses_invalid_names() -> None:
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        with pytest.raises(UsageError, match="a\\.\\.b"):
            look_up_name("a..b", _settings(api.address))
