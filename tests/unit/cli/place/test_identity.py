"""Signs of a renamed or copied project, and of other projects on its networks."""

from pathlib import Path
from types import SimpleNamespace

from tests.unit.cli.place.helpers import FAR, NEAR, cases, make_record, make_report, placed
from weave_cli.cli.place.identity import check_identity, check_neighbours, check_network_names
from weave_cli.cli.place.networks import Network
from weave_cli.cli.place.sections import Sections
from weave_cli.router_api.placements import HostPlacements, LocalPlacements, Source

_ORIGINAL = Source(str(Path(__file__).parent), (__file__,))


def make_row(project, files="", network="other"):
    labels = {"project": project, "service": "web", "project.config_files": files}
    return {
        "Names": [f"/{project}-web-1"],
        "Labels": {f"com.docker.compose.{key}": value for key, value in labels.items()},
        "NetworkSettings": {"Networks": {network: {}}},
    }


def list_risks(rows=(), records=(), placements=(), written_for=()):
    project = SimpleNamespace(
        name="shop",
        directory="/shop",
        main=SimpleNamespace(path="/shop/compose.yaml"),
        files=["/shop/compose.yaml"],
        list_own_files=set,
        written_for=Sections("", *written_for),
        services={"db": {"networks": ["default"]}},
        config={"networks": {"proxy": {"name": "proxy"}}},
    )
    local = LocalPlacements(NEAR, HostPlacements(placements), (), True, "")
    networks, report = [Network("default", "shop", {"name": "shop_default"})], make_report(records=records)
    return [
        *check_identity(project, local, rows),
        *check_neighbours(project, networks, rows, report),
        *check_network_names(project, networks, networks, report),
    ]


@cases(
    ("case", "risk"),
    {
        "started under another name": ({"rows": [make_row("old", "/shop/compose.yaml")]}, "NAME=old"),
        "placed under another name": (
            {"placements": [placed(project="old", source=Source("/shop"))]},
            "NAME=old",
        ),
        "a renamed directory": ({"written_for": ("old", NEAR)}, "NAME=old"),
        "a further file": ({"rows": [make_row("shop", f"/shop/compose.yaml,{__file__}")]}, "in COMPOSE_FILE"),
        "a copy with the same name": ({"placements": [placed(source=_ORIGINAL)]}, "may be a copy"),
        "a neighbour": (
            {"rows": [make_row("proxy", network="shop_default")]},
            "proxy-web-1 would stay behind",
        ),
        "a network in use": ({"records": [make_record(project="blog")]}, "in use by project blog"),
        "another network there": (
            {"records": [make_record(networks=["backend"])]},
            "db is on network backend",
        ),
    },
)
def test_a_risk_is_named(case, risk):
    (message,) = list_risks(**case)
    assert risk in message


@cases(
    "case",
    {
        "two projects": {
            "rows": [make_row("blog", "/blog/compose.yaml"), make_row("shop", "/shop/compose.yaml")]
        },
        "a staging copy": {
            "written_for": ("old", NEAR),
            "placements": [placed(project="old", source=_ORIGINAL)],
        },
        "a staging copy from another host": {"written_for": ("old", FAR)},
        "a moved directory": {"placements": [placed(source=Source("/gone", ("/gone/compose.yaml",)))]},
        "a guest on its network": {"records": [make_record(), make_record(project="blog")]},
        "an external network": {"records": [make_record(networks=["proxy"])]},
        "a further network": {"records": [make_record(networks=["shop", "edge"])]},
    },
)
def test_what_is_no_risk(case):
    assert list_risks(**case) == []
