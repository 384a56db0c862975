"""Probe results, and the diagnosis of where on the path packets are lost."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Final, Literal

from weave_cli.base.fixes import Fix, Safe, advise, paste
from weave_cli.diagnosis.advice import advise_on_mtu
from weave_cli.diagnosis.host_states import Host
from weave_cli.router_api.report.mesh import KERNEL_OVERLAYS, FallbackCode, Router

Probe = Literal["address", "udp", "tcp", "mtu", "multicast", "name"]

#: A packet's path is: container, bridge, our router, their router, their bridge, container. In addition,
#: weaveDNS resolves names, and the plugin connects containers to the network.
Leg = Literal["plugin", "container-bridge", "router-router", "peer-router", "peer-bridge", "dns"]

DOCTOR: Final = paste(Safe.DOCTOR)
CHECK_CONNECTIONS: Final = DOCTOR + paste(Safe.STATUS, "connections")
_CHECK_BRIDGE: Final = DOCTOR + paste(Safe.LIST_FORWARD_RULES)
_ON_BOTH: Final = advise("on both hosts")


@dataclass(frozen=True, slots=True, kw_only=True)
class ProbeResult:
    """The outcome of one probe; `detail` is its duration or its error."""

    probe: Probe
    passed: bool
    detail: str


@dataclass(frozen=True, slots=True, kw_only=True)
class RouterLink:
    """Our router's connection to a peer; overlay is None while none works."""

    state: str
    overlay: str | None
    reason: str = ""
    """Which kernel overlay is not used, and why."""
    fallback_code: FallbackCode | None = None


@dataclass(frozen=True, slots=True, kw_only=True)
class Evidence:
    """Facts about a path that, with the probe results, show where packets are lost."""

    arp: bool
    """The target's MAC address was resolved."""
    local_passed: bool
    """Packets pass between containers on this host."""
    link: RouterLink | None = None
    """Our connection to the peer; None for a peer without a direct connection."""
    received: Mapping[str, int] | None = None
    """How many of our packets arrived at the peer, by kind; None if it does not report that."""
    router: Router | None = None
    """Our router's report, for advice that depends on its settings."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Loss:
    """Where packets are lost, the evidence, and what to do."""

    leg: Leg
    reason: str
    fix: Fix


@dataclass(frozen=True, slots=True, kw_only=True)
class TargetResult:
    """All results for one target; host is its nickname, empty for this host."""

    host: str
    address: str
    probes: tuple[ProbeResult, ...]
    loss: Loss | None = None
    notice: str = ""
    """A warning about a path that works, but is degraded."""
    network: str = ""
    """The name of a shared network; empty for the automatic network."""
    skipped: str = ""
    """Why a host was not probed, and how it was judged instead."""


def diagnose(host: str, probes: Sequence[ProbeResult], evidence: Evidence) -> Loss | None:
    """Determine where packets are lost; None if all probes passed.

    `host` is the peer's nickname, or empty for this host.
    """
    failed = {result.probe for result in probes if not result.passed}
    if not failed:
        return None
    if failed == {"name"}:
        return Loss(
            leg="dns",
            reason=next(result.detail for result in probes if result.probe == "name"),
            fix=DOCTOR + paste(Safe.STATUS, "dns"),
        )
    return _diagnose_peer(host, failed, evidence) if host else _diagnose_local(failed, evidence)


def explain_lost_replies(host: str) -> Loss:
    """The diagnosis if all probes pass, except for the pings that the peer sends back."""
    return Loss(
        leg="router-router",
        reason=f"single packets reach {host}, but replies to its pings are lost",
        fix=paste(Safe.RELAUNCH) + DOCTOR + _ON_BOTH,
    )


def _diagnose_local(failed: set[Probe], evidence: Evidence) -> Loss:
    if "address" in failed and not evidence.arp:
        reason = "no frames pass between two containers on this host"
    elif failed & {"address", "udp", "tcp"}:
        reason = "frames pass between containers on this host, but a local firewall rule drops IP packets"
    elif "mtu" in failed:
        reason = "full-size packets do not pass between containers on this host"
    else:
        reason = "multicast does not pass between containers on this host"
    return Loss(leg="container-bridge", reason=reason, fix=_CHECK_BRIDGE)


def _diagnose_peer(host: str, failed: set[Probe], evidence: Evidence) -> Loss:
    link = evidence.link
    basics = failed & {"address", "udp", "tcp"}
    if basics and not evidence.local_passed:
        return _diagnose_local(failed, evidence)
    if basics and link is not None and (link.state != "established" or link.overlay is None):
        cause = "no UDP packets get through" if link.overlay is None else link.state
        reason = f"the connection to {host} carries no traffic: {cause}"
        return Loss(leg="router-router", reason=reason, fix=CHECK_CONNECTIONS)
    path = _describe_path(link)
    if basics:
        return _diagnose_from_counters(host, path, evidence)
    if "mtu" in failed:
        return Loss(
            leg="router-router",
            reason=f"small packets reach {host} via {path}, but full-size packets do not",
            fix=advise_on_mtu(router=evidence.router),
        )
    arrived = (evidence.received or {}).get("multicast", 0)
    reason = (
        f"multicast reaches {host}, but the reply is lost" if arrived else f"multicast does not reach {host}"
    )
    return Loss(leg="router-router", reason=f"{reason}, via {path}", fix=DOCTOR + _ON_BOTH)


def _describe_path(link: RouterLink | None) -> str:
    if link is None or link.overlay is None:
        return "other hosts"
    # An overlay that a host lacks makes the path slower, but explains no loss.
    if not link.reason or link.fallback_code in (FallbackCode.NO_WIREGUARD, FallbackCode.NOT_OFFERED):
        return f"overlay {link.overlay}"
    return f"overlay {link.overlay} ({link.reason})"


def _diagnose_from_counters(host: str, path: str, evidence: Evidence) -> Loss:
    received = evidence.received
    if received is None:
        return Loss(
            leg="peer-router",
            reason=f"the router of {host} does not report which packets arrived",
            fix=DOCTOR + advise(f"on {host}"),
        )
    if not sum(received.values()):
        reason = f"none of our packets reached {host} via {path}"
        return Loss(leg="router-router", reason=reason, fix=CHECK_CONNECTIONS + _ON_BOTH)
    if not evidence.arp:
        reason = f"our frames reached {host}, but its replies do not come back via {path}"
        return Loss(leg="router-router", reason=reason, fix=DOCTOR + advise(f"on {host}"))
    if not any(count for kind, count in received.items() if kind != "arp"):
        reason = f"frames reach {host}, but IP packets do not: a firewall rule there drops them"
    else:
        reason = f"only some packets reach {host} or get a reply: a firewall rule there drops the others"
    return Loss(
        leg="peer-bridge",
        reason=reason,
        fix=_CHECK_BRIDGE + advise(f"on {host}"),
    )


def judge_by_heartbeats(nickname: str, host: Host | None) -> TargetResult:
    """Return the result for a host with `--only-networks`, which accepts no probes.

    host: its state, as `weave status` shows it; None if it has just left the mesh.
    """
    skipped = "it has --only-networks, so only the heartbeats of its connection are checked"
    result = TargetResult(host=nickname, address="", probes=(), skipped=skipped)
    if host is None or not host.path:
        cause = f": {host.reason or host.state}" if host else ""
        reason = f"no heartbeats pass between this host and {nickname}{cause}"
        loss = Loss(leg="router-router", reason=reason, fix=CHECK_CONNECTIONS)
        return replace(result, loss=loss)
    return replace(result, skipped=f"{skipped}; they pass ({host.path})")


def find_notice(link: RouterLink | None) -> str:
    """Return a warning for a path that works but is slow, or an empty string."""
    if (
        link is None
        or link.overlay in (None, *KERNEL_OVERLAYS)
        or link.fallback_code is FallbackCode.NOT_OFFERED
    ):
        return ""
    return f"slow, via {link.overlay}: {link.reason}" if link.reason else ""
