"""Every fix, hint and recipe that opens access, or stops or removes something.

Advice is listed as `FILE KIND [COUNT]`, separated by commas. test_risky_advice.py runs the steps in this
order. A step that runs a command stands for all places that print it. tests/surface/test_risky_advice.py
finds the commands in the source and the docs, and fails unless each one is listed here.
"""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from tests.lab.doctor import advice_night_steps as night
from tests.lab.doctor import advice_steps as steps
from tests.lab.doctor.advice_scene import Scene


class Row(NamedTuple):
    advice: str
    step: Callable[[Scene], None]
    stops_containers: bool = False
    """The text says first that those with `--rm` are deleted."""


ROWS = (
    Row("firewall_fixes.py open 3", steps.open_an_nftables_table),
    Row("firewall_fixes.py open", steps.accept_local_containers),
    Row(
        """README.md open, router_api/report/advice.py open 4, router_api/report/host_states.py open,
        guides/troubleshooting.md open""",
        steps.open_the_udp_ports,
    ),
    Row("firewall_fixes.py open", steps.admit_the_peer_over_ssh),
    Row("firewall_fixes.py open", steps.make_an_exception),
    Row("guides/expose.md open 4", steps.expose_to_named_clients),
    Row(
        """checks/leftovers.py remove 3, checks/foreign_addresses.py remove 2, checks/daemons.py remove,
        lifecycle/checks/daemons.py remove""",
        steps.remove_leftovers,
    ),
    Row("checks/containers.py restart, checks/containers.py remove", steps.leave_a_surplus_network),
    Row("attach/address_fixes.py restart, engine/restart_advice.py remove", steps.end_a_conflict),
    Row(
        "router_api/report/networks.py remove, guides/moving.md stop 3, guides/moving.md remove 3",
        steps.replace_a_local_network,
    ),
    Row("checks/devices.py restart", steps.restart_containers),
    Row("lifecycle/pending.py restart", steps.recreate_the_default_network),
    Row(
        """router_api/report/advice.py remove 4, checks/daemons.py remove, checks/host.py remove,
        checks/subnets.py remove, lifecycle/checks/host.py remove, lifecycle/checks/daemons.py remove,
        lifecycle/operations/swarm_plugin.py remove, lifecycle/operations/default_network.py remove""",
        steps.try_removals,
    ),
    Row(
        "lifecycle/gateway_advice.py restart 2, lifecycle/gateway_advice.py remove 3",
        steps.recreate_the_gateway_bridge,
    ),
)

NIGHT_ROWS = (
    Row("checks/containers.py restart", night.restart_for_the_mtu),
    Row("attach/container.py remove, attach/address_fixes.py remove", night.replace_a_fixed_address),
    Row("checks/leftover_services.py remove", night.remove_a_stopped_service),
    Row(
        """checks/devices.py remove, checks/plugin.py remove, host/devices/tap.py remove,
        host/devices/wireguard.py remove""",
        night.remove_named_devices_and_sockets,
    ),
    Row("router/http/access.py open, router_api/report/advice.py open", night.allow_changes_over_tcp),
    Row(
        "daemon_commands.py stop, deploy/router_call.py stop, deploy/legacy.py remove",
        night.restart_and_remove_our_daemons,
    ),
    Row("README.md remove, guides/https.md stop", night.end_an_example),
    Row(
        "lifecycle/reset.py remove 3, guides/plugin.md remove, guides/install.md remove",
        night.reset_by_force_and_uninstall,
    ),
    Row(
        "lifecycle/pending.py remove, guides/plugin.md remove, guides/compat.md remove 2",
        night.change_the_default_subnet,
    ),
    Row("guides/backup.md stop 2", night.run_a_backup_script, stops_containers=True),
    Row(
        """checks/subnets.py stop, checks/subnets.py remove, host/firewall/gateway_isolation.py stop,
        host/firewall/gateway_isolation.py remove""",
        night.remove_the_gateway_bridge,
        stops_containers=True,
    ),
    Row("cli/commands/network_actions.py stop", night.share_a_local_network, stops_containers=True),
    Row(
        "router_api/report/address_conflicts.py stop",
        night.move_an_overlapping_network,
        stops_containers=True,
    ),
    Row(
        "attach/address_fixes.py remove, attach/address_fixes.py restart",
        night.replace_a_fixed_address_during_a_conflict,
    ),
    Row(
        """base/docker_service.py engine, cli/dns_default/changes.py engine, checks/docker.py engine,
        checks/docker_dns.py engine 3, checks/gateway.py engine 2, checks/resolvers.py engine 4,
        lifecycle/gateway_advice.py engine, lifecycle/operations/gateway_bridge.py engine,
        guides/dns-setup.md engine, guides/backup.md engine, tutorial.md engine 2""",
        night.restart_docker,
        stops_containers=True,
    ),
    Row("firewall_fixes.py open, guides/launch.md open", night.open_ufw),
    Row("firewall_fixes.py open 3, guides/launch.md open, checks/firewall.py open", night.open_firewalld),
)

#: Advice that needs another kind of host, after the file and the name of the test that follows it.
#: Each `restart` here comes from the function whose commands the steps above run.
IN_OTHER_TESTS = (
    (
        "lab/dns/test_inherited_server.py",
        "test_doctor_reports_the_containers_and_its_fix_makes_their_names_resolve",
        "checks/docker_dns.py restart",
    ),
    (
        "lab/dns/test_own_project.py",
        "test_a_running_client_never_gets_a_project_that_had_the_name_beside_its_own",
        "checks/leftover_services.py restart",
    ),
    (
        "lab/networks/test_recreated_networks.py",
        "test_subnets_that_hosts_define_apart_are_reported_when_they_meet",
        "checks/duplicates.py restart, attach/address_fixes.py restart",
    ),
    (
        "lab/networks/test_expose_networks.py",
        "test_the_documented_rules_admit_a_client_through_firewalld",
        "reference/expose.md open 2",
    ),
    (
        "lab/datapath/test_mtu_agreement.py",
        "test_status_shows_containers_that_an_explicit_mtu_has_left_behind",
        "checks/mtu.py restart",
    ),
    (
        "lab/bridge/test_lan_multicast.py",
        "test_fallback_route_yields_to_the_lan",
        "checks/multicast.py restart",
    ),
    (
        "lab/bridge/test_lan_multicast.py",
        "test_lan_keeps_its_multicast_when_docker_restarts",
        "checks/multicast.py restart",
    ),
    (
        "lab/bridge/test_gateway_isolation.py",
        "test_docker_isolates_the_containers_of_a_host_that_filters_all_bridges",
        "host/firewall/guest_bridges.py open",
    ),
    ("lab/launch/test_stops.py", "test_no_call_fails_while_the_plugin_restarts", "guides/reboots.md engine"),
    ("lab/doctor/test_fixes.py", "test_bridges", "lifecycle/operations/gateway_bridge.py restart"),
    (
        "lab/doctor/test_host_fixes.py",
        "test_firewalls",
        "firewall_fixes.py open 4, checks/firewall.py remove 2",
    ),
    (
        "lab/doctor/test_host_fixes.py",
        "test_swarm_plugin",
        "checks/daemons.py remove, lifecycle/operations/swarm_plugin.py remove",
    ),
    (
        "lab/doctor/test_lost_settings.py",
        "test_hub_that_was_recreated_without_its_option",
        "checks/missing_hubs.py remove",
    ),
    (
        "lab/peers/test_cloned_hosts.py",
        "test_reset_of_a_copy_while_the_original_is_off",
        "lifecycle/handover.py remove",
    ),
    (
        "lab/datapath/test_custom_firewalls.py",
        "test_the_ports_of_an_encrypted_host_are_opened_to_all_but_let_nobody_join",
        "firewall_fixes.py open 2, lifecycle/membership/join.py open, guides/https.md open,"
        " guides/launch.md open 2",
    ),
    (
        "kernel/test_passwords.py",
        "test_forged_unencrypted_frames_reach_no_container",
        "daemon/router_options.py open, guides/launch.md open",
    ),
    (
        "lab/examples/test_tutorial.py",
        "test_the_tutorial_works_as_written",
        "tutorial.md remove 2, tutorial.md stop, guides/host-down.md remove",
    ),
    (
        "lab/examples/test_https.py",
        "test_a_server_publishes_a_site_at_home_and_reaches_nothing_else",
        "guides/https.md remove",
    ),
    ("lab/compose/test_compose_shop.py", "test_the_shop_runs_on_three_hosts", "guides/compose.md remove"),
    (
        "lab/compose/test_compose_placement.py",
        "test_profiles_keep_services_on_their_hosts",
        "guides/compose.md remove",
    ),
    (
        "packaging/test_pipx.py",
        "test_the_manual_works_from_installation_to_repair",
        "guides/upgrades.md remove",
    ),
)

#: By the reason.
NOT_RUN = {
    "the lab's kernel may lack `meta ibrname`, for nftables' bridge family": "firewall_fixes.py open",
    "the lab has no snapd": "base/docker_service.py engine, cli/framework/engine_check.py engine",
    "no command makes Docker lose the container of an endpoint": "checks/plugin.py remove",
    "it is a pattern that reads rules, not advice": "checks/firewall.py open",
}
