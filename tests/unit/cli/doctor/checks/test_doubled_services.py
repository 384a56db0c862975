"""Doctor warns of a service with data in two projects only if a client can reach the wrong one."""

import pytest

from weave_cli.cli.doctor.checks.doubled_services import find_doubles
from weave_cli.router_api.container_records import ContainerRecord, EndpointRecord


def find(*, local=("new-db", "old-db", "old-app"), remote=(), networks=("shop",), is_writable=True):
    records = [
        ContainerRecord(
            name,
            name,
            name.split("-")[1],
            endpoints=(EndpointRecord("key:shop", "shop", (1,), ()),),
            project=name.split("-")[0],
        )
        for name in (*local, *remote)
    ]
    rows = [
        {
            "Id": name,
            "Mounts": [{"Type": "volume", "RW": is_writable and name.endswith("db")}],
            "NetworkSettings": {"Networks": {network: {} for network in networks}},
        }
        for name in local
    ]
    return [{record.name for record in pair} for pair in find_doubles(rows, records)]


@pytest.mark.parametrize(
    "case",
    [{}, {"remote": ["new-app"]}, {"local": ["new-db", "old-app"], "remote": ["old-db"]}],
    ids=str,
)
def test_a_pair_is_found_once(case):
    assert find(**case) == [{"new-db", "old-db"}]


@pytest.mark.parametrize(
    "case",
    [
        {"is_writable": False},
        {"networks": ["shop", "private"]},
        {"local": ["new-db", "old-db"]},
        {"local": ["blog-db", "blog-php", "wiki-db", "wiki-node"]},
        {"local": ["new-db", "new-app"], "remote": ["old-db", "old-app"]},
    ],
    ids=str,
)
def test_other_namesakes_are_not_reported(case):
    assert find(**case) == []
