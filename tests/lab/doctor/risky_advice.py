"""The steps that follow advice which opens access, or stops or removes something, in their order."""

from __future__ import annotations

from collections.abc import Callable
from typing import NamedTuple

from tests.lab.doctor import advice_night_steps as night
from tests.lab.doctor import advice_steps as steps
from tests.lab.doctor.advice_scene import Scene


class Row(NamedTuple):
    step: Callable[[Scene], None]
    stops_containers: bool = False
    """The text says first that those with `--rm` are deleted."""


ROWS = (
    Row(steps.open_an_nftables_table),
    Row(steps.accept_local_containers),
    Row(steps.open_the_udp_ports),
    Row(steps.admit_the_peer_over_ssh),
    Row(steps.make_an_exception),
    Row(steps.expose_to_named_clients),
    Row(steps.remove_leftovers),
    Row(steps.leave_a_surplus_network),
    Row(steps.end_a_conflict),
    Row(steps.replace_a_local_network),
    Row(steps.restart_containers),
    Row(steps.recreate_the_default_network),
    Row(steps.keep_the_range_despite_a_vpn),
    Row(steps.try_removals),
    Row(steps.recreate_the_gateway_bridge),
)

NIGHT_ROWS = (
    Row(night.correct_the_mtu),
    Row(night.replace_a_fixed_address),
    Row(night.remove_a_stopped_service),
    Row(night.remove_named_devices_and_sockets),
    Row(night.allow_changes_over_tcp),
    Row(night.restart_and_remove_our_daemons),
    Row(night.end_an_example),
    Row(night.reset_by_force_and_uninstall),
    Row(night.change_the_default_subnet),
    Row(night.run_a_backup_script, stops_containers=True),
    Row(night.remove_the_gateway_bridge, stops_containers=True),
    Row(night.share_a_local_network, stops_containers=True),
    Row(night.move_an_overlapping_network, stops_containers=True),
    Row(night.replace_a_fixed_address_during_a_conflict),
    Row(night.restart_docker, stops_containers=True),
    Row(night.open_ufw),
    Row(night.open_firewalld),
)
