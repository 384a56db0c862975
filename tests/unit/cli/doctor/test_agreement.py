"""Status points to doctor, so each problem of the verdict must have a warning or a failure there.

The samples must reach every `yield` of the verdict, so a new problem fails these tests until it has a sample,
and that sample until doctor has a finding.
"""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Callable, Iterator
from dataclasses import replace
from types import FrameType
from typing import Any, NamedTuple

import pytest

from tests.fakes.docker_engine import FakeEngine
from tests.fakes.mesh_reports import WRONG_PASSWORD, absent_host_report, mesh_report, name_of, troubled_report
from tests.fakes.placements import make_placement
from tests.unit.cli.doctor.checks.support import CONTAINER, make_context, stub
from weave_cli.cli.doctor import runner
from weave_cli.cli.doctor.checks import daemons, devices, gateway
from weave_cli.deploy.host_state import Pending
from weave_cli.diagnosis import summary
from weave_cli.diagnosis.findings import Verdict
from weave_cli.diagnosis.host_states import GONE_AFTER_S, HostCondition, list_hosts
from weave_cli.router_api.network_copies import CopyState
from weave_cli.router_api.placements import HostPlacements, format_host
from weave_cli.router_api.report.devices import DeviceProblemCode
from weave_cli.router_api.report.ipam import PauseCode
from weave_cli.router_api.report.plugin_problems import EgressFault

#: The generators of the verdict's module that yield no problems.
_OTHER_GENERATORS = {"_list_unchecked"}


class Sample(NamedTuple):
    code: str
    """The code of doctor's finding."""
    report: Any
    cause: Callable[[pytest.MonkeyPatch], dict[str, Any] | None] = lambda patch: None
    """Makes the host look as the report says, if doctor looks for itself. Returns context fields."""


def _report(**fields: Any) -> Any:
    return mesh_report(2) | fields


def _router(**fields: Any) -> Any:
    return _report(Router=mesh_report(2)["Router"] | fields)


def _ipam(*owners: int, is_reachable: bool = True, **fields: Any) -> Any:
    entries = [
        {"Token": "10.32.0.0", "Size": 8, "Peer": name_of(host), "Nickname": "", "IsKnownPeer": is_reachable}
        for host in owners
    ]
    return _report(IPAM=mesh_report(2)["IPAM"] | {"Entries": entries} | fields)


def _lose_egress(fault: EgressFault) -> Sample:
    def cause(patch: pytest.MonkeyPatch) -> None:
        patch.setattr(gateway, "list_egress_faults", lambda _: [fault])

    code = "gateway.nat" if "nat" in fault else "gateway.forwarding"
    return Sample(code, _report(PluginProblems={"EgressFaults": [fault]}), cause)


def _detach_port(patch: pytest.MonkeyPatch) -> None:
    ports = stub(list_detached=lambda: [stub(name="vethwepl1", master=0)], find_wrong_flags=lambda _: ())
    patch.setattr(devices, "WantedPorts", lambda _: ports)


def _remove_filters(patch: pytest.MonkeyPatch) -> None:
    missing = stub(device=stub(name="vethwepl1"), purpose=devices.Purpose.GATEWAY, foreign_qdisc="ingress")
    patch.setattr(devices, "read_missing_filters", lambda _: [missing])


_DEVICES = {
    DeviceProblemCode.DETACHED: ("devices.detached", _detach_port),
    DeviceProblemCode.MISSING_FILTERS: ("devices.filters", _remove_filters),
}
_HOSTS = {
    HostCondition.NOT_RESPONDING: Sample("connections.absent", troubled_report(8)),
    HostCondition.REFUSED: Sample("connections.absent", absent_host_report(refusal=WRONG_PASSWORD)),
    HostCondition.GONE: Sample("connections.absent", absent_host_report(seconds=GONE_AFTER_S)),
    HostCondition.SLOW: Sample("connections.overlay", troubled_report(8)),
}
_HOST2 = {"Name": name_of(2), "NickName": "host2", "IsLocal": False}
_USER = _HOST2 | {"Container": "db", "Network": "shop", "IsRightful": False, "IsAutomatic": True}
_EXPOSURE = {
    "Network": "shop",
    "Device": "x",
    "Addresses": [],
    "AllowFrom": [],
    "Domain": "",
    "DNSServer": "",
}
_MTU = {
    "Value": 1400,
    "IsExplicit": False,
    "Uplink": 1400,
    "HasIpv6": False,
    "LoweredFor": "",
    "Mismatches": [],
}
_OVERLAP = {"Network": "a", "Subnet": "10.9.0.0/24", "OtherNetwork": "b", "OtherSubnet": "10.9.0.0/24"}
_FULL = {"Network": "shop", "Subnet": "10.32.0.0/29", "Free": 0, "Minimum": 0, "IsRefilling": False}
_PLACED = format_host(HostPlacements((make_placement("db"),)))
_SAMPLES = [
    Sample("daemons.router", _report(Ready=False)),
    Sample("daemons.changing", _report(IsChanging=True)),
    Sample(
        "daemons.plugin",
        _report(MissingDaemons=["plugin"]),
        lambda _: {"plugin": None, "pending": [Pending("not running", missing="plugin")]},
    ),
    Sample(
        "daemons.plugin",
        _report(HangingDaemons=["plugin"]),
        lambda patch: patch.setattr(daemons, "is_plugin_listening", lambda: False),
    ),
    Sample(
        "daemons.task", _report(FailingTasks=[{"Daemon": "plugin", "Task": "events", "Error": "OSError"}])
    ),
    Sample("daemons.waiting", _report(PluginProblems={"WaitingContainers": ["db"]})),
    Sample("daemons.waiting", _report(PluginProblems={"AwaitsDocker": True})),
    *map(_lose_egress, EgressFault),
    Sample("daemons.host-address", _router(MissingAddress="192.0.2.1")),
    Sample("names.copy", _router(NameConflicts=[_HOST2 | {"Original": "10.0.0.2", "Copy": "10.0.0.3"}])),
    Sample("daemons.revoked", _router(IsAdmitted=False)),
    Sample("daemons.dns", _report(DNS={"Entries": [], "Error": "the port is in use by dnsmasq"})),
    Sample("daemons.storage", _report(Storage={"File": "db", "Disk": "vda", "FreeBytes": 0, "Error": ""})),
    *(
        Sample(_DEVICES[code][0], _report(DeviceProblems=[{"Device": "x", "Code": code}]), _DEVICES[code][1])
        for code in DeviceProblemCode
    ),
    Sample("containers.placed-twice", _report(Placements={name_of(1): _PLACED, name_of(2): _PLACED})),
    Sample("networks.overlap", _report(OverlappingNetworks=[_OVERLAP])),
    Sample("connections.kept-mtu", _router(Mtu=_MTU | {"Wanted": 1300, "Kept": 1400, "KeptBy": []})),
    Sample("connections.kept-mtu", _router(Mtu=_MTU | {"Wanted": 1300, "Kept": 0, "KeptBy": ["host2"]})),
    Sample("expose.address", _report(Exposures=[_EXPOSURE | {"Error": "no route"}])),
    Sample("daemons.addresses", _ipam(1, Refusal="it is a copy")),
    *(Sample("daemons.addresses", _ipam(1, Pause=code)) for code in PauseCode),
    Sample("daemons.unreachable-owner", _ipam(3, is_reachable=False)),
    Sample("daemons.addresses", _ipam(Paxos={"Elector": True, "KnownNodes": 1, "Quorum": 2})),
    Sample("daemons.addresses", _ipam(Paxos={"Elector": False, "KnownNodes": 0, "Quorum": 0})),
    Sample("daemons.addresses", _ipam(1, PendingAllocates=["db"])),
    Sample("daemons.network-full", _ipam(1, Reserves=[_FULL])),
    Sample(
        "containers.duplicate",
        _report(DuplicateAddresses=[{"Address": "10.32.0.1", "IsAllocated": True, "Users": [_USER]}]),
    ),
    *(
        Sample(
            f"networks.{state}",
            _report(
                NetworkProblems=[_HOST2 | {"Network": "a", "State": state, "Details": [], "Containers": []}]
            ),
        )
        for state in CopyState
    ),
    *(_HOSTS[state] for state in HostCondition if state not in (HostCondition.OK, HostCondition.CONNECTING)),
]


def _list_codes(sample: Sample, patch: pytest.MonkeyPatch) -> set[str]:
    """Run the category of the sample's code on an otherwise healthy host."""
    patch.setattr(daemons, "is_plugin_listening", lambda: True)
    patch.setattr(gateway, "has_lost_docker_rules", lambda _: False)
    patch.setattr("weave_cli.cli.doctor.checks.containers.list_unrecorded", lambda *_: ())
    patch.setattr("weave_cli.cli.doctor.checks.containers.sort_owners_first", lambda *_: ())
    context = make_context(
        report=sample.report, client=FakeEngine().client, router=CONTAINER, plugin=CONTAINER
    )
    context = replace(context, **(sample.cause(patch) or {}))
    findings = runner.run_check(sample.code.partition(".")[0], context)
    return {finding.code for finding in findings if finding.verdict >= Verdict.WARNING}


@pytest.mark.parametrize("sample", _SAMPLES, ids=lambda sample: sample.code)
def test_a_problem_of_the_verdict_has_a_finding(sample: Sample, monkeypatch: pytest.MonkeyPatch) -> None:
    assert sample.code not in _list_codes(Sample(sample.code, mesh_report(2)), monkeypatch)
    assert not summary.reach_verdict(sample.report, ()).is_healthy
    assert sample.code in _list_codes(sample, monkeypatch)


def test_the_samples_have_each_state_of_a_host() -> None:
    for state, sample in _HOSTS.items():
        assert state in {host.state for host in list_hosts(sample.report)}


def _list_yields() -> Iterator[ast.Yield | ast.YieldFrom]:
    for function in ast.parse(inspect.getsource(summary)).body:
        if isinstance(function, ast.FunctionDef) and function.name not in _OTHER_GENERATORS:
            yield from (node for node in ast.walk(function) if isinstance(node, ast.Yield | ast.YieldFrom))


def test_the_samples_have_each_problem_of_the_verdict() -> None:
    lines = set()

    def record(frame: FrameType, event: str, value: object) -> None:
        if event == "return" and frame.f_code.co_filename == summary.__file__ and isinstance(value, str):
            lines.add(frame.f_lineno)

    sys.setprofile(record)
    try:
        for sample in _SAMPLES:
            summary.reach_verdict(sample.report, ())
    finally:
        sys.setprofile(None)
    assert [ast.unparse(node) for node in _list_yields() if node.lineno not in lines] == []


def test_the_samples_have_each_part_of_the_report_that_the_verdict_reads() -> None:
    """This finds a problem that is added to the verdict without a `yield`."""
    nodes = ast.walk(ast.parse(inspect.getsource(summary)))
    read = {
        node.value for node in nodes if isinstance(node, ast.Constant)
    } & summary.Report.__annotations__.keys()
    only_for_wording = {"OnlyNetworks", "OtherVersions", "Plugin"}
    assert read - {key for sample in _SAMPLES for key in sample.report} == only_for_wording
