"""The real-host tests that `make test FULL=1` runs. They get the marker `smoke`.

A test belongs here only if it runs on any supported engine, needs no package beyond the lab's own, downloads
nothing, and waits for state instead of assuming a speed.
"""

from __future__ import annotations

from typing import Final

#: Test functions by the name of their file below tests/lab.
SMOKE_TESTS: Final = {
    "test_addresses.py": (
        "test_a_network_outside_of_the_range_has_fixed_addresses_only",
        "test_custom_network_allocates_from_its_subnet_on_every_host",
    ),
    "test_attach.py": (
        "test_containers_on_two_hosts_connect_with_every_address_form",
        "test_failed_attach_is_reported_and_rolled_back",
    ),
    "test_bad_input.py": (
        "test_default_range_that_overlaps_a_route_is_refused",
        "test_non_root_user_is_refused",
    ),
    "test_configuration.py": ("test_relaunch_changes_only_what_is_named_and_rolls_back",),
    "test_example.py": ("test_containers_on_two_hosts_connect_by_name_and_status_agrees",),
    "test_expose.py": ("test_the_host_reaches_only_the_subnets_that_it_is_exposed_to",),
    "test_image.py": ("test_second_setup_does_not_rebuild",),
    "test_options.py": (
        "test_invalid_option_starts_nothing",
        "test_names_come_and_go_with_the_containers_and_their_connections",
        "test_resume_restores_peers_and_no_restart_sets_the_policy",
        "test_the_network_has_the_name_that_was_asked_for",
    ),
    "test_output.py": ("test_output_while_weave_is_running",),
    "test_peers.py": ("test_connect_and_forget_update_the_targets",),
    "test_proxy_stopped.py": ("test_names_are_the_same_through_the_proxy_and_the_plugin",),
    "test_readme_example.py": ("test_the_example_of_the_readme",),
    "test_reset.py": (
        "test_nothing_is_left_of_a_used_network",
        "test_reset_of_a_host_that_never_had_weave_does_nothing",
    ),
    "test_restart.py": (
        "test_plugin_that_was_killed_comes_back_by_itself",
        "test_traffic_continues_without_routers_and_a_relaunch_restores_their_state",
    ),
    "test_run.py": (
        "test_containers_are_run_started_and_restarted_with_addresses_and_names",
        "test_names_are_added_and_removed_by_hand",
    ),
    "test_shared_networks.py": ("test_a_network_is_the_same_on_all_hosts_and_isolated",),
    "test_traffic.py": ("test_the_largest_datagram_and_100_megabytes_arrive_as_sent",),
}

#: Those that `make test` runs without FULL=1.
SHORT_SMOKE_TESTS: Final = (
    "test_the_example_of_the_readme",
    "test_containers_on_two_hosts_connect_with_every_address_form",
    "test_names_are_the_same_through_the_proxy_and_the_plugin",
)
