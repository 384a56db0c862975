"""Runs the whole test: starts containers, sends probes to each target, and diagnoses losses."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, Final

from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import RouterError, UsageError
from weave_cli.base.escaping import escape_line, quote_word
from weave_cli.base.lock import owner_lock
from weave_cli.base.names import ROUTER_CONTAINER
from weave_cli.base.reporter import Reporter
from weave_cli.base.settings import Settings
from weave_cli.cli.doctor.connectivity.containers import ContainerPair, remove_test_containers, two_containers
from weave_cli.cli.doctor.connectivity.echo_server import echoing
from weave_cli.cli.doctor.connectivity.hosts import Hosts, choose_hosts
from weave_cli.cli.doctor.connectivity.probes import Prober
from weave_cli.cli.doctor.connectivity.results import (
    Evidence,
    Link,
    Loss,
    ProbeResult,
    TargetResult,
    diagnose,
    find_notice,
)
from weave_cli.deploy.status import read_report
from weave_cli.engine import lookup
from weave_cli.engine.client import Docker
from weave_cli.host.devices.bridge import read_bridge
from weave_cli.net.addresses import format_address, is_ipv6, parse_any_cidr
from weave_cli.router_api.dns_question import BadName, make_question
from weave_cli.router_api.report.report_states import find_detour, find_remote
from weave_cli.router_api.report.reports import Report
from weave_cli.router_api.sync import RouterClient

#: Docker's own DNS server on user-defined networks.
_DOCKER_DNS: Final = "127.0.0.11"
_LOCK: Final = "connectivity test"


@dataclass(frozen=True, slots=True, kw_only=True)
class _Target:
    """A target of probes; host is empty for a container of this host."""

    host: str
    address: str
    fqdn: str


def run_trial(
    client: Docker, settings: Settings, reporter: Reporter, *, wanted: Sequence[str] | None
) -> list[TargetResult]:
    """Test a container of this host, and other hosts.

    wanted selects hosts by nickname, name or address; empty means all, None means no others. Raises
    RouterError if no router runs, UsageError for an unknown host.
    """
    report = read_report(settings)
    hosts = Hosts(names=frozenset(), down={}) if wanted is None else choose_hosts(report, wanted)
    router = lookup.find_our_container(client, ROUTER_CONTAINER)
    if router is None or not router.is_ours:
        raise RouterError(
            "the router is in no container of ours, whose image the trial needs",
            hint="Launch it: weave launch",
        )
    domain, dns = "", None
    if "DNS" in report:
        domain, dns = report["DNS"]["Domain"], report["DNS"]["Address"].rpartition(":")[0]
    with owner_lock(_LOCK, reporter):
        left = remove_test_containers(client)
        if left:
            reporter.notice(
                f"Removed what an earlier test left: {', '.join(left)}", NoticeCode.LEFTOVERS_REMOVED
            )
        with two_containers(
            client, settings, reporter, image=router.image_id, domain=domain, dns=dns
        ) as pair:
            return list(_try_all(settings, reporter, pair, dns, hosts))


def _try_all(
    settings: Settings, reporter: Reporter, pair: ContainerPair, dns: str | None, hosts: Hosts
) -> Iterator[TargetResult]:
    api = RouterClient(settings.http_address)
    if pair.problem:
        loss = Loss(leg="plugin", reason=pair.problem, mend="weave doctor; weave launch-plugin")
        yield TargetResult(host="", address="", probes=(), loss=loss)
    targets = [_Target(host="", address=one, fqdn=pair.second.fqdn) for one in pair.second.addresses]
    if hosts.names:
        reporter.progress("asking the other hosts to answer")
        offers = [
            offer
            for one in api.inquire("responder")
            if one["name"] in hosts.names
            for offer in _read_offers(one)
        ]
        targets += (one for one in offers if isinstance(one, _Target))
        yield from (one for one in offers if isinstance(one, TargetResult))
    for address, why in hosts.down.items():
        reason = f"no connection to {address}: {why}"
        loss = Loss(leg="router-router", reason=reason, mend="weave doctor; weave status connections")
        yield TargetResult(host=address, address="", probes=(), loss=loss)
    server = dns and (dns if pair.problem else _DOCKER_DNS)
    for own, local in zip(pair.first.addresses, pair.second.addresses, strict=False):
        family = [one for one in targets if is_ipv6(one.address) == is_ipv6(own)]
        with echoing(pair.second.pid, local):
            yield from _try_family(settings, reporter, pair.first.pid, own, family, server)


def _try_family(
    settings: Settings, reporter: Reporter, pid: int, own: str, targets: Sequence[_Target], server: str | None
) -> Iterator[TargetResult]:
    """From the container of that process and address; the first target is on this host."""
    api, prober, has_others = RouterClient(settings.http_address), Prober(pid, own), len(targets) > 1
    before = _read_seen(api, own) if has_others else {}
    groups = prober.multicast([one.address for one in targets])
    probed = [(one, tuple(_probe(prober, one, groups, server, reporter))) for one in targets]
    local_passed = all(one.passed for one in probed[0][1] if one.probe in ("address", "udp", "tcp"))
    seen = _read_seen(api, own) if has_others else {}
    # again, as a connection may have broken since
    report = read_report(settings)
    for target, probes in probed:
        link = _find_link(report, target.host) if target.host else None
        evidence = Evidence(
            arp=prober.knows_mac(target.address),
            local_passed=local_passed,
            link=link,
            seen=_subtract(seen.get(target.host), before.get(target.host, {})),
        )
        found = diagnose(target.host, probes, evidence)
        yield TargetResult(
            host=target.host,
            address=target.address,
            probes=probes,
            loss=found,
            notice="" if found else find_notice(link),
        )


def _probe(
    prober: Prober, target: _Target, groups: Mapping[str, ProbeResult], server: str | None, reporter: Reporter
) -> Iterator[ProbeResult]:
    reporter.progress(f"trying {target.host or 'this host'}")
    bridge = read_bridge()
    yield prober.ping(target.address)
    yield prober.udp(target.address)
    yield prober.tcp(target.address)
    if bridge is not None:
        yield prober.full_size(target.address, bridge.mtu)
    yield groups[target.address]
    if server and target.fqdn:
        yield prober.name(target.fqdn, target.address, server)


def _read_offers(answer: Mapping[str, Any]) -> Sequence[_Target | TargetResult]:
    """The addresses at which a peer answers, or why it does not."""
    host = escape_line(str(answer["nickname"] or answer["name"]))
    content = answer["content"]
    if content is None:
        reason = f"the router of {host} does not answer questions: is it another router than ours, or gone?"
    else:
        try:
            texts = (content["address"], *filter(None, [content.get("address6")]))
            cidrs, fqdn = [parse_any_cidr(str(text)) for text in texts], str(content.get("fqdn", ""))
            try:
                make_question(fqdn, 0)
            except BadName:
                fqdn = ""
            return [_Target(host=host, address=format_address(one.address), fqdn=fqdn) for one in cidrs]
        except (KeyError, UsageError):
            reason = (
                f"the router of {host} cannot answer trials: {content.get('problem', 'it does not say why')}"
            )
    loss = Loss(
        leg="peer-router",
        reason=reason,
        mend=f"weave doctor (on {quote_word(host)}); docker logs weave (there)",
    )
    return [TargetResult(host=host, address="", probes=(), loss=loss)]


def _read_seen(api: RouterClient, own: str) -> dict[str, dict[str, int]]:
    """By host, which of our packets arrived there; hosts that do not say are missing."""
    found: dict[str, dict[str, int]] = {}
    for answer in api.inquire("seen"):
        match answer["content"]:
            case {"seen": dict(seen)}:
                counts = seen.get(own, {})
                found[escape_line(str(answer["nickname"] or answer["name"]))] = {
                    str(kind): count for kind, count in counts.items() if isinstance(count, int)
                }
    return found


def _subtract(after: Mapping[str, int] | None, before: Mapping[str, int]) -> dict[str, int] | None:
    """What arrived in between; a counter that restarted counts from zero."""
    if after is None:
        return None
    if any(after.get(kind, 0) < count for kind, count in before.items()):
        return dict(after)
    return {kind: count - before.get(kind, 0) for kind, count in after.items()}


def _find_link(report: Report, host: str) -> Link | None:
    """Our direct connection to the host with this nickname or name; None if there is none."""
    for one in report["Router"]["Connections"]:
        remote = find_remote(one["Info"])
        if remote is not None and host == (remote[1] or remote[0]):
            attributes = one["Attrs"] or {}
            overlay = str(attributes["name"]) if "name" in attributes else None
            return Link(state=one["State"], overlay=overlay, reason=": ".join(find_detour(attributes) or ()))
    return None
