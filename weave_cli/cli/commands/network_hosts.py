"""Waits until hosts have applied a network's definition, and names those that have not."""

from __future__ import annotations

import re
import time
from contextlib import suppress
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, RouterError, UsageError
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.output_options import get_output
from weave_cli.deploy.router_call import call_router
from weave_cli.deploy.status import read_report
from weave_cli.net.only_networks import describe_unlisted
from weave_cli.router_api.network_calls import accept_network, list_host_copies
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.report.networks import HostCopy, describe_with_fix, to_problem

_POLL_S: Final = 0.3
_LOCAL_LIMIT_S: Final = 30.0
_BEFORE_IP_RANGES: Final = re.compile(r"0\.[0-6]\.")
#: How long to wait for other hosts, by state. Earlier releases poll every 2 s, and a plugin may be starting.
_LIMITS_S: Final[dict[str, float]] = {
    CopyState.PENDING: 10.0,
    CopyState.UNKNOWN: 3.0,
    CopyState.NO_PLUGIN: 3.0,
}


def read_hosts(name: str, *, is_local: bool = False) -> list[HostCopy]:
    """The network's state on each host, this one first; empty if the router is older than 0.6.0."""
    return call_router(lambda api: api.send(list_host_copies(name, is_local=is_local)), read_settings()) or []


def wait_for_hosts(name: str) -> None:
    """Wait a limited time for the connected hosts, and warn about each one that did not follow."""
    began = read_steady()
    try:
        hosts = read_hosts(name)
        while any(read_steady() - began < _LIMITS_S.get(host["state"], 0.0) for host in hosts):
            time.sleep(_POLL_S)
            hosts = read_hosts(name)
    except RouterError as error:  # the change itself has succeeded
        get_output().notice(f"WARNING: cannot check the other hosts: {error.message}", NoticeCode.NOT_APPLIED)
        return
    for host in hosts:
        if host["state"] not in (CopyState.READY, CopyState.EXCLUDED):
            problem = to_problem(name, host, is_local=host is hosts[0])
            get_output().notice(f"WARNING: {describe_with_fix(problem)}", NoticeCode.NOT_APPLIED)


def warn_if_ip_range_is_ignored(name: str) -> None:
    """Name the connected hosts whose release takes automatic addresses from the whole subnet."""
    with suppress(RouterError):  # the network has been created
        report = read_report(read_settings())
        versions = {report["Router"]["Name"]: report["Version"], **report.get("OtherVersions", {})}
        hosts = sorted(
            peer["NickName"] or peer["Name"]
            for peer in report["Router"]["Peers"]
            if _BEFORE_IP_RANGES.match(versions.get(peer["Name"], ""))
        )
        if hosts:
            get_output().notice(
                f"WARNING: network {name}: releases before 0.7.0 ignore --ip-range, so containers on"
                f" {', '.join(hosts)} may get other addresses. Upgrade weave there and run 'weave relaunch'.",
                NoticeCode.NOT_APPLIED,
            )


def explain_local_state(name: str) -> str:
    """Why this host does not match the definition; empty if it does, or if the router cannot tell."""
    for host in read_hosts(name, is_local=True):
        if host["state"] != CopyState.READY:
            return describe_with_fix(to_problem(name, host, is_local=True))
    return ""


def wait(*, name: str) -> None:
    networks = call_router(lambda api: api.list_networks(), read_settings())
    if all(network.name != name for network in networks):
        raise UsageError(f"no such shared network: {name}", hint="'weave network ls' lists them.")
    deadline = read_steady() + _LOCAL_LIMIT_S
    while hosts := read_hosts(name, is_local=True):
        state = hosts[0]["state"]
        if state == CopyState.READY:
            return
        if state == CopyState.EXCLUDED:
            raise describe_unlisted(name, read_report(read_settings()).get("OnlyNetworks", ()))
        if state not in (*_LIMITS_S, CopyState.FAILED, CopyState.WAITING) or read_steady() > deadline:
            raise DockerError(describe_with_fix(to_problem(name, hosts[0], is_local=True)))
        if state == CopyState.WAITING:  # otherwise the command only reads, which needs no privileges
            call_router(lambda api: api.send(accept_network(name)), read_settings())
        time.sleep(_POLL_S)
    raise RouterError(
        "the running router is an earlier version, which does not report the state of networks",
        hint="Upgrade it with 'weave relaunch'.",
    )
