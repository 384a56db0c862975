"""Names of containers on two hosts that have one address in common."""

import pytest

from tests.lab.checks import until


@pytest.mark.night
def test_names_of_containers_that_share_one_of_their_addresses(launched_pair):
    for number, host in enumerate(launched_pair, 1):
        host.run(f"docker run -d --init --name lb -h lb{number}.weave.local busybox sleep 1d")
        host.run(f"weave attach 10.2.1.{number}/24 10.2.1.53/24 lb")
    one, two = launched_pair
    until(lambda: one.run("weave dns-lookup lb2") == "10.2.1.2", 30, "only the unique address resolves")
    until(lambda: two.run("weave dns-lookup lb1") == "10.2.1.1", 30, "only the unique address resolves")
