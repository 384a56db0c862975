"""The router accepts the list of Compose services that the plugin sends."""

import json

import pytest

from weave_cli.router_api.compose_services import ComposeService, parse_services, put_compose_services


@pytest.mark.parametrize(("size", "is_complete"), [(120, True), (130, False)])
def test_large_project_does_not_keep_the_others_from_being_listed(size: int, is_complete: bool) -> None:
    names = tuple(f"service-{number:04}" for number in range(size))
    small = ComposeService("shop", "db", (), ("app",))
    large = [ComposeService("large", name, ("name:weave",), names) for name in names]

    form = dict(put_compose_services([small, *large]).form)

    expected = (service if is_complete else service._replace(neighbours=()) for service in large)
    assert parse_services(json.loads(form["services"])) == {small, *expected}
