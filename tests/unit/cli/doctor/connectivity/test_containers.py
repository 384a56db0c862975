"""The choice of a network for the test's containers."""

import pytest

from weave_cli.base.constants import GLOBAL_DRIVER, ISOLATED_OPTION, LABEL, MESH_DRIVER
from weave_cli.cli.doctor.connectivity import containers
from weave_cli.net.container_isolation import ISOLATE_CONTAINERS

_NETWORKS = {
    "bridge": {"Driver": "bridge"},
    "internal": {"Driver": GLOBAL_DRIVER, "Internal": True},
    "edge": {"Driver": GLOBAL_DRIVER, "Options": {ISOLATED_OPTION: ISOLATE_CONTAINERS}},
    "shop": {"Driver": GLOBAL_DRIVER},
    "mesh": {"Driver": MESH_DRIVER},
    "weave": {"Driver": MESH_DRIVER, "Labels": {LABEL: ""}},
}


@pytest.mark.parametrize(
    ("names", "chosen"),
    [("bridge", None), ("internal edge shop", "shop"), ("shop mesh", "mesh"), ("mesh weave", "weave")],
)
def test_a_network_that_passes_the_probes_is_preferred(monkeypatch, names, chosen):
    rows = [{"Name": name, "Id": name, **_NETWORKS[name]} for name in names.split()]
    monkeypatch.setattr(containers, "is_plugin_listening", lambda: True)
    monkeypatch.setattr(containers.lookup, "list_network_rows", lambda _: rows)
    assert containers._find_network(None)[0] == chosen
