"""Each automatic action in the reference logs a line, and has a test in which it must not happen."""

import re
from pathlib import Path

import pytest

_ROOT = Path(__file__).parents[2]
_LINES = (_ROOT / "docs/reference/automatic-actions.md").read_text().splitlines()
_CELLS = [line.strip("| ").split(" | ") for line in _LINES if line.startswith("|")][2:]
_LOGS = {re.sub(r"\[(.*?)\]\(.*?\)", r"\1", cells[0]): cells[-1] for cells in _CELLS}

#: For each action, a test of a similar situation in which nothing may be done.
_RESTRAINTS = """
start a container
    lab/launch/test_failed_starts.py::test_containers_that_were_changed_after_the_failure_stay_down
start a dependent container
    lab/launch/test_failed_starts.py::test_containers_follow_those_that_they_need_after_docker_restarts
reconnect a stopped container
    unit/engine/test_recovery.py::test_only_containers_that_have_lost_this_network_are_reconnected
reconnect a running container
    unit/plugin/recovery/test_cleanup.py::test_starting_container_is_not_reconnected
remove leftovers
    unit/plugin/recovery/test_cleanup.py::test_nothing_is_removed_while_docker_is_unavailable
release the addresses of stopped containers
    unit/attach/test_address_controller.py::test_spare_addresses_are_released_only_for_their_own_full_subnet
correct `/etc/hosts`
    unit/plugin/test_hosts_files.py::test_a_container_with_the_same_address_on_another_network_keeps_its_line
kill or stop a container
    kernel/test_proxy_attaching.py::test_container_found_by_a_scan_is_never_killed
change a container's MTU
    lab/datapath/test_mtu_agreement.py::test_jumbo_hosts_keep_their_traffic_during_a_visit_and_get_their_mtu_back
take an address from a container
    lab/addresses/test_ephemeral.py::test_an_ephemeral_host_is_removed_by_the_majority_and_rejoins
withhold an address from DNS
    unit/router/dns/records/test_resolver.py::test_only_the_doubled_address_is_withheld
create the network `weave`
    lab/launch/test_prune.py::test_explicitly_removed_network_is_recreated_only_at_plugin_start
create, replace or remove a shared network
    unit/plugin/test_shared_networks.py::test_foreign_network_of_the_same_name_is_kept
remove a duplicate network
    unit/plugin/test_shared_networks.py::test_only_duplicates_with_our_label_are_removed
undo a network's removal or change
    unit/router/networks/test_arbiter.py::test_a_removal_right_after_a_boot_applies_at_once
end an exposure
    lab/networks/test_expose_networks.py::test_an_exposure_lasts_until_it_is_hidden
remove a network's devices
    kernel/test_isolated_networks.py::test_isolated_networks_survive_a_router_restart_and_are_removable_when_unused
create or replace `docker_gwbridge`
    lab/bridge/test_gateway_settings.py::test_the_bridge_of_a_swarm_is_left_alone
move `docker_gwbridge`
    lab/bridge/test_gateway_isolation.py::test_the_bridge_avoids_the_subnets_of_the_mesh
add rules for `docker_gwbridge`
    lab/bridge/test_gateway_isolation.py::test_isolation_needs_no_router_and_returns_after_a_flush
isolate a port of `docker_gwbridge`
    kernel/test_port_guard.py::test_containers_are_isolated_on_the_gateway_bridge
turn hairpin mode off
    kernel/test_port_guard.py::test_hairpin_mode_on_ports_to_other_hosts_is_logged_and_turned_off
restore rules and devices
    kernel/test_host_network.py::test_second_call_changes_nothing
configure systemd-resolved
    unit/attach/test_host_dns.py::test_settings_that_the_operator_has_replaced_are_not_reverted
change the MTU
    unit/router/datapath/mtu/test_agreement.py::test_no_path_or_uplink_lowers_the_mtu_below_1280
limit packets on a narrow path
    unit/router/datapath/mtu/test_agreement.py::test_only_paths_below_a_derived_mtu_are_limited
change the overlay
    unit/router/datapath/overlay/test_switch.py::test_worse_overlay_changes_nothing
treat a host as unreachable
    kernel/test_reachability.py::test_full_queue_does_not_make_a_host_unreachable
close a broken connection
    sim/test_reachability.py::test_end_of_an_outage_closes_no_connection_whose_tcp_has_backed_off
redial a silent connection
    unit/router/peers/test_redialer.py::test_connection_is_kept
dial other hosts
    kernel/test_nat.py::test_no_discovery_and_host_are_respected
dial an invited host
    kernel/test_dialled_join.py::test_dialling_ends_with_the_invitation
stop dialling an inviter
    kernel/test_departures.py::test_a_named_peer_that_left_is_no_problem_and_may_return
fetch reserves
    unit/router/ipam/test_reserves.py::test_nothing_is_requested_before_the_review_is_due_or_while_the_host_is_paused
adopt another mesh's ranges
    unit/router/ipam/test_merging.py::test_a_host_that_is_not_free_refuses
remove an ephemeral host
    unit/router/ipam/test_lease_peer.py::test_a_running_host_that_stops_renewing_is_reminded_instead_of_removed
rejoin after a removal
    lab/peers/test_cloned_hosts.py::test_removed_host_rejoins_with_its_containers
reclaim a revoked host's addresses
    kernel/test_members.py::test_a_revoked_host_stays_out_and_a_member_that_was_off_returns
keep a copy out of the mesh
    unit/router/peers/test_name_guard.py::test_neighbour_distinguishes_a_copy_from_a_restart
"""
_TESTS = {action: (path, name) for action, path, name in re.findall(r"(\S.*)\n +(\S+)::(\S+)", _RESTRAINTS)}


@pytest.fixture(scope="module")
def source():
    return "".join(path.read_text() for path in (_ROOT / "weave_cli").rglob("*.py"))


def test_each_action_has_a_test_in_which_it_must_not_happen():
    assert _TESTS.keys() == _LOGS.keys()
    missing = [name for path, name in _TESTS.values() if f"def {name}(" not in _read_test(path)]
    assert missing == []


def test_the_source_has_the_log_lines(source):
    for action, cell in _LOGS.items():
        texts = re.findall("`(.+?)`", cell)
        assert texts and all(text in source for text in texts), action


def _read_test(path):
    return (_ROOT / "tests" / path).read_text()
