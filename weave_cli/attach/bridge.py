"""Creates and removes the weave bridge without a router, and configures firewalld and network managers."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import suppress

from weave_cli.base.constants import BRIDGE, VXLAN_DEVICE
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import HostError
from weave_cli.base.plan import PlannedAction, removal, removals
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.deploy.systemd.boot_guard import list_boot_guard_files, remove_boot_guard
from weave_cli.engine.attachments import list_driver_networks
from weave_cli.engine.connection.client import Docker
from weave_cli.engine.docker_network import DockerNetwork
from weave_cli.engine.gateway_settings import NAME_OPTION
from weave_cli.host import network
from weave_cli.host.devices.bridge import read_bridge, read_exposed, remove_exposed
from weave_cli.host.devices.port_mtus import MTU_ALIAS
from weave_cli.host.firewall import firewalld, lan_bridges, saved_rules
from weave_cli.host.firewall.facts import Exposure, FirewallFacts
from weave_cli.host.firewall.nftables import has_foreign_filter
from weave_cli.host.firewall.own_rules import list_our_chains
from weave_cli.host.firewall.probe_results import BridgeProbe
from weave_cli.host.firewall.probes import probe_bridge
from weave_cli.host.netlink.links import Link
from weave_cli.host.system import dhcp_clients, network_managers, run_directory
from weave_cli.net.addresses import Cidr


def ensure_bridge(settings: Settings, reporter: Reporter) -> None:
    """Create the bridge if no router has done so yet; the router completes it later."""
    if read_bridge() is None:
        accept_bridges(reporter)
        network.prepare_bridge(settings.mtu_bytes, firewall_facts(settings))


def accept_bridges(reporter: Reporter) -> None:
    """Make firewalld accept traffic between containers, and network managers ignore our interfaces."""
    _warn_on_failure(firewalld.accept_bridges, reporter, NoticeCode.FIREWALL)
    _warn_on_failure(lambda: network_managers.configure(reporter), reporter, NoticeCode.NOTE)
    dhcp_clients.warn_about_connman(reporter)


def warn_about_firewall(subnet: Cidr, reporter: Reporter) -> None:
    """Warn about dhcpcd, and a firewall that blocks containers or a LAN or cannot be saved. Takes seconds.

    subnet: the containers' subnet.
    """
    dhcp_clients.warn_about_dhcpcd(reporter)
    with suppress(HostError):
        if problem := saved_rules.find_save_problem():
            warning = f"WARNING: {problem}; {saved_rules.CONSEQUENCE}.\n{saved_rules.REMEDY}"
            reporter.notice(warning, NoticeCode.FIREWALL)
    with suppress(HostError):
        for bridge in lan_bridges.list_lan_bridges():
            warning = f"WARNING: {lan_bridges.PROBLEM}: {lan_bridges.REASON}.\n{lan_bridges.REMEDY}"
            reporter.notice(warning.format(bridge=bridge), NoticeCode.FIREWALL)
    with suppress(HostError):
        probe = probe_bridge(subnet) if has_foreign_filter() else BridgeProbe(passes=True)
        if not probe.passes:
            culprit = probe.dropping_chain or "a firewall rule"
            reporter.notice(
                f"WARNING: containers on this host cannot reach each other: {culprit} drops their"
                " packets. See 'weave doctor'.",
                NoticeCode.FIREWALL,
            )


def warn_about_ipv6_filter(reporter: Reporter) -> None:
    """Warn if firewalld drops bridged IPv6 packets. Call this when containers get IPv6 addresses."""
    if firewalld.drops_bridged_ipv6():
        reporter.notice(
            "WARNING: containers cannot reach each other over IPv6: firewalld's reverse path filter drops"
            " their packets. See 'weave doctor'.",
            NoticeCode.FIREWALL,
        )


def has_foreign_bridge(client: Docker) -> bool:
    """Whether the bridge `weave` belongs to a Docker network of the user, or was never used by weave."""
    bridge = read_bridge()
    if bridge is None:
        return False
    # A killed launch can leave a bridge without an alias, but that one is still down.
    return _find_network_on_bridge(client) is not None or (bridge.is_up and not _was_used(bridge))


def _find_network_on_bridge(client: Docker) -> DockerNetwork | None:
    """Docker's default network does not count: for `dockerd --bridge=weave`, weave creates the bridge."""
    networks = (
        row for row in list_driver_networks(client) if row.driver == "bridge" and row.name != "bridge"
    )
    return next((row for row in networks if row.options.get(NAME_OPTION) == BRIDGE), None)


def _was_used(bridge: Link) -> bool:
    """Early releases set no alias, but their VXLAN device or their rules came with the bridge."""
    has_alias = bridge.alias.startswith(MTU_ALIAS)
    return has_alias or VXLAN_DEVICE in network.list_our_devices() or bool(list_our_chains())


def _remove_exposures(client: Docker) -> None:
    """Remove the addresses of `weave expose` from a bridge that stays: other hosts will allocate them."""
    bridge = read_bridge()
    if bridge and (owner := _find_network_on_bridge(client)) and _was_used(bridge):
        for cidr in read_exposed() or ():
            if str(cidr.subnet) != owner.subnet:
                remove_exposed(cidr)


def tear_down(client: Docker, reporter: Reporter) -> None:
    """Remove bridges, interfaces and firewall rules, and their configuration in other programs."""
    _remove_exposures(client)
    network.tear_down(keeps_bridge=has_foreign_bridge(client))
    run_directory.remove_files()
    remove_boot_guard()
    _warn_on_failure(firewalld.release_bridges, reporter, NoticeCode.FIREWALL)
    _warn_on_failure(network_managers.remove_files, reporter, NoticeCode.NOTE)


def list_bridge_removals(client: Docker) -> Iterator[PlannedAction]:
    """What `tear_down` removes."""
    yield from removals("chain", list_our_chains)
    yield from removals("device", lambda: network.list_our_devices(keeps_bridge=has_foreign_bridge(client)))
    for zone, name in firewalld.list_bindings():
        yield removal("interface", name, f"from firewalld's zone {zone}")
    yield from removals("file", firewalld.list_files)
    yield from removals("file", network_managers.list_files)
    yield from removals("file", run_directory.list_files)
    yield from removals("file", list_boot_guard_files)


def firewall_facts(settings: Settings, exposures: tuple[Exposure, ...] = ()) -> FirewallFacts:
    return FirewallFacts(
        mesh_port=settings.port,
        docker_bridge=settings.docker_bridge,
        control_address=settings.http_address,
        exposures=exposures,
    )


def _warn_on_failure(action: Callable[[], None], reporter: Reporter, code: NoticeCode) -> None:
    try:
        action()
    except HostError as error:
        reporter.notice(f"WARNING: {error.message}\n{error.hint}", code)
