"""Doctor derives from the report which names resolve. What it claims must hold for the router's resolver."""

from itertools import product
from unittest.mock import Mock

from tests.fakes.mesh_reports import mesh_report
from tests.fakes.records import make_record
from tests.unit.router.dns.records.names import Names
from tests.unit.router.dns.registry_harness import OTHER, THIRD, US
from weave_cli.cli.doctor.checks.leftover_services import find_leftover_services
from weave_cli.cli.doctor.checks.short_names import list_remote_names
from weave_cli.net.addresses import parse_cidr
from weave_cli.net.roles import Role
from weave_cli.router.dns.registry.resolution import Client
from weave_cli.router.dns.reporting import report_names
from weave_cli.router_api.compose_services import ComposeService
from weave_cli.router_api.container_records import parse_record

_CLIENT = Client((parse_cidr("10.32.0.0/24"),), ("app-1",))
_DB = "10.32.0.1"
_NAMES = ("db", "db.shop", "db.blog", "db-1", "db-1.shop")
#: The client's project, that of a `db` on another host, the network of that `db`, and the roles of both.
_LAYOUTS = list(
    product(
        ("ours", ""),
        ("ours", "theirs", ""),
        ("shop", "blog"),
        ((Role.NONE, Role.NONE), *product((Role.HUB, Role.SPOKE), repeat=2)),
    )
)


def make_container(project, service, address, network, role):
    record = make_record(f"{service}-1", address, service, network=network)
    endpoints = (record.endpoints[0]._replace(role=role),)
    return record._replace(project=project, service=service if project else "", endpoints=endpoints)


def observe(layout, *, stopped_on=None):
    """Return the report, and the names that resolve. stopped_on: the network of a stopped `db` of "ours"."""
    project, db_project, network, (role, db_role) = layout
    names = Names()
    names.put(make_container(project, "app", "10.32.0.9", "shop", role), origin=US)
    names.put(make_container(db_project, "db", _DB, network, db_role), origin=OTHER)
    if stopped_on:
        names.table.put_services(THIRD, frozenset({ComposeService("ours", "db", (f"id-{stopped_on}",))}))
    dns = report_names(names.harness.registry, Mock(upstream_servers=list), names.table)
    return {**mesh_report(1), "DNS": dns}, {name for name in _NAMES if names.ask(_CLIENT, name) == _DB}


def test_names_for_which_doctor_advises_weavedns_resolve_there():
    for layout, stopped_on in product(_LAYOUTS, (None, "shop", "blog")):
        report, resolved = observe(layout, stopped_on=stopped_on)
        known = list(map(parse_record, report["DNS"]["Containers"]))
        advised = set(list_remote_names("app-1", known, {"app-1", "in-shop"}, report["DNS"]["Services"]))
        # The report does not say whether the stopped service shares a bridge with the client.
        uncertain = {"db"} if stopped_on == "blog" else set()
        assert resolved - uncertain <= advised <= resolved, (layout, stopped_on)


def test_doctor_blames_a_stopped_service_exactly_if_it_hides_the_name():
    outcomes = set()
    for layout, stopped_on in product(_LAYOUTS, ("shop", "blog")):
        _, before = observe(layout)
        report, after = observe(layout, stopped_on=stopped_on)
        is_blamed = any(find_leftover_services(report, lambda _: (), ()))
        assert is_blamed == ("db" in before - after), (layout, stopped_on)
        outcomes.add(is_blamed)
    assert outcomes == {False, True}
