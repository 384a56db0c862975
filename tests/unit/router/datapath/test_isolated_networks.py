from __future__ import annotations

import pytest

from weave_cli.base.errors import UsageError
from weave_cli.net.networks import AUTOMATIC, SHARED_VNI, Network, derive_isolated_network, find_network


def test_vni_derived_from_the_key_never_changes() -> None:
    # Hosts of all versions must derive the same VNI, so this value must never change.
    assert derive_isolated_network("shop").vni == 0xFF716C
    assert (
        derive_isolated_network("shop") == derive_isolated_network("shop") != derive_isolated_network("shop2")
    )


def test_device_names_fit_the_kernel_limit() -> None:
    network = derive_isolated_network("f" * 64)
    for name in (network.bridge, network.vxlan, network.tap):
        assert len(name) <= 15
    assert find_network(network.bridge) == Network(network.vni)
    assert find_network("weave") == AUTOMATIC
    assert (AUTOMATIC.vxlan, AUTOMATIC.tap) == ("weave-vxlan", "weave-tap")


@pytest.mark.parametrize("name", ["weave0", "weavebr-", "weavebr-12345", "weavebr-12345G", "weavevx-123456"])
def test_other_bridges_belong_to_no_network(name: str) -> None:
    assert find_network(name) is None


@pytest.mark.parametrize("key", ["", "two words", "schön", "k" * 129, "a\n"])
def test_keys_are_visible_ascii(key: str) -> None:
    with pytest.raises(UsageError, match="invalid network key"):
        derive_isolated_network(key)


def test_no_isolated_network_has_the_shared_vni() -> None:
    assert SHARED_VNI not in {derive_isolated_network(str(number)).vni for number in range(20_000)}
