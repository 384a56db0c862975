from __future__ import annotations

import click
import pytest

from tests.surface.reference import render_commands
from weave_cli.cli.framework.arguments import normalize_arguments
from weave_cli.cli.launch.commands import launch
from weave_cli.net.addresses import split_address_specs


@pytest.mark.parametrize(
    ("typed", "expected"),
    [
        ("--wait", "--wait=1m"),
        ("--wait host2", "--wait=1m host2"),
        ("--wait 30s host2", "--wait=30s host2"),
        ("--wait=30s host2", "--wait=30s host2"),
        ("host2 --wait", "host2 --wait=1m"),
        ("--wait --no-dns", "--wait=1m --no-dns"),
        ("-- --wait", "-- --wait"),
        ("--waiting", "--waiting"),
        ("--no-dns=true --no-discovery=false host2", "--no-dns host2"),
        ("--no-dns=maybe", "--no-dns=maybe"),
        ("-H=tcp://:1", "-H tcp://:1"),
        ("--password --wait", "--password=--wait"),
    ],
)
def test_optional_value_is_recognized(typed: str, expected: str) -> None:
    assert normalize_arguments(launch, typed.split()) == expected.split()


def test_peer_is_not_taken_for_an_optional_value() -> None:
    context = launch.make_context("launch", ["--wait", "host2", "host3"])
    assert (context.params["wait"], context.params["peers"]) == (60.0, ("host2", "host3"))
    context = launch.make_context("launch", ["host2", "--wait", "90", "host3"])
    assert (context.params["wait"], context.params["peers"]) == (90.0, ("host2", "host3"))


def test_whitespace_around_arguments_is_removed() -> None:
    typed = ["host2\n", "--ipalloc-range=10.2.0.0/16\r\n", "--nickname", " a b ", "--password", " p ", " "]
    assert normalize_arguments(launch, typed) == [
        *("host2", "--ipalloc-range=10.2.0.0/16", "--nickname=a b", "--password= p ", " "),
    ]
    specs, rest = split_address_specs(["10.2.1.1/24\r\n", "net:default\n", "box\n"])
    assert (len(specs), rest) == (2, ("box\n",)), "'weave run' passes the rest on to docker"


@pytest.mark.parametrize("first", ["--wait", "--plugin", "--proxy"])
def test_old_options_are_recognized_after_an_omitted_value(first: str) -> None:
    def parse(*arguments: str) -> dict[str, object]:
        return launch.make_context("launch", [first, *arguments]).params

    assert parse("-nodiscovery")["no_discovery"] is True
    assert parse("--iprange", "10.2.0.0/16")["ipalloc_range"] == "10.2.0.0/16"
    assert parse("--bufsz", "8", "host2")["peers"] == ("host2",)
    assert parse("--password", "-nodiscovery")["password"] == "-nodiscovery"


@pytest.mark.parametrize("component", ["plugin", "proxy"])
def test_help_and_reference_spell_a_switch_as_it_parses(component: str) -> None:
    spelling = f"--{component}=false"
    assert f"  {spelling} " in launch.get_help(click.Context(launch))
    assert f"| `{spelling}` |" in render_commands()
    params = launch.make_context("launch", [spelling]).params
    assert (params[component], params["peers"]) == (False, ())
