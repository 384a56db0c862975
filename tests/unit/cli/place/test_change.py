"""When `--force` is a takeover, and what a placement keeps of the last one."""

import pytest

from tests.unit.cli.place.helpers import (
    DB,
    DB_OFF,
    FAR,
    NEAR,
    SHOP,
    THIRD,
    WEB,
    cases,
    make_change,
    make_record,
    placed,
)
from weave_cli.cli.place.compose import ProjectError
from weave_cli.router_api.placements import CutOff, PlacedService, Takeover

_ON_FAR = {"hosts": {FAR: placed(DB)}}
_FAR_IS_DOWN = {**_ON_FAR, "absent": [FAR]}
_ON_BOTH = {"hosts": {FAR: placed(DB), THIRD: placed(DB)}}
_TAKEOVER = Takeover("t1", FAR, "db", "db")
_TAKER = placed(DB, takeovers=(_TAKEOVER,))
_CUT_OFF = {
    "last": placed(DB),
    "cut_offs": [CutOff("t0", "shop", "db", FAR, ("shop",))],
    "hosts": {FAR: placed(DB, takeovers=(Takeover("t0", NEAR, "db", "db"),))},
}
_RENAMED = {"web": (), "sql": DB.data}


def build(change, here=("db",), *, force=True):
    return change.build(SHOP, set(here), set(here), force=force)


def list_replaced(placement):
    return [(takeover.host, takeover.service) for takeover in placement.takeovers]


@cases(
    ("case", "replaced"),
    {
        "only an absent host has it": (_FAR_IS_DOWN, [(FAR, "db")]),
        "it was turned off here": ({**_FAR_IS_DOWN, "last": placed(DB_OFF)}, [(FAR, "db")]),
        "the absent host has no placement": ({"records": [make_record()], "absent": [FAR]}, [(FAR, "db")]),
        "it has another name there": (
            {"hosts": {FAR: placed(DB._replace(name="sql"))}, "absent": [FAR]},
            [(FAR, "sql")],
        ),
        "declared only here": ({**_FAR_IS_DOWN, "declared": {}}, [(FAR, "db")]),
        "declared only here, and the old host is up": ({**_ON_FAR, "declared": {}}, [(FAR, "db")]),
        "declared only here, after two replicas": (
            {**_ON_BOTH, "declared": {}},
            [(FAR, "db"), (THIRD, "db")],
        ),
        "taken back from a host that is up": (_CUT_OFF, [(FAR, "db")]),
        "the host that took it over is down too": (
            {"hosts": {FAR: placed(DB), THIRD: _TAKER}, "absent": [FAR, THIRD]},
            [(FAR, "db"), (THIRD, "db")],
        ),
        "an update has replaced its network": (
            {"hosts": {FAR: placed(DB, networks=("shop-back",))}, "absent": [FAR]},
            [(FAR, "db")],
        ),
        # An image's volume is unknown before the pull, and a directory from Git is no data until it is used.
        "only the absent host knows that it has data": ({**_FAR_IS_DOWN, "keys": {"db": ()}}, [(FAR, "db")]),
    },
)
def test_force_is_a_takeover(case, replaced):
    placement = build(make_change(**case))
    assert list_replaced(placement) == replaced
    assert not placement.here["db"].is_replica
    assert build(make_change(**case), force=False).takeovers == ()


@cases(
    ("case", "is_replica"),
    {
        "no other host has it": ({"absent": [FAR]}, False),
        "its host is up": (_ON_FAR, True),
        "another host is absent": ({**_ON_FAR, "absent": [THIRD]}, True),
        "one of two holders is absent": ({**_ON_BOTH, "absent": [FAR]}, True),
        "both holders are absent": ({**_ON_BOTH, "absent": [FAR, THIRD]}, True),
        "declared on both": ({**_FAR_IS_DOWN, "declared": {"db": [NEAR, FAR]}}, True),
        "declared on one of two holders": ({**_ON_BOTH, "declared": {"db": [NEAR, THIRD]}}, True),
        "a replica already": ({**_FAR_IS_DOWN, "last": placed(DB._replace(is_replica=True))}, True),
        "placed twice": ({**_FAR_IS_DOWN, "last": placed(DB)}, True),
        "a replica from 0.11.0": ({**_FAR_IS_DOWN, "adopted": {"db": True}}, True),
        "no data": ({"keys": {"db": ()}, "hosts": {FAR: placed(PlacedService("db"))}, "absent": [FAR]}, True),
        "another service shares its volume": (
            {
                "keys": {"web": DB.data, "db": DB.data},
                "hosts": {FAR: placed(DB._replace(name="web"))},
                "absent": [FAR],
            },
            False,
        ),
        "a separate installation": ({"hosts": {FAR: placed(DB, networks=("own",))}, "absent": [FAR]}, False),
    },
)
def test_force_is_no_takeover(case, is_replica):
    placement = build(make_change(**case))
    assert (placement.takeovers, placement.here["db"].is_replica) == ((), is_replica)


def test_a_host_may_have_written_into_a_directory_from_git_since_its_placement():
    change = make_change(keys={"db": ()}, hosts={FAR: placed(PlacedService("db"))}, absent=[FAR])
    assert list_replaced(build(change._replace(mounting={"db"}))) == [(FAR, "db")]


def test_a_new_replica_repeats_the_takeover_of_the_host_that_may_give_the_service_up():
    placement = build(make_change(hosts={FAR: placed(DB), THIRD: _TAKER}, absent=[FAR]))
    assert (list_replaced(placement), placement.here["db"].is_replica) == ([(FAR, "db")], True)


def test_a_service_that_is_placed_twice_becomes_a_replica_only_by_force():
    assert not build(make_change(**_ON_FAR, last=placed(DB)), force=False).here["db"].is_replica


def test_a_takeover_includes_the_service_whose_network_the_old_copy_uses():
    change = make_change(**_FAR_IS_DOWN)._replace(services={"db": {"network_mode": "service:web"}, "web": {}})
    assert list_replaced(build(change, ["db", "web"])) == [(FAR, "db"), (FAR, "web")]


@cases(
    ("case", "is_kept"),
    {
        "the old host is absent": (_FAR_IS_DOWN, True),
        "the old host is back": (_ON_FAR, True),
        "the old host has no placement": ({}, True),
        "the old host has turned it off": ({"hosts": {FAR: placed(DB_OFF)}}, False),
        "the old host has placed again": ({"hosts": {FAR: placed(DB, settled=("t1",))}}, False),
        "both hosts are declared now": ({**_ON_FAR, "declared": {"db": [NEAR, FAR]}}, False),
        "this host is cut off itself": ({"cut_offs": _CUT_OFF["cut_offs"]}, False),
    },
)
def test_a_takeover_lasts_until_it_is_settled(case, is_kept):
    assert build(make_change(**case, last=_TAKER), force=False).takeovers == (_TAKEOVER,) * is_kept


def test_a_takeover_ends_with_the_new_copy_or_the_old_host():
    assert build(make_change(**_FAR_IS_DOWN, last=_TAKER), ["web"]).takeovers == ()
    removed = placed(DB, takeovers=(_TAKEOVER._replace(host="7a:42:00:00:00:09"),))
    assert build(make_change(last=removed)).takeovers == ()


@pytest.mark.parametrize("force", [False, True])
def test_placing_again_after_a_takeover_changes_nothing(force):
    first = build(make_change(**_FAR_IS_DOWN))
    again = make_change(hosts={FAR: placed(DB), NEAR: first}, absent=[FAR], last=first)
    assert build(again, force=force) == first


def test_a_placement_settles_a_cut_off_and_remembers_what_it_has_restored():
    assert build(make_change(**_CUT_OFF), ["web"]).settled == ("t0",)
    restored = build(make_change(**_CUT_OFF))
    assert (restored.settled, restored.here["db"].restored) == (("t0",), "t0")
    assert build(make_change(last=restored)).here["db"].restored == "t0"
    many = placed(DB, settled=tuple(map(str, range(64))))
    assert build(make_change(**{**_CUT_OFF, "last": many})).settled == (*many.settled[1:], "t0")


def test_a_renamed_service_keeps_its_host_its_takeover_and_its_cut_off():
    change = make_change(**_FAR_IS_DOWN, keys=_RENAMED, last=placed(WEB, DB, takeovers=(_TAKEOVER,)))
    assert change.repeat_last({}) == {"web", "sql"}
    assert build(change, ["sql"]).takeovers == (_TAKEOVER._replace(successor="sql"),)
    assert make_change(keys=_RENAMED, last=placed(WEB, DB_OFF)).repeat_last({}) == {"web"}
    assert make_change(**_CUT_OFF, keys=_RENAMED).is_arriving("sql")


def test_the_last_list_is_repeated_only_if_it_covers_every_service():
    assert make_change().repeat_last({"web": True, "db": False}) == {"web"}
    assert make_change(**_ON_FAR, last=placed(WEB)).repeat_last({}) == {"web"}
    with pytest.raises(ProjectError, match="has not been placed"):
        make_change().repeat_last({})
    with pytest.raises(ProjectError, match="db is new") as caught:
        make_change(last=placed(WEB)).repeat_last({})
    assert caught.value.hint.endswith("weave place web")
