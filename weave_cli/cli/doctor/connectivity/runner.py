"""Runs the whole test: starts containers, sends probes to each target, and diagnoses losses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final

from weave_cli.attach.dns import get_dns_address
from weave_cli.base.constants import image_name
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import UsageError, WeaveError
from weave_cli.base.escaping import escape_line
from weave_cli.base.fixes import Fix, Safe, advise, paste
from weave_cli.base.json_values import Json, JsonError
from weave_cli.base.lock import CONNECTIVITY_TEST, owner_lock
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.doctor.connectivity.containers import (
    ContainerPair,
    choose_shared_networks,
    remove_test_containers,
    two_containers,
)
from weave_cli.cli.doctor.connectivity.echo_server import echoing
from weave_cli.cli.doctor.connectivity.hosts import Hosts, choose_hosts
from weave_cli.cli.doctor.connectivity.probes import Prober
from weave_cli.cli.doctor.connectivity.results import (
    CHECK_CONNECTIONS,
    DOCTOR,
    Evidence,
    Leg,
    Loss,
    ProbeResult,
    RouterLink,
    TargetResult,
    diagnose,
    explain_lost_replies,
    find_notice,
    judge_by_heartbeats,
)
from weave_cli.deploy.config.stored_limit import refuse_if_limited
from weave_cli.deploy.image.builder import build_image
from weave_cli.diagnosis.connections import find_fallback, find_peer
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.engine import lookup
from weave_cli.engine.connection.client import Docker
from weave_cli.local.status import read_report
from weave_cli.net.addresses import format_address, is_ipv6, parse_any_cidr
from weave_cli.net.networks import derive_isolated_network
from weave_cli.net.only_networks import Use
from weave_cli.router_api.dns_client import InvalidNameError, encode_query
from weave_cli.router_api.report.mesh import FallbackCode
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import RouterClient

#: Docker's own DNS server on user-defined networks.
_DOCKER_DNS: Final = "127.0.0.11"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Target:
    """A target of probes; host is empty for a container of this host."""

    host: str
    address: str
    fqdn: str


def run_test(
    client: Docker, settings: Settings, reporter: Reporter, *, requested: Sequence[str] | None
) -> list[TargetResult]:
    """Test connectivity to a local container and to other hosts.

    `requested` selects hosts by nickname, name or address; empty means all, None means no other hosts. Raises
    RouterError if no router is running, and UsageError for an unknown host.
    """
    refuse_if_limited(Use.CONNECTIVITY_TEST)
    report = read_report(settings)
    hosts = Hosts(names=frozenset(), down={}) if requested is None else choose_hosts(report, requested)
    if hosts.untested:
        reporter.notice(f"These hosts are missing, and are not tested: {', '.join(hosts.untested)}")
    router = lookup.find_our_container(client, settings.router_container)
    if router is not None and router.is_ours:
        image = router.image_id
    else:  # a service has no image
        image = lookup.find_image_id(client, image_name()) or build_image(client, reporter.progress)
    domain = ""
    dns = None
    if "DNS" in report:
        domain = report["DNS"]["Domain"]
        dns = get_dns_address(settings)
    with owner_lock(CONNECTIVITY_TEST, reporter):
        leftovers = remove_test_containers(client)
        if leftovers:
            reporter.notice(
                f"Removed leftovers of an earlier test: {', '.join(leftovers)}", NoticeCode.LEFTOVERS_REMOVED
            )
        with two_containers(client, settings, reporter, image=image, domain=domain, dns=dns) as pair:
            results = list(_test_all(settings, reporter, pair, dns, hosts))
            # A host that has failed would fail on every network, and each time take seconds.
            passed = {
                result.address for result in results if result.host and result.probes and not result.loss
            }
            if passed and not pair.plugin_error:
                for name, key in choose_shared_networks(client).items():
                    tested = _test_shared_network(settings, reporter, pair, name, key, passed)
                    results += (replace(result, network=name) for result in tested)
                    RouterClient(settings.http_address).inquire("responder-done", [key])
            return results


def _test_all(
    settings: Settings, reporter: Reporter, pair: ContainerPair, dns: str | None, hosts: Hosts
) -> Iterator[TargetResult]:
    api = RouterClient(settings.http_address)
    if pair.plugin_error:
        yield _unreached("", "plugin", pair.plugin_error, fix=DOCTOR + paste(Safe.RECREATE, "plugin"))
    targets = [_Target(host="", address=ip, fqdn=pair.second.fqdn) for ip in pair.second.addresses]
    limited: dict[str, str] = {}
    if hosts.names:
        reporter.progress("starting responders on the other hosts")
        offers: list[_Target | TargetResult] = []
        for response in (each for each in api.inquire("responder") if each["name"] in hosts.names):
            if (response["content"] or {}).get("limited") is True:
                limited[response["name"]] = escape_line(str(response["nickname"] or response["name"]))
            else:
                offers += _read_offers(response)
        targets += (offer for offer in offers if isinstance(offer, _Target))
        yield from (offer for offer in offers if isinstance(offer, TargetResult))
    for host, why in hosts.down.items():
        reason = f"no connection to {host}: {why}"
        yield _unreached(host, "router-router", reason, fix=CHECK_CONNECTIONS)
    server = dns and (dns if pair.plugin_error else _DOCKER_DNS)
    for own, local in zip(pair.first.addresses, pair.second.addresses, strict=False):
        family = [target for target in targets if is_ipv6(target.address) == is_ipv6(own)]
        with echoing(pair.second.pid, local):
            yield from _test_family(settings, reporter, pair.first.pid, own, family, server)
    if limited:
        yield from _judge_limited(read_report(settings), limited)


def _judge_limited(report: Report, nicknames: Mapping[str, str]) -> Iterator[TargetResult]:
    """Judge the hosts that accept no probes. nicknames: by peer name."""
    states = {host.key: host for host in list_hosts(report)}
    for name, nickname in nicknames.items():
        yield judge_by_heartbeats(nickname, states.get(name))


def _test_shared_network(
    settings: Settings, reporter: Reporter, pair: ContainerPair, name: str, key: str, addresses: set[str]
) -> Iterator[TargetResult]:
    """Probe the responders with these addresses through a shared network, which has devices of its own."""
    targets = [
        offer
        for response in RouterClient(settings.http_address).inquire("responder", [key])
        if (response["content"] or {}).get("networks") == [key]  # it may not know the network
        for offer in _read_offers(response)
        if isinstance(offer, _Target) and offer.address in addresses
    ]
    if not targets:
        return
    try:
        container = pair.start(f"{derive_isolated_network(key).vni:06x}", name)
    except WeaveError as error:
        yield _unreached("", "plugin", error.message, fix=DOCTOR)
        return
    for own in container.addresses:
        family = [target for target in targets if is_ipv6(target.address) == is_ipv6(own)]
        for target in family:
            Prober(container.pid, own).add_route(target.address)
        yield from _test_family(settings, reporter, container.pid, own, family, server=None)


def _test_family(
    settings: Settings, reporter: Reporter, pid: int, own: str, targets: Sequence[_Target], server: str | None
) -> Iterator[TargetResult]:
    """Probe from the container with this PID and address."""
    api = RouterClient(settings.http_address)
    prober = Prober(pid, own)
    has_others = any(target.host for target in targets)
    before = _read_counters(api, own) if has_others else {}
    groups = prober.multicast([target.address for target in targets])
    probed = [(target, tuple(_probe(prober, target, groups, server, reporter))) for target in targets]
    local = [result for target, probes in probed if not target.host for result in probes]
    local_passed = all(result.passed for result in local if result.probe in ("address", "udp", "tcp"))
    working = [target for target, probes in probed if target.host and all(probe.passed for probe in probes)]
    lossy = prober.ping_back([target.address for target in working])
    received = _read_counters(api, own) if has_others else {}
    # Read it again: a connection may have failed in the meantime.
    report = read_report(settings)
    for target, probes in probed:
        link = _find_link(report, target.host) if target.host else None
        evidence = Evidence(
            arp=prober.knows_mac(target.address),
            local_passed=local_passed,
            link=link,
            router=report["Router"],
            received=_subtract(received.get(target.host), before.get(target.host, {})),
        )
        loss = diagnose(target.host, probes, evidence)
        if failure := lossy.get(target.address):
            probes = tuple(failure if result.probe == failure.probe else result for result in probes)
            loss = explain_lost_replies(target.host)
        yield TargetResult(
            host=target.host,
            address=target.address,
            probes=probes,
            loss=loss,
            notice="" if loss else find_notice(link),
        )


def _probe(
    prober: Prober, target: _Target, groups: Mapping[str, ProbeResult], server: str | None, reporter: Reporter
) -> Iterator[ProbeResult]:
    reporter.progress(f"probing {target.host or 'this host'}")
    yield prober.ping(target.address)
    yield prober.udp(target.address)
    yield prober.tcp(target.address)
    yield prober.full_size(target.address, prober.read_mtu())
    yield groups[target.address]
    if server and target.fqdn:
        yield prober.name(target.fqdn, target.address, server)


def _read_offers(response: Mapping[str, Any]) -> Sequence[_Target | TargetResult]:
    """Return the addresses at which a peer responds, or a result that says why it does not."""
    host = escape_line(str(response["nickname"] or response["name"]))
    content = response["content"]
    if content is None:
        reason = f"the router of {host} does not respond to inquiries; it may be down, or run Weave Net"
    else:
        try:
            texts = (content["address"], *filter(None, [content.get("address6")]))
            cidrs = [parse_any_cidr(str(text)) for text in texts]
            fqdn = str(content.get("fqdn", ""))
            try:
                encode_query(fqdn, 0)
            except InvalidNameError:
                fqdn = ""
            return [_Target(host=host, address=format_address(cidr.address), fqdn=fqdn) for cidr in cidrs]
        except (KeyError, UsageError):
            reason = (
                f"the router of {host} cannot respond to probes: {content.get('problem', 'no reason given')}"
            )
    return [_unreached(host, "peer-router", reason, fix=DOCTOR + advise(f"on {host}"))]


def _unreached(host: str, leg: Leg, reason: str, *, fix: Fix) -> TargetResult:
    """Return the result for a target that cannot be probed."""
    return TargetResult(host=host, address="", probes=(), loss=Loss(leg=leg, reason=reason, fix=fix))


def _read_counters(api: RouterClient, own: str) -> dict[str, dict[str, int]]:
    """Return the counters of our packets by host, omitting hosts that do not report them."""
    counters: dict[str, dict[str, int]] = {}
    for response in api.inquire("seen"):
        with suppress(JsonError):
            counts = Json(response["content"])["seen"].get(own, {}).table()
            counters[escape_line(str(response["nickname"] or response["name"]))] = {
                kind: number
                for kind, count in counts.items()
                if (number := count.read_or(Json.integer, None)) is not None
            }
    return counters


def _subtract(after: Mapping[str, int] | None, before: Mapping[str, int]) -> dict[str, int] | None:
    """Return the difference between counters; after a reset, count from zero."""
    if after is None:
        return None
    if any(after.get(kind, 0) < count for kind, count in before.items()):
        return dict(after)
    return {kind: count - before.get(kind, 0) for kind, count in after.items()}


def _find_link(report: Report, host: str) -> RouterLink | None:
    """Return our direct connection to the host with this nickname or name, if any."""
    for connection in report["Router"]["Connections"]:
        peer = find_peer(connection)
        if peer is not None and host == (peer["NickName"] or peer["Name"]):
            attributes = connection["Attrs"] or {}
            fallback = find_fallback(connection)
            return RouterLink(
                state=connection["State"],
                overlay=str(attributes["name"]) if "name" in attributes else None,
                reason=f"{fallback['Overlay']}: {fallback['Reason']}" if fallback else "",
                fallback_code=FallbackCode(fallback["Code"]) if fallback else None,
            )
    return None
