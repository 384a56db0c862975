from __future__ import annotations

from pathlib import Path

import pytest

from tests.fakes.reporter import FakeReporter
from weave_cli.attach.route_overlap import find_overlap
from weave_cli.base.errors import HostError, UsageError
from weave_cli.host.netlink import routes
from weave_cli.lifecycle.checks.host import check_range
from weave_cli.lifecycle.checks.router import check_ipalloc_init, check_subnet
from weave_cli.net.addresses import parse_cidr

# The format of /proc/net/route: numbers in host byte order, here little-endian.
_ROUTES = """\
Iface\tDestination\tGateway \tFlags\tRefCnt\tUse\tMetric\tMask\t\tMTU\tWindow\tIRTT
eth0\t00000000\tFE00D00A\t0003\t0\t0\t0\t00000000\t0\t0\t0
eth0\t0000D00A\t00000000\t0001\t0\t0\t0\t00FFFFFF\t0\t0\t0
weave\t0000200A\t00000000\t0001\t0\t0\t0\t0000F0FF\t0\t0\t0
docker0\t000011AC\t00000000\t0001\t0\t0\t0\t0000FFFF\t0\t0\t0
"""


def _set_routes(table: str, monkeypatch: pytest.MonkeyPatch, directory: Path) -> None:
    path = directory / "route"
    path.write_text(table)
    monkeypatch.setattr(routes, "_ROUTES", path)


@pytest.mark.parametrize(
    ("cidr", "expected"),
    [
        ("10.208.0.0/16", "10.208.0.0/24"),
        ("10.208.0.128/25", "10.208.0.0/24"),
        ("10.32.0.0/12", None),  # on our own bridge
        ("192.168.0.0/16", None),  # only the default route covers it
    ],
)
def test_range_overlap_ignores_default_and_weave_routes(
    cidr: str, expected: str | None, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    _set_routes(_ROUTES, monkeypatch, tmp_path)
    overlap = find_overlap(parse_cidr(cidr))
    assert (str(overlap[0]) if overlap else None) == expected


def test_range_overlap_is_an_error_only_for_the_default_range(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    _set_routes(_ROUTES.replace("0000D00A", "0000250A"), monkeypatch, tmp_path)  # 10.37.0.0/24
    reporter = FakeReporter()
    with pytest.raises(HostError) as caught:
        check_range(None, reporter)
    assert "10.37.0.0/24" in caught.value.message
    assert "--ipalloc-range" in (caught.value.hint or "")
    assert "docker network" not in (caught.value.hint or "")
    table = _ROUTES.replace("0000D00A", "0000250A").replace("eth0", "br-0123456789ab")
    _set_routes(table, monkeypatch, tmp_path)
    with pytest.raises(HostError) as caught:
        check_range(None, reporter)
    assert (caught.value.hint or "").endswith("'docker network rm 0123456789ab'.")
    check_range("10.37.0.0/16", reporter)
    assert len(reporter.notices) == 1
    check_range("", reporter)
    assert len(reporter.notices) == 1


@pytest.mark.parametrize(
    ("address_range", "subnet"),
    [("10.2.0.0/16", "10.3.0.0/24"), (None, "10.48.0.0/24"), ("", "10.32.0.0/24")],
)
def test_default_subnet_outside_the_range_is_refused(address_range: str | None, subnet: str) -> None:
    with pytest.raises(UsageError, match=subnet):
        check_subnet(address_range, subnet)


def test_default_subnet_inside_the_range_is_accepted() -> None:
    check_subnet("10.2.0.0/16", "10.2.3.0/24")
    check_subnet(None, "10.32.3.0/24")
    check_subnet("", None)


def test_ipalloc_init_needs_a_range() -> None:
    with pytest.raises(UsageError, match="--ipalloc-init observer needs an address range"):
        check_ipalloc_init("", "observer")
    check_ipalloc_init("", None)
    check_ipalloc_init(None, "observer")
