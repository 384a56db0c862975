from __future__ import annotations

import pytest

from tests.fakes.reporter import FakeReporter
from tests.fakes.router_http import serving
from weave_cli.attach.dns import make_dns_arguments
from weave_cli.base.errors import HostError
from weave_cli.base.settings import Settings, read_settings
from weave_cli.host.netlink.interfaces import find_interface_address


def test_interface_address_is_found() -> None:
    assert find_interface_address("lo") == "127.0.0.1"
    assert find_interface_address("no-such-device") is None


def _settings(address: str) -> Settings:
    return read_settings({"WEAVE_HTTP_ADDR": address, "DOCKER_BRIDGE": "lo"})


@pytest.mark.parametrize(
    ("arguments", "expected"),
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
def test_dns_arguments_depend_on_docker_run_arguments(arguments: str, expected: str) -> None:
    with serving({"GET /domain": (200, "weave.local.")}) as api:
        assert make_dns_arguments(arguments.split(), _settings(api.address), FakeReporter()) == expected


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
