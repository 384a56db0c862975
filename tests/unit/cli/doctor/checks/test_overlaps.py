from __future__ import annotations

from weave_cli.cli.doctor.checks.containers import check_overlaps
from weave_cli.net.addresses import parse_cidr

WEAVE, SHOP, RED = (
    ("weave", parse_cidr("10.32.0.0/12")),
    ("shop", parse_cidr("10.33.1.0/24")),
    ("red", parse_cidr("10.49.1.0/24")),
)


def _mended(*, connected: frozenset[str], is_running: bool) -> list[str]:
    found = check_overlaps("web", dict((SHOP, WEAVE, RED)), connected, is_running=is_running)
    return [one.mend for one in found]


def test_a_network_that_failed_to_connect_is_to_be_disconnected() -> None:
    start = "docker start web"
    assert _mended(connected=frozenset({"weave", "red"}), is_running=True) == [
        f"docker stop web; docker network disconnect shop web; {start}"
    ]
    assert _mended(connected=frozenset({"shop"}), is_running=True) == [
        f"docker stop web; docker network disconnect weave web; {start}"
    ]
    assert _mended(connected=frozenset(), is_running=False) == [
        f"docker network disconnect shop web; {start}"
    ]


def test_subnets_that_do_not_overlap_are_fine() -> None:
    found = check_overlaps("web", dict((WEAVE, RED)), {"weave", "red"}, is_running=True)
    assert list(found) == []
