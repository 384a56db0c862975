"""Each format reads what any release wrote, and writes all that the last one did. Additions are fine.

The last release runs again on the same data after a failed upgrade, and beside this one in a mesh.
"""

from __future__ import annotations

import json
from contextlib import suppress
from importlib import import_module

import pytest

from tests.unit.formats.format import NETWORKS, empty_host
from tests.unit.formats.record import FORMATS
from tests.vectors.load import load
from weave_cli.diagnosis.findings import Verdict
from weave_cli.diagnosis.host_states import HostCondition
from weave_cli.net.network_definition import fingerprint
from weave_cli.router.datapath.overlay.interface import VxlanMode

RECORDED = {release: load(f"weave-{release}") for release in ("0.6.0", "0.7.0", "0.10.3", "0.12.0")}
#: The samples of 0.12.0 are only those of its new formats.
SAMPLES = RECORDED["0.10.3"] | RECORDED["0.12.0"]
#: It held names in /run for the duration of one upgrade, from routers that did not store them.
del RECORDED["0.6.0"]["names.json"]


@pytest.fixture(autouse=True)
def host(tmp_path):
    with empty_host(tmp_path / "host"):
        yield


def parse_nested(data):
    """Also parse the JSON objects and lists that are embedded as strings."""
    if isinstance(data, str) and data.startswith(("{", "[")):
        with suppress(ValueError):
            return parse_nested(json.loads(data))
    if isinstance(data, dict):
        return {key: parse_nested(item) for key, item in data.items()}
    return [*map(parse_nested, data)] if isinstance(data, list) else data


def without_additions(written, sample):
    """Remove the keys that the sample does not have, at any depth."""
    if isinstance(written, dict) and isinstance(sample, dict):
        return {key: without_additions(item, sample[key]) for key, item in written.items() if key in sample}
    if isinstance(written, list) and isinstance(sample, list) and len(written) == len(sample):
        return [*map(without_additions, written, sample)]
    return written


@pytest.mark.parametrize(
    ("release", "name"), [(release, name) for release, samples in RECORDED.items() for name in samples]
)
def test_the_sample_is_read(release, name):
    assert FORMATS[name].read(RECORDED[release][name]) == FORMATS[name].value


@pytest.mark.parametrize("name", SAMPLES)
def test_the_sample_is_written(name):
    example = FORMATS[name]
    written = example.write(example.value)
    sample = SAMPLES[name]
    if example.describes_itself:
        assert example.read(written) == example.read(sample)
        return
    if name.endswith(" database"):
        written, sample = written["rows"], sample["rows"]
        # The plugin of 0.11.0 creates this table if it is missing, and fills it from Docker.
        sample = {table: rows for table, rows in sample.items() if table != "names"}
    sample = parse_nested(sample)
    assert without_additions(parse_nested(written), sample) == sample


def test_each_format_has_a_sample():
    assert FORMATS.keys() == SAMPLES.keys()


def test_fingerprints_of_networks_are_those_of_0_6_0():
    assert [fingerprint(*item) for item in NETWORKS.items()] == [
        "082958f92e50",
        "d422b6a2cca0",
        "5747756a1f8b",
    ]


def test_only_added_keys_are_ignored():
    sample = {"rows": [{"a": 1}], "pair": [1, 2]}
    assert without_additions({"rows": [{"a": 1, "new": 2}], "pair": [1, 2], "new": 3}, sample) == sample
    for changed in ({"rows": [{"b": 1}]}, {"rows": [{"a": 2}]}, {"pair": [2, 1]}, {"pair": [1, 2, 3]}):
        assert without_additions(sample | changed, sample) != sample


@pytest.mark.parametrize(
    ("module", "constant", "text"),
    [
        ("router.datapath.exposures", "_KEY", "exposures"),
        ("router.datapath.exposures", "_DNS_KEY", "exposure dns"),
        ("router.datapath.mtu.service", "_LIMITS_KEY", "mtu_limits"),
        ("router.datapath.subsystem", "_USES_IPV6_KEY", "uses_ipv6"),
        ("router.dns.server.address", "_KEY", "dns addresses"),
        ("router.expose.subsystem", "_KEY", "network exposures"),
        ("router.ipam.founding", "_VOTERS_KEY", "known_voters"),
        ("router.peers.port_change", "_KEY", "port"),
        ("plugin.wiring", "_SHARING_KEY", "engine shares networks"),
        ("plugin.shared_networks", "_REFUSING_KEY", "outdated networks"),
        ("plugin.failed_starts.container_restarter", "_JOURNAL_KEY", "delayed containers"),
    ],
)
def test_database_keys_that_no_sample_has_stay_the_same(module, constant, text):
    assert getattr(import_module(f"weave_cli.{module}"), constant) == text


@pytest.mark.parametrize(
    ("kind", "names"),
    [
        (Verdict, "ok note warning failure"),  # weave doctor -o json
        (VxlanMode, "nothing unicast everything"),  # the report's `Carries`
        (HostCondition, "not_responding refused gone slow connecting ok"),  # labels of the metrics
    ],
)
def test_published_names_of_enum_members_stay_the_same(kind, names):
    assert {member.name.lower() for member in kind} >= set(names.split())
