"""The settings that a placement gives to Compose."""

import pytest

from tests.unit.cli.place.helpers import DB, NEAR, make_config, make_override, placed
from weave_cli.base.constants import PLACEMENT_LABEL
from weave_cli.cli.place.compose import ProjectError
from weave_cli.cli.place.yaml_edits import Document

_MARKER = "${COMPOSE_PROJECT_NAME}-placed-on-near"
_SERVICE = {"image": "busybox", "networks": {"default": None}}


def make(here=("web",), web=None, db=None, networks=None, **fields):
    volumes = [{"type": "volume", "source": "rows", "target": "/rows"}]
    services = {"web": {**_SERVICE, **(web or {})}, "db": {**_SERVICE, "volumes": volumes, **(db or {})}}
    config = make_config(services, networks={"default": {"name": "shop_default"}, **(networks or {})})
    return make_override(config, set(here), **fields)


def render(*arguments, **options):
    """All scalars are text."""
    return Document(make(*arguments, **options).render()).read()


def list_networks(text, service):
    return [text["networks"][key]["name"] for key in text["services"][service]["networks"]]


@pytest.mark.parametrize("settings", [{"external": True}, {"driver": "rclone"}])
def test_another_hosts_special_volume_need_not_exist_here(settings):
    override = make()
    override.config["volumes"]["rows"] = {"name": "rows", **settings}
    assert Document(override.render()).read("services", "db", "volumes") == "null"


def test_a_service_with_data_on_another_host_cannot_start_here():
    text = render()
    assert list_networks(text, "db") == [_MARKER]
    assert text["services"]["db"]["deploy"] == {"replicas": "0"}
    assert "volumes" not in text["services"]["db"]
    assert list_networks(text, "web") == ["${COMPOSE_PROJECT_NAME}"]
    assert text["services"]["web"]["labels"] == {PLACEMENT_LABEL: f"shop@{NEAR}"}


def test_a_service_that_an_update_adds_finds_no_network():
    assert render()["networks"]["default"] == {"external": "true", "name": "run-weave-place-again"}


@pytest.mark.parametrize(
    ("case", "user"),
    [({}, "db"), ({"here": ["web", "db"]}, "weave-place"), ({"db": {"profiles": ["extra"]}}, "weave-place")],
)
def test_some_service_always_needs_this_hosts_marker(case, user):
    text = render(**case)
    assert list_networks(text, user) == [_MARKER]
    assert ("weave-place" in text["services"]) == (user != "db")


def test_in_a_swarm_the_marker_is_also_a_volume():
    text = render(is_in_swarm=True)
    (mount,) = text["services"]["db"]["volumes"]
    assert text["volumes"][mount["source"]]["name"] == _MARKER


def test_aliases_addresses_and_local_and_external_networks_stay():
    values = {"aliases": ["www"], "ipv4_address": "172.20.0.5"}
    networks = {"lan": {"name": "shop_lan"}, "proxy": {"name": "traefik", "external": True}}
    web = {"networks": {"default": values, "lan": None, "proxy": None}}
    text = render(["web", "db"], web, networks=networks, local={"lan"})
    assert text["services"]["web"]["networks"] == {
        "placed-default": {**values, "aliases": ["www", "web._placed.shop", "www._placed.shop"]},
        "lan": {"aliases": ["web._placed.shop"]},
        "placed-proxy": {"aliases": ["web._placed.shop"]},
    }
    assert text["networks"]["placed-proxy"]["name"] == "traefik"
    assert "lan" not in text["networks"]


def test_the_services_of_this_host_have_the_targets_of_pinned_names_as_aliases():
    web = {"networks": {"default": {"aliases": ["www"]}, "lan": None}}
    text = render(web=web, db={"volumes": []}, networks={"lan": {"name": "shop_lan"}}, local={"lan"})
    web, db = (text["services"][name] for name in ("web", "db"))
    assert web["external_links"] == [f"{name}._placed.shop:{name}" for name in ("web", "www", "db")]
    assert web["networks"] == {
        "placed-default": {"aliases": ["www", "web._placed.shop", "www._placed.shop"]},
        "lan": {"aliases": ["web._placed.shop"]},
    }
    assert db["networks"] == {"placed-default": "null"}


def test_a_network_may_have_the_key_elsewhere():
    text = render(web={"networks": {"elsewhere": None}}, networks={"elsewhere": {"name": "shop_elsewhere"}})
    assert list_networks(text, "web") == ["${COMPOSE_PROJECT_NAME}-elsewhere"]


def test_dependencies_on_other_hosts_are_removed():
    web = {"depends_on": {"db": {}}, "links": ["db:sql"]}
    entry = render(web=web)["services"]["web"]
    assert (entry["depends_on"], entry["links"], entry["external_links"]) == ("null", "null", ["db:sql"])
    assert render(["web", "db"], web)["services"]["web"].keys().isdisjoint(web)


def test_replicas():
    assert render(db={"scale": 2})["services"]["db"]["scale"] == "0"
    assert "deploy" not in render(web={"deploy": {"replicas": 3}})["services"]["web"]
    by_hand = render(web={"deploy": {"replicas": 0}}, base=make_config({"web": {"deploy": {"replicas": 3}}}))
    assert by_hand["services"]["web"]["deploy"] == {"replicas": "3"}


def test_a_restored_service_gets_a_new_container():
    labels = render(["db"], placement=placed(DB._replace(restored="t0")))["services"]["db"]["labels"]
    assert labels[f"{PLACEMENT_LABEL}.restored"] == "t0"


def test_the_fallbacks_leave_only_an_image_for_each_service():
    before, after = (Document(text).read("services") for text in make().render_fallbacks())
    assert before == {name: {"image": "run-weave-place-again.invalid/dropped"} for name in ("web", "db")}
    assert after["db"] == dict.fromkeys(("env_file", "label_file", "networks", "volumes"), "null")


def test_an_override_that_compose_has_ignored_is_refused():
    override = make()
    with pytest.raises(ProjectError, match="wrong settings for"):
        override.verify(override.config)
