"""The errors for malformed container records, which the router's API returns."""

from __future__ import annotations

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.router_api.container_records import parse_record


def with_endpoint(**fields):
    return {"ContainerID": "c", "Endpoints": [{"NetworkID": "n", **fields}]}


@pytest.mark.parametrize(
    ("data", "reason"),
    [
        ([], "expected a JSON object"),
        ({}, "ContainerID is missing"),
        ({"ContainerID": ""}, "ContainerID is missing"),
        ({"ContainerID": None}, "ContainerID has the wrong type"),
        ({"ContainerID": "c" * 256}, "ContainerID must be text of at most 255 characters"),
        ({"ContainerID": "c", "Endpoints": [{}] * 65}, "Endpoints has more than 64 items"),
        ({"ContainerID": "c", "Endpoints": [1]}, "expected a JSON object"),
        (with_endpoint(Local=1), "Local has the wrong type"),
        (with_endpoint(Names=[1]), "Names must be text of at most 255 characters"),
        (with_endpoint(Links=[]), "Links has the wrong type"),
        (with_endpoint(Links={"a" * 256: "b"}), "Links must be text of at most 255 characters"),
    ],
)
def test_the_error_names_the_field(data, reason):
    with pytest.raises(UsageError) as caught:
        parse_record(data)
    assert caught.value.message == f"invalid container record: {reason}"
