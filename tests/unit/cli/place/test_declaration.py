"""`x-weave-hosts`, and the lists of services that a host may run."""

import pytest

from tests.unit.cli.place.helpers import FAR, NEAR, NICKNAMES, THIRD, make_config
from weave_cli.cli.place.compose import HOSTS_KEY, ProjectError
from weave_cli.cli.place.declaration import check_selection, read_declaration


def test_a_project_need_not_declare_anything():
    assert read_declaration(make_config({"db": {}}), NICKNAMES) is None


def test_services_and_jobs_have_their_own_hosts_or_those_of_the_project():
    services = {"web": {}, "db": {HOSTS_KEY: "FAR"}, "api": {HOSTS_KEY: ["near", THIRD, "near"]}}
    config = make_config(services, jobs={"dump": {HOSTS_KEY: "far"}}, **{HOSTS_KEY: "near"})
    declaration = read_declaration(config, NICKNAMES)
    assert declaration.hosts == {"web": {NEAR}, "db": {FAR}, "api": {NEAR, THIRD}, "dump": {FAR}}
    assert declaration.explicit == {"db", "api", "dump"}
    assert declaration.list_services(NEAR) == {"web", "api"}


def test_a_nickname_may_be_a_number():
    assert read_declaration(make_config({"db": {}}, **{HOSTS_KEY: 7}), {FAR: "7"}).hosts == {"db": {FAR}}


@pytest.mark.parametrize(
    ("hosts", "reason"),
    [
        *((value, "db has no host") for value in (None, "", [], ["near", ""])),
        *((value, "neither a host's name") for value in ({"near": 1}, [["near"]])),
        ("nowhere", "no such host"),
        ("near, far", "no such host"),
        ("twin", "2 hosts have that name"),
    ],
)
def test_wrong_hosts_are_refused(hosts, reason):
    with pytest.raises(ProjectError, match=reason):
        read_declaration(make_config({"db": {HOSTS_KEY: hosts}}), {NEAR: "near", FAR: "twin", THIRD: "Twin"})


def test_one_declared_service_requires_hosts_for_all():
    with pytest.raises(ProjectError, match="web has no host"):
        read_declaration(make_config({"db": {HOSTS_KEY: "far"}, "web": {}}), NICKNAMES)


@pytest.mark.parametrize(
    ("here", "declared", "reason"),
    [
        ({"wbe"}, None, "no service wbe"),
        ({"web"}, {"db"}, "other services for this host: db"),
        ({"web"}, set(), "other services for this host: none"),
    ],
)
def test_a_wrong_list_is_refused(here, declared, reason):
    with pytest.raises(ProjectError, match=reason):
        check_selection(make_config({"web": {}, "db": {}}), here, declared)


@pytest.mark.parametrize(
    "web", [*({key: "service:vpn"} for key in ("network_mode", "ipc", "pid")), {"volumes_from": ["vpn:ro"]}]
)
def test_a_service_stays_with_the_one_whose_namespace_or_volumes_it_uses(web):
    config = make_config({"web": web, "vpn": {}})
    for here in ({"web", "vpn"}, {"vpn"}, set()):
        check_selection(config, here, here)
    with pytest.raises(ProjectError, match="volumes of vpn"):
        check_selection(config, {"web"}, None)
