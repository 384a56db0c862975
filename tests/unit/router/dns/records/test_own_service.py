"""A client gets the service of its own Compose project."""

import json
from types import SimpleNamespace

import pytest

from tests.fakes.records import make_record
from tests.unit.router.dns.records.names import Names
from tests.unit.router.dns.registry_harness import OTHER, THIRD, US
from weave_cli.attach.records import read_project
from weave_cli.base.constants import PROJECT_LABEL
from weave_cli.base.errors import UsageError
from weave_cli.base.peer_names import format_peer_name
from weave_cli.cli.doctor.checks.hidden_services import find_hidden_services
from weave_cli.net.addresses import parse_cidr
from weave_cli.plugin.compose_services import derive_services
from weave_cli.router.dns.records import stored_services
from weave_cli.router.dns.records.messages import shared_services
from weave_cli.router.dns.records.own_service import list_hidden_containers
from weave_cli.router.dns.records.stored_services import MAX_ABSENCE_S, StoredServices
from weave_cli.router.dns.records.table import RecordTable
from weave_cli.router.dns.registry.entries import NameEntry
from weave_cli.router.dns.registry.resolution import UNKNOWN_CLIENT, Client
from weave_cli.router_api.compose_services import ComposeService, parse_services
from weave_cli.router_api.discovery import ONEOFF_LABEL, SERVICE_LABEL

_OWN = "10.32.0.1"
_FOREIGN = "10.32.0.2"
_LISTED = frozenset({ComposeService("shop", "redis", ("id-shop",))})


def container(project, service, address, *networks, name=""):
    record = make_record(name or f"{project}-{service}-1")
    endpoints = (
        make_record(record.name, address, service, network=network).endpoints[0] for network in networks
    )
    return record._replace(project=project, service=service, endpoints=tuple(endpoints))


def start(names, record):
    names.put(record, origin=US)
    return Client((parse_cidr("10.32.0.0/24"),), (record.name,))


_APP = container("shop", "app", "10.32.0.9", "shop", "proxy")
_REDIS = container("shop", "redis", _OWN, "shop")


@pytest.fixture(params=[("blog", "blog-redis-1"), ("blog", "redis"), ("", "redis")])
def names(request):
    """A mesh with another redis on `proxy`. An earlier release does not say of which project."""
    project, name = request.param
    names = Names()
    names.put(container(project, "redis", _FOREIGN, "proxy", name=name), name, origin=THIRD)
    return names


@pytest.mark.parametrize("name", ["redis", "Redis.weave.local"])
def test_own_service_or_nothing(names, name):
    app = start(names, _APP)
    assert names.ask(app, name) == _FOREIGN
    names.put(_REDIS)
    assert names.ask(app, name) == _OWN
    names.table.put_services(OTHER, _LISTED)
    names.table.remove(OTHER, _REDIS.id)
    assert names.ask(app, name) == "NXDOMAIN"
    names.table.put_services(OTHER, frozenset())
    assert names.ask(app, name) == "NXDOMAIN"
    assert names.ask(start(names, container("shop", "later", "10.32.0.8", "shop", "proxy")), name) == _FOREIGN


@pytest.mark.parametrize("name", ["redis", "redis.weave.local"])
def test_removed_service_leaves_its_name_to_a_successor_on_its_networks(names, name):
    app = start(names, _APP)
    for origin in (OTHER, THIRD):
        names.table.put_services(origin, _LISTED)
    for origin in (OTHER, THIRD):
        assert names.ask(app, name) == "NXDOMAIN"
        names.table.put_services(origin, frozenset())
    names.put(container("store", "redis", "10.32.0.3", "shop"), "redis")
    names.table.put_services(OTHER, frozenset({ComposeService("store", "redis", ("id-shop",))}))
    assert names.ask(app, name) == "10.32.0.3"
    assert not list(list_hidden_containers(names.table, "weave.local."))
    names.put(_REDIS)
    assert names.ask(app, name) == _OWN


def restart(names, texts):
    store = SimpleNamespace(find_text=texts.get, save_text=texts.__setitem__)
    StoredServices(store, names.table, US.__eq__, lambda: 1)
    return start(names, _APP)


@pytest.mark.parametrize("name", ["redis", "redis.weave.local"])
@pytest.mark.parametrize("project", ["prod", ""])
@pytest.mark.parametrize(
    "steps",
    [
        "list rival remove",
        "rival list remove",
        "list rival remove drop rival",
        "list rival drop remove rival",
        "list rival drop restart remove rival",
        "list rival remove drop restart rival",
    ],
)
def test_a_project_that_had_the_name_beside_a_removed_service_stays_hidden(steps, project, name):
    names, texts = Names(), {}
    app = restart(names, texts)
    for number, step in enumerate(steps.split()):
        if step == "rival":
            rival = container(project, "cache", _FOREIGN, "shop", name=f"rival{number}")
            rival = rival._replace(endpoints=(rival.endpoints[0]._replace(names=("Redis",)),))
            names.put(rival, "redis", origin=THIRD)
        elif step == "drop":
            names.table.remove(THIRD, rival.id)
            names.harness.registry.peers_forgotten([THIRD], 0)
        elif step == "restart":
            app = restart(names := Names(), texts)
        else:
            names.table.put_services(OTHER, _LISTED if step == "list" else frozenset())
    assert names.ask(app, name) == "NXDOMAIN"
    (hidden,) = list_hidden_containers(names.table, "weave.local.")
    assert (hidden.client, hidden.name, hidden.container.id) == (_APP, "redis", rival.id)
    assert names.ask(start(names, container("shop", "later", "10.32.0.8", "shop")), name) == _FOREIGN


@pytest.mark.parametrize("name", ["redis", "redis.weave.local"])
@pytest.mark.parametrize(("network", "answer"), [("elsewhere", _FOREIGN), ("proxy", "NXDOMAIN")])
@pytest.mark.parametrize("steps", ["remove", "restart remove", "remove restart"])
def test_an_earlier_name_does_not_count_on_an_unrelated_network(steps, network, answer, name):
    names, texts = Names(), {}
    app = restart(names, texts)
    names.table.put_services(OTHER, _LISTED)
    earlier = container("infra", "redis", "10.33.0.2", network, name="earlier")
    names.put(earlier, origin=THIRD)
    names.table.put_services(THIRD, frozenset({ComposeService("infra", "redis", (f"id-{network}",))}))
    names.table.remove(THIRD, earlier.id)
    names.table.put_services(THIRD, frozenset())
    for step in steps.split():
        if step == "restart":
            app = restart(names := Names(), texts)
        else:
            names.table.put_services(OTHER, frozenset())
    names.put(container("infra", "redis", _FOREIGN, "shop"), "redis", origin=THIRD)
    assert names.ask(app, name) == answer


@pytest.mark.parametrize("name", ["redis", "redis.weave.local"])
def test_a_name_in_the_domain_on_another_network_of_the_removed_service_stays_hidden(name):
    names = Names()
    app = start(names, _APP)
    names.table.put_services(OTHER, frozenset({ComposeService("shop", "redis", ("id-shop", "id-weave"))}))
    names.put(container("prod", "redis", _FOREIGN, "weave"), "redis", origin=THIRD)
    names.table.put_services(OTHER, frozenset())
    assert names.ask(app, name) == "NXDOMAIN"


@pytest.mark.parametrize("is_removed", [False, True])
def test_a_project_that_release_0_10_0_has_stored_counts_on_all_networks(is_removed):
    services = [{"Project": "shop", "Service": "redis", "Networks": ["id-shop"], "Neighbours": []}]
    removal = {"services": services, "interfaces": [_APP.name], "earlier_projects": ["prod"]}
    stored = {"projects of compose service names": {"redis": ["shop", "prod"]}}
    if is_removed:
        stored["removed compose services"] = {"boot": stored_services.read_boot_id(), "removed": [removal]}
    else:
        stored["compose services"] = {format_peer_name(OTHER): {"services": services, "absent_since": 0}}
    texts = {key: json.dumps(value) for key, value in stored.items()}
    for names in (Names(), Names()):
        app = restart(names, texts)
        names.table.put_services(OTHER, frozenset())
        names.put(container("prod", "redis", _FOREIGN, "shop"), origin=THIRD)
        assert names.ask(app, "redis") == "NXDOMAIN"


def test_a_container_that_had_the_name_only_in_the_domain_stays_hidden():
    names = Names()
    app = start(names, _APP)
    names.table.put_services(OTHER, _LISTED)
    names.put(container("prod", "cache", _FOREIGN, "shop"), "redis", origin=THIRD)
    names.table.put_services(OTHER, frozenset())
    assert names.ask(app, "redis.weave.local") == "NXDOMAIN"


def test_a_name_without_a_record_is_neither_a_rival_nor_a_successor():
    names = Names()
    app = start(names, _APP)
    names.table.put_services(OTHER, _LISTED)
    names.put(_REDIS, "redis")
    names.table.remove(OTHER, _REDIS.id)
    names.table.put_services(OTHER, frozenset())
    assert names.ask(app, "redis.weave.local") == "NXDOMAIN"
    names.put(container("", "redis", _FOREIGN, "shop", name="redis"), origin=THIRD)
    assert names.ask(app, "redis") == _FOREIGN


def test_the_projects_that_had_a_name_are_forgotten_with_its_last_service():
    names, texts = Names(), {}
    restart(names, texts)
    names.table.put_services(OTHER, _LISTED | {ComposeService("prod", "redis", ("id-shop",))})
    assert "prod" in "".join(texts.values())
    names.table.remove(US, _APP.id)
    names.table.put_services(OTHER, frozenset())
    assert "prod" not in "".join(texts.values())


def test_a_removal_that_release_0_9_0_has_stored_keeps_its_answers(names):
    service = {"Project": "shop", "Service": "redis", "Networks": ["id-shop"], "Neighbours": []}
    removed = [{"services": [service], "interfaces": [_APP.name]}]
    text = json.dumps({"boot": stored_services.read_boot_id(), "removed": removed})
    app = restart(names, {"removed compose services": text})
    assert names.ask(app, "redis") == "NXDOMAIN"
    names.put(container("store", "redis", "10.32.0.3", "shop"))
    assert names.ask(app, "redis") == "10.32.0.3"


@pytest.mark.parametrize(("boot", "answer"), [("first", "NXDOMAIN"), ("second", _FOREIGN)])
def test_removed_service_is_remembered_until_a_reboot(names, monkeypatch, boot, answer):
    texts = {}
    store = SimpleNamespace(find_text=texts.get, save_text=texts.__setitem__)
    before = Names()
    monkeypatch.setattr(stored_services, "read_boot_id", lambda: "first")
    StoredServices(store, before.table, US.__eq__, lambda: 1)
    start(before, _APP)
    for services in (_LISTED, frozenset()):
        before.table.put_services(OTHER, services)
    monkeypatch.setattr(stored_services, "read_boot_id", lambda: boot)
    StoredServices(store, names.table, US.__eq__, lambda: 1)
    assert names.ask(start(names, _APP), "redis") == answer


def test_removed_service_does_not_free_its_name_on_a_network_that_it_had_left(names):
    app = start(names, _APP)
    for services in ({ComposeService("shop", "redis", ("id-proxy", "id-shop"))}, _LISTED, ()):
        names.table.put_services(OTHER, frozenset(services))
    assert names.ask(app, "redis") == "NXDOMAIN"


def test_service_that_has_returned_during_a_downgrade_is_no_longer_removed(names):
    texts = {}
    store = SimpleNamespace(find_text=texts.get, save_text=texts.__setitem__)
    before = Names()
    StoredServices(store, before.table, US.__eq__, lambda: 1)
    start(before, _APP)
    before.table.put_services(OTHER, _LISTED)
    listed = dict(texts)
    before.table.put_services(OTHER, frozenset())
    texts |= listed
    StoredServices(store, names.table, US.__eq__, lambda: 1)
    later = start(names, container("shop", "later", "10.32.0.8", "shop", "proxy"))
    assert names.ask(later, "redis") == "NXDOMAIN"


def test_a_name_that_the_operator_added_still_resolves(names):
    names.table.put_services(OTHER, _LISTED)
    address = parse_cidr("192.0.2.7/32").address
    names.harness.gossip(
        NameEntry(container_id="weave:extern", origin=OTHER, address=address, hostname="redis.weave.local.")
    )
    assert names.ask(start(names, _APP), "redis.weave.local") == "192.0.2.7"


def test_other_lookups_are_unchanged(names):
    names.table.put_services(OTHER, _LISTED | {ComposeService("shop", "nas", ("id-shop",))})
    assert names.ask(start(names, _APP), "redis.proxy") == _FOREIGN
    assert names.ask(UNKNOWN_CLIENT, "nas") == "ASK_UPSTREAM"
    for project, *networks in (("shop", "proxy"), ("wiki", "shop", "proxy"), ("", "shop", "proxy")):
        assert names.ask(start(names, container(project, "web", "10.32.0.8", *networks)), "redis") == _FOREIGN
    (other,) = names.table.records_of(THIRD)
    linked = tuple(endpoint._replace(links=(("redis", other),)) for endpoint in _APP.endpoints)
    assert names.ask(start(names, _APP._replace(endpoints=linked)), "redis") == _FOREIGN


@pytest.mark.parametrize("name", ["redis", "store"])
def test_a_placements_link_keeps_even_an_alias_within_the_project(names, name):
    links = ((name, "redis._placed.shop"),)
    app = start(names, _APP._replace(endpoints=tuple(each._replace(links=links) for each in _APP.endpoints)))
    assert names.ask(app, name) == "NXDOMAIN"
    names.put(_REDIS._replace(service="cache"))
    assert names.ask(app, name) == _OWN
    assert names.ask(app, "redis.proxy") == _FOREIGN


def test_answer_waits_for_the_record_of_the_client_and_is_not_shared(names):
    names.put(_REDIS)
    app = start(names, _APP)
    assert names.ask(Client(app.subnets, ("new",), is_new=True), "redis") == "WAIT"
    assert names.prepare(UNKNOWN_CLIENT, "redis").client is UNKNOWN_CLIENT


@pytest.mark.parametrize(("network", "answer"), [("default", "NXDOMAIN"), ("unshared", _FOREIGN)])
def test_stopped_service_on_a_bridge(names, network, answer):
    rows = [
        {
            "Labels": {PROJECT_LABEL: "shop", SERVICE_LABEL: service, ONEOFF_LABEL: "False"},
            "NetworkSettings": {"Networks": {name: {} for name in networks}},
        }
        for service, *networks in (("app", "default", "proxy"), ("redis", network))
    ]
    services = derive_services(rows, {"proxy": "id-proxy"})
    names.table.put_services(US, services)
    assert names.ask(start(names, _APP), "redis") == answer
    assert shared_services(services) == {ComposeService("shop", "app", ("id-proxy",))}


@pytest.mark.parametrize(("owners", "kept"), [([], {US, OTHER}), ([OTHER], {US, OTHER}), ([THIRD], {US})])
def test_services_of_a_removed_host_are_dropped(owners, kept):
    table = RecordTable()
    texts = {}
    store = SimpleNamespace(find_text=texts.get, save_text=texts.__setitem__)
    stored = StoredServices(store, table, US.__eq__, lambda: 1)
    for origin in (US, OTHER):
        table.put_services(origin, _LISTED)
    stored.drop_removed_hosts(lambda: owners)
    assert table.services.by_host.keys() == kept


def test_services_of_an_absent_host_expire_while_the_router_runs():
    table = RecordTable()
    host = SimpleNamespace(now=1, is_known=True)
    store = SimpleNamespace(find_text=lambda _: None, save_text=lambda *_: None)
    stored = StoredServices(store, table, lambda _: host.is_known, lambda: host.now)
    table.put_services(OTHER, _LISTED)
    for host.is_known in (False, True, False, False):
        assert table.services.by_host
        stored.drop_removed_hosts(lambda: [OTHER])
        host.now += MAX_ABSENCE_S
    assert not table.services.by_host


def test_labels_of_an_image_that_compose_built_make_no_project():
    labels = {PROJECT_LABEL: "shop", SERVICE_LABEL: "web"}
    row = {"Labels": labels, "NetworkSettings": {"Networks": {"proxy": {}}}}
    assert not derive_services([row], {"proxy": "id-proxy"})
    assert not read_project(labels)
    assert read_project({**labels, ONEOFF_LABEL: "True"}) == "shop"


def test_services_of_an_absent_host_survive_restarts_for_a_month():
    texts = {}

    def restart(now):
        table = RecordTable()
        store = SimpleNamespace(find_text=texts.get, save_text=texts.__setitem__)
        StoredServices(store, table, US.__eq__, lambda: now).save()
        return table

    for origin in (US, OTHER):
        restart(1).put_services(origin, _LISTED)
    assert restart(MAX_ABSENCE_S).services.by_host == {US: _LISTED, OTHER: _LISTED}
    assert restart(MAX_ABSENCE_S + 1).services.by_host == {US: _LISTED}
    texts.update(dict.fromkeys(texts, "[1"))
    assert not restart(1).services.by_host


@pytest.mark.parametrize(
    "data", [{}, [1], [{}], [{"Project": "a", "Service": "b", "Networks": ["n" * 300_000]}]]
)
def test_invalid_list_is_refused(data):
    with pytest.raises(UsageError, match="list of Compose services"):
        parse_services(data)


@pytest.mark.parametrize(
    ("network", "name", "advice"),
    [("shop", "", "name redis.shop."), ("proxy", "", "name shop-redis-1."), ("proxy", "redis", "an alias")],
)
def test_doctor_gives_an_unambiguous_name(network, name, advice):
    local = [_APP, container("blog", "redis", _FOREIGN, "proxy"), container("blog", "app", _FOREIGN, "proxy")]
    known = [*local, container("shop", "redis", _OWN, network, name=name)]
    (finding,) = find_hidden_services(_APP, local, known, lambda _: [_FOREIGN])
    assert advice in str(finding.fix)
    assert not list(find_hidden_services(_APP, local, known, lambda _: [_OWN]))
