"""Lists what detach, hide and rmpeer would do, for `--dry-run`."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Sequence

from weave_cli.attach.address_claims import find_addresses
from weave_cli.attach.bridge import firewall_facts
from weave_cli.attach.container import container_errors, list_kept
from weave_cli.base.constants import BRIDGE, EXPOSE_OWNER, GUEST_LINK
from weave_cli.base.errors import RouterError
from weave_cli.base.plan import PlannedAction, removal
from weave_cli.base.settings import Settings
from weave_cli.cli.members.sole_services import report_sole_services
from weave_cli.deploy.systemd.boot_guard import plan_boot_guard_removal
from weave_cli.diagnosis.owners import check_unambiguous
from weave_cli.diagnosis.reinstalled_hosts import find_takeover_hint
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker
from weave_cli.host.devices.guest import read_guest
from weave_cli.host.firewall.facts import FirewallFacts
from weave_cli.host.firewall.own_rules import plan_chains, read_exposures
from weave_cli.host.netlink.netns import is_in_our_namespace
from weave_cli.local.status import read_report
from weave_cli.net.addresses import AddressSpec, Cidr, format_address, list_unused
from weave_cli.router_api.report.dns import list_live_names
from weave_cli.router_api.report.ipam import list_owners
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import RouterClient


def plan_takeover(
    settings: Settings, peers: Sequence[str], on_notice: Callable[[str], None]
) -> Iterator[PlannedAction]:
    """Plan `weave rmpeer`; raises RouterError for a peer that is still in the mesh."""
    report = read_report(settings)
    for peer in dict.fromkeys(peers):
        size, name = _find_owned(report, peer)
        if size:
            report_sole_services(report, [name], is_dry_run=True)
            yield PlannedAction(act="take over", kind=f"{size} addresses", name=f"of {peer}", of=f"({name})")
        else:
            on_notice(f"{peer} owns no addresses.")


def plan_detach(
    client: Docker, settings: Settings, name: str, specs: Sequence[AddressSpec]
) -> Iterator[PlannedAction]:
    container = lookup.get_running(client, name)
    api = RouterClient(settings.http_address)
    allocated, cidrs = find_addresses(api, container.id, specs, settings)
    with container_errors(container.pid, name):
        current = None if is_in_our_namespace(container.pid) else read_guest(container.pid)
        unused = list_unused(cidrs, list_kept(container.pid, cidrs))
    removed = [cidr for cidr in cidrs if cidr in (current or ())]
    yield from (removal("address", str(cidr), f"from container {name}") for cidr in removed)
    if current is not None and set(current) <= set(cidrs):
        yield removal("interface", GUEST_LINK, f"of container {name}")
    yield from _plan_address_release(api, settings, container.id, unused, allocated)


def plan_hide(settings: Settings, specs: Sequence[AddressSpec]) -> Iterator[PlannedAction]:
    api = RouterClient(settings.http_address)
    allocated, cidrs = find_addresses(api, EXPOSE_OWNER, specs, settings)
    before = read_exposures()
    after = tuple(exposure for exposure in before if exposure.cidr not in cidrs)
    for exposure in before:
        if exposure not in after:
            yield removal("address", str(exposure.cidr), f"from {BRIDGE}")
    if after != before:  # otherwise the command does not need iptables
        yield from _plan_rule_removal(firewall_facts(settings, before), firewall_facts(settings, after))
    if not after:
        yield from plan_boot_guard_removal(api, "")
    unused = list_unused(cidrs, (exposure.cidr for exposure in after))
    yield from _plan_address_release(api, settings, EXPOSE_OWNER, unused, allocated)


def _plan_rule_removal(before: FirewallFacts, after: FirewallFacts) -> Iterator[PlannedAction]:
    kept = {chain.name: chain.rules for chain in plan_chains(after)}
    for chain in plan_chains(before):
        for rule in chain.rules:
            if rule not in kept.get(chain.name, ()):
                yield removal("rule", rule, f"from chain {chain.name}")


def _find_owned(report: Report, peer: str) -> tuple[int, str]:
    """Return a peer's address count and name. Like the router, prefer the unreachable of two matches."""
    own = report["Router"]["Name"]
    owners = list_owners(report["IPAM"], own) if "IPAM" in report else []
    matches = [owner for owner in owners if peer in (owner.nickname, owner.name) and owner.name != own]
    silent = {host["Name"] for host in report["Router"].get("SilentPeers", ())}
    absent = [match.name for match in matches if not match.is_reachable or match.name in silent]
    check_unambiguous(peer, absent)
    owner = min(matches, key=lambda match: match.is_reachable, default=None)
    if owner is None:
        return 0, ""
    if owner.is_reachable:
        raise RouterError(
            f"{peer} is in the mesh, and its addresses may be in use",
            hint="Reset or stop it first, and wait until 'weave status peers' no longer shows it.",
        )
    for unreachable in report["Router"].get("UnreachablePeers", ()):
        if unreachable["Name"] == owner.name and (refusal := unreachable["Refusal"]):
            raise RouterError(
                f"the addresses of {peer} may be in use: a router runs at its address,"
                f" but cannot connect: {refusal}",
                hint=find_takeover_hint(report["Router"], peer),
            )
    return owner.size, owner.name


def _plan_address_release(
    api: RouterClient,
    settings: Settings,
    owner: str,
    cidrs: Sequence[Cidr],
    allocated: Iterable[Cidr],
) -> Iterator[PlannedAction]:
    """Plan removing the owner's DNS names for the addresses, then releasing the addresses."""
    if not cidrs or not api.is_ready():
        return
    report = read_report(settings)
    addresses = {format_address(cidr.address): cidr for cidr in cidrs}
    for entry in list_live_names(report["DNS"]) if "DNS" in report else ():
        is_ours = entry["ContainerID"] == owner and entry["Origin"] == report["Router"]["Name"]
        if is_ours and entry["Address"] in addresses:
            yield removal("name", entry["Hostname"], f"of {entry['Address']}")
    owned = set(allocated)
    for cidr in cidrs:
        if cidr in owned or cidr in api.find_owned(owner, Cidr(cidr.network.start, cidr.prefix_len)):
            yield PlannedAction(act="release", kind="address", name=format_address(cidr.address))
