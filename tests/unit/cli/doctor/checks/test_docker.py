from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest
from pytest_mock import MockerFixture

from tests.unit.cli.doctor.checks.support import CONTAINER, list_problems, make_context
from weave_cli import __version__
from weave_cli.base.errors import DockerError
from weave_cli.cli.doctor.checks import docker
from weave_cli.cli.doctor.checks.docker import check_docker, check_image
from weave_cli.deploy.image.recipe import content_id
from weave_cli.engine import lookup


@pytest.mark.parametrize(
    ("changes", "address", "subnet", "expected"),
    [
        ({}, "127.0.0.1", "10.2.1.0/24", []),
        ({}, "127.0.0.1", "10.32.1.0/24", ["docker.range warning"]),
        ({"docker_error": DockerError("gone")}, "127.0.0.1", "", ["docker.answers failure"]),
        (
            {"docker_error": DockerError("gone")},
            None,
            "",
            ["docker.answers failure", "docker.bridge note"],
        ),
        ({"report": None}, None, "", ["docker.bridge failure"]),
        ({}, None, "", ["docker.bridge note"]),  # launched without weaveDNS
    ],
)
def test_docker(
    mocker: MockerFixture, changes: dict[str, Any], address: str | None, subnet: str, expected: list[str]
) -> None:
    bridge = {
        "Options": {"com.docker.network.bridge.name": "weave"},
        "IPAM": {"Config": [{"Subnet": subnet}]},
    }
    mocker.patch.object(lookup, "inspect_network", return_value=bridge)
    mocker.patch.object(docker, "find_dns_address", return_value=address)
    mocker.patch.object(docker.address_pools, "read_conflict", return_value=None)
    findings = list(check_docker(make_context(**changes)))
    assert list_problems(findings) == expected
    assert address is None or findings[1].message == "lo has the address 127.0.0.1"


@pytest.mark.parametrize(
    ("state", "in_use", "expected"),
    [
        ("current", "new", []),
        ("missing", "new", ["image.current note"]),
        ("stale", "new", ["image.current warning"]),
        ("aged", "new", ["image.current note"]),
        ("current", "old", ["image.in-use warning"]),
    ],
)
def test_image(mocker: MockerFixture, state: str, in_use: str, expected: list[str]) -> None:
    mocker.patch.object(docker, "find_image", return_value=state)
    mocker.patch.object(lookup, "find_image_id", return_value="new")
    router = replace(CONTAINER, image_id=in_use, version=__version__, content=content_id())
    assert list_problems(check_image(make_context(router=router))) == expected
    other_build = replace(router, content="other")
    assert list_problems(check_image(make_context(router=other_build)))[-1] == "image.in-use warning"
