"""A Traefik whose settings use a label that discovery withholds is reported."""

import pytest

from tests.advice import decided
from weave_cli.cli.doctor.checks.withheld_labels import find_withheld_labels
from weave_cli.registrar.traefik_settings import list_used_labels


def check(*, args=(), env=(), older=(), prefixes=("traefik.",)):
    details = {"Name": "/proxy", "Args": args, "Config": {"Image": "traefik:3.7", "Env": env}}
    status = {
        "network": "edge",
        "labelPrefixes": prefixes,
        "withheldLabels": ["zone"],
        "usedLabels": [],
        "olderHosts": older,
    }
    return list(find_withheld_labels(list_used_labels(details), status))


@pytest.mark.parametrize(
    "text",
    [
        "!Label(`zone`,`a b`)",
        'Label(`other`,`a`) && !LabelRegex( "zone", "a.*")',
        'Host(`{{ index .Labels "zone" }}`)',
        "Host(`{{ .Labels.zone }}`)",
    ],
)
def test_label_is_found_in_arguments_and_environment(text):
    for (finding,) in (check(args=[f"--option={text}"]), check(env=[f"OPTION={text}"])):
        assert finding.message == "Traefik uses labels that discovery withholds: zone"
        assert (
            decided(finding.fix) == "weave discovery enable --label-prefix=traefik. --label-prefix=zone edge"
        )


def test_chosen_label_that_its_host_refuses_is_reported():
    (finding,) = check(args=["!Label(`zone`,`a b`)"], prefixes=["zone"])
    assert finding.message == "Traefik uses labels that their hosts do not share: zone"


def test_short_label_is_a_problem_only_while_a_host_is_older():
    args = ["!Label(`visibility`,`lan`)"]
    assert not check(args=args, env=["zone=1"])
    (finding,) = check(args=args, older=["home"])
    assert finding.message.endswith("visibility (weave on home shares only chosen labels)")


@pytest.mark.parametrize("name", ["Traefik.tags", "com.docker.compose.project", "works.weave.host"])
def test_chosen_label_is_no_problem(name):
    assert not check(args=[f"!Label(`{name}`,`a`)"], older=["home"])
