"""One late packet does not make doctor blame the firewall."""

import pytest

from weave_cli.cli.doctor import firewall_facts
from weave_cli.host.firewall.probe_results import BlockedPort, PortProbe

_PASSED = PortProbe("eth0", ())
_LOST = PortProbe("eth0", (BlockedPort(("tcp", 443), None),))
_DROPPED = PortProbe("eth0", (BlockedPort(("tcp", 443), "a chain"),))


@pytest.mark.parametrize("results", [[_PASSED], [_DROPPED], [_LOST, _PASSED], [_LOST, _LOST]])
def test_only_a_loss_without_a_dropping_chain_is_probed_again(mocker, results):
    mocker.patch.object(firewall_facts, "_find_local_path")
    mocker.patch.object(firewall_facts, "find_path")
    probe = mocker.patch.object(firewall_facts, "probe_forwarding", side_effect=results)
    assert firewall_facts._probe_forwarding("docker_gwbridge", None) == results[-1]
    assert probe.call_count == len(results)
