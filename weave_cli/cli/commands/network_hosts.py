"""Waits until hosts have applied a network's definition, and names those that have not."""

from __future__ import annotations

import time
from typing import Final

from weave_cli.base.clock import read_steady
from weave_cli.base.error_codes import NoticeCode
from weave_cli.base.errors import DockerError, RouterError, UsageError
from weave_cli.base.settings import read_settings
from weave_cli.cli.framework.output_options import get_output
from weave_cli.diagnosis.networks import describe_with_fix
from weave_cli.local.router_call import call_router
from weave_cli.local.status import read_report
from weave_cli.net.only_networks import describe_unlisted
from weave_cli.router_api.network_calls import accept_network, list_host_copies
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.report.networks import HostCopy, to_problem

_POLL_S: Final = 0.3
_LOCAL_LIMIT_S: Final = 30.0
#: How long to wait for other hosts, by state. A router or plugin may be starting.
_LIMITS_S: Final[dict[str, float]] = {
    CopyState.PENDING: 10.0,
    CopyState.UNKNOWN: 3.0,
    CopyState.NO_PLUGIN: 3.0,
}


def read_hosts(name: str, *, is_local: bool = False) -> list[HostCopy]:
    """The network's state on each host, this one first."""
    return call_router(lambda api: api.send(list_host_copies(name, is_local=is_local)), read_settings())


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


def explain_local_state(name: str) -> str:
    """Why this host does not match the definition; empty if it does."""
    for host in read_hosts(name, is_local=True):
        if host["state"] != CopyState.READY:
            return describe_with_fix(to_problem(name, host, is_local=True))
    return ""


def wait(*, name: str) -> None:
    networks = call_router(lambda api: api.list_networks(), read_settings())
    if all(network.name != name for network in networks):
        raise UsageError(f"no such shared network: {name}", hint="'weave network ls' lists them.")
    deadline = read_steady() + _LOCAL_LIMIT_S
    while True:
        hosts = read_hosts(name, is_local=True)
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
