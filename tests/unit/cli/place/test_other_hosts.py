"""Which hosts count as having a service."""

from tests.unit.cli.place.helpers import (
    DB,
    DB_OFF,
    FAR,
    NEAR,
    NICKNAMES,
    SHOP,
    THIRD,
    cases,
    make_record,
    make_report,
    placed,
)
from weave_cli.cli.place.other_hosts import OtherHosts

_APART = placed(DB, networks=("other",))


@cases(
    ("mesh", "holders"),
    {
        "placed without a container": ({"hosts": {FAR: placed(DB)}}, [(FAR, "db")]),
        "placed on an absent host": ({"hosts": {FAR: placed(DB)}, "absent": [FAR]}, [(FAR, "db")]),
        "a container without a placement": ({"records": [make_record()]}, [(FAR, "db")]),
        "both": ({"hosts": {FAR: placed(DB)}, "records": [make_record()]}, [(FAR, "db")]),
        "under another name": ({"hosts": {FAR: placed(DB._replace(name="sql"))}}, [(FAR, "sql")]),
        "turned off": ({"hosts": {FAR: placed(DB_OFF)}}, []),
        "this host": ({"hosts": {NEAR: placed(DB)}, "records": [make_record(NEAR)]}, []),
        "another project": (
            {"hosts": {FAR: placed(DB, project="blog")}, "records": [make_record(project="blog")]},
            [],
        ),
        "a separate installation": ({"hosts": {FAR: _APART}, "records": [make_record()]}, []),
    },
)
def test_holders(mesh, holders):
    others = OtherHosts(make_report(**mesh), SHOP)
    assert others.list_holders("db", DB.data) == holders
    assert others.list_users() == {peer for peer, _ in holders}


def test_an_absent_host_keeps_its_name():
    others = OtherHosts(make_report(absent=[THIRD]), SHOP)
    assert (others.absent, others.nicknames) == ({THIRD: "third"}, NICKNAMES)
    assert others.name([THIRD, FAR, "unknown"]) == ["far", "third", "unknown"]
