"""Names that Docker resolves to an address which the client cannot reach."""

from __future__ import annotations

from tests.fakes.records import add_to_edge, make_record
from weave_cli.cli.doctor.checks.blocked_names import find_blocked_names
from weave_cli.router_api.container_records import ContainerRecord

WEB = add_to_edge(make_record("web", "10.32.0.2"), "10.49.0.2")
SHOP_API = add_to_edge(make_record("shop-api", "10.32.0.3", "api"), "10.49.0.3")
BLOG_API = add_to_edge(make_record("blog-api", "10.33.0.4", "api", network="blog"), "10.49.0.4")


def list_fixes(neighbour: ContainerRecord, answer: str, *remote: ContainerRecord) -> list[str]:
    local = [WEB, neighbour]
    return [
        str(finding.fix) for finding in find_blocked_names(WEB, local, [*local, *remote], lambda _: [answer])
    ]


def test_a_service_of_the_same_project_must_resolve_to_its_network() -> None:
    assert list_fixes(SHOP_API, "10.32.0.3") == []
    (fix,) = list_fixes(SHOP_API, "10.49.0.3")
    assert "gw_priority" in fix


def test_a_service_of_another_project_matters_only_if_it_hides_one() -> None:
    assert list_fixes(BLOG_API, "10.49.0.4") == []
    (fix,) = list_fixes(BLOG_API, "10.49.0.4", SHOP_API)
    assert "rename" in fix
