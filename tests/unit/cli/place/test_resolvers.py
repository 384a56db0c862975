"""The name servers, search domains and options that a service gets."""

import pytest

from tests.unit.cli.place.helpers import HOST, cases
from weave_cli.cli.place.compose import ProjectError
from weave_cli.cli.place.resolvers import Zone, plan_names

_ZONES = {
    "default": Zone("shop", is_own=True, server="10.48.0.0"),
    "edge": Zone("edge", is_own=False),
    "a": Zone("shop-a", is_own=True, server="10.48.1.0", is_internal=True),
    "b": Zone("shop-b", is_own=True, server="10.48.2.0", is_internal=True),
}
_NEAREST = "shop._nearest.weave.local"
_LIMITED = HOST._replace(is_limited=True)
_BRIDGED = {"networks": ["default", "bridge"], "away": ["api"]}
_PINNED = ["web._placed.shop:web", "api._placed.shop:api", "v1._placed.shop:v1"]


def plan(host=HOST, away=("db",), networks=("default", "edge"), **web):
    services = {
        "web": {"networks": dict.fromkeys(networks), **web},
        "db": {"networks": {"b": None}},
        "mq": {"networks": {"a": None}},
        "api": {"networks": {"default": {"aliases": ["v1"]}}},
    }
    return plan_names("web", services, away, _ZONES, host, project="shop")


def test_a_service_gets_weave_dns_with_a_fallback_and_searches_only_its_own_networks():
    lists = plan()
    assert (lists["dns"], lists["dns_search"]) == (["172.17.0.1", "192.0.2.53"], ["shop.weave.local", "lan"])
    assert lists | plan(**lists) == lists
    assert plan(networks=["bridge"]) == {}


@cases(
    ("case", "options"),
    {
        "no options": ({}, ["ndots:1"]),
        "its own options": ({"dns_opt": ["rotate"]}, ["rotate", "ndots:1"]),
        "its own ndots": ({"dns_opt": ["ndots:2"]}, None),
        "the host's options": ({"host": _LIMITED._replace(options=["edns0"])}, ["edns0", "ndots:1"]),
    },
)
def test_a_limited_host_searches_first(case, options):
    lists = plan(**{"host": _LIMITED, **_BRIDGED, **case})
    assert (lists["dns_search"], lists.get("dns_opt")) == ([_NEAREST, "lan"], options)
    assert lists["external_links"] == _PINNED, "while api is stopped, the search ends with the short name"


@cases(
    ("case", "links"),
    {
        "only its own network": ({"networks": ["default"], "away": ["api"]}, []),
        "a bridge, and nothing remote": ({**_BRIDGED, "away": []}, _PINNED),
        "a bridge": (_BRIDGED, _PINNED),
        "an external network": ({"away": ["api"]}, _PINNED),
        "a link to another host": ({**_BRIDGED, "links": ["api:app"]}, [*_PINNED, "api._placed.shop:app"]),
        "a link that has a service's name": ({**_BRIDGED, "links": ["mq:v1"]}, _PINNED[:2]),
        "an external link that has one": ({**_BRIDGED, "external_links": ["x:v1"]}, ["x:v1", *_PINNED[:2]]),
    },
)
def test_names_are_pinned_where_another_projects_container_could_answer_first(case, links):
    """With `ndots`, Docker would not forward the short names that nginx asks for."""
    lists = plan(**case)
    assert lists.get("external_links", []) == links
    assert (lists["dns_search"], lists.get("dns_opt")) == (["shop.weave.local", "lan"], None)


@cases(
    ("other", "links"),
    {
        "a container's name": ({"container_name": "pg"}, ["db._placed.shop:db", "pg._placed.shop:pg"]),
        "a hostname in upper case": (
            {"hostname": "PG"},
            ["db._placed.shop:db", "PG._placed.shop:PG", "PG._placed.shop:pg"],
        ),
        "an alias that Docker rejects in a link": (
            {"networks": {"default": {"aliases": ["db:5432"]}}},
            ["db._placed.shop:db"],
        ),
        "a service that gives up its name": (
            {"networks": {"default": {"use_service_name_alias": False}}},
            [],
        ),
    },
)
def test_the_pinned_names_are_those_that_docker_gives_a_service(other, links):
    services = {
        "web": {"networks": {"default": None, "bridge": None}},
        "db": {"networks": {"default": None}, **other},
    }
    assert plan_names("web", services, ["db"], _ZONES, HOST, project="shop")["external_links"][1:] == links


@pytest.mark.parametrize("host", [HOST, _LIMITED])
@cases(
    ("case", "client"),
    {
        "a hook": ({"pre_start": [{}]}, "a pre_start hook of service web"),
        "a job": ({"triggers": {"manual": True}}, "job web"),
    },
)
def test_what_needs_links_but_gets_none_is_refused(host, case, client):
    for network in ("edge", "bridge"):
        with pytest.raises(ProjectError, match=f"{client} could reach .* api on network {network}"):
            plan(host, networks=["default", network], **case)
    assert plan(host, networks=["default"], **case) == plan(host, networks=["default"])
    assert plan(host, away=["web"], **case), "it runs on another host"
    alone = plan(host, networks=["edge"], **case)
    assert ("external_links" in alone) == ("pre_start" in case), "Compose rejects a job with that key"


def test_a_services_own_name_server_is_bypassed_only_on_request():
    assert "dns" not in plan(dns=["192.0.2.9"])
    assert "dns" not in plan(dns=["10.48.0.0"], depends_on={"db": {}})
    with pytest.raises(ProjectError, match="its own dns"):
        plan(dns=["192.0.2.9"], depends_on={"db": {}})
    assert plan(dns=["192.0.2.9", "172.17.0.1"], depends_on={"db": {}})["dns"] == ["172.17.0.1", "192.0.2.9"]


def test_dockers_own_name_server_is_not_bypassed():
    with pytest.raises(ProjectError, match="would bypass"):
        plan(HOST._replace(bypassed="192.0.2.9"))


def test_of_two_internal_networks_the_one_with_the_remote_services_answers():
    assert plan(networks=["a", "b"])["dns"] == ["10.48.2.0"]
    with pytest.raises(ProjectError, match="internal networks"):
        plan(networks=["a", "b"], away=("db", "mq"))


def test_the_alias_of_a_link_to_another_host_is_kept():
    lists = plan(networks=["default"], links=["db:sql", "db", "api:app"], external_links=["x"])
    assert lists["external_links"] == ["x", "db:sql"]
