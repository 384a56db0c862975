"""The MTU that status and doctor advise for a path that drops large packets or fragments."""

import pytest

from tests.fakes.mesh_reports import mesh_report
from weave_cli.diagnosis.host_states import list_hosts
from weave_cli.diagnosis.mesh import check_connections
from weave_cli.router.datapath.forwarder.sleeve_packets import path_overhead
from weave_cli.router_api.report.mesh import FallbackCode
from weave_cli.router_api.report.mtu import MtuReport


def advise(mtu, *paths, overlay="vxlan", ipv6=False, has_ipv6=False, narrowest=None):
    """Return the only fix of both commands. `paths`: the largest IP packet that each path carries."""
    report = mesh_report(len(paths) + 1)
    router = report["Router"]
    router["Encryption"] = is_sealed = overlay == "wireguard"
    for connection, path in zip(router["Connections"], paths, strict=True):
        connection["Attrs"] = {"name": "sleeve", "mtu": path - path_overhead(is_sealed) - 20 * ipv6}
        connection["Fallback"] = {"Overlay": overlay, "Reason": "", "Code": FallbackCode.BLACK_HOLE}
        connection["Encrypted"] = is_sealed
        if ipv6:
            connection["Address"] = "[fd00::2]:6783"
    router["Mtu"] = MtuReport(
        Value=mtu,
        IsExplicit=False,
        Uplink=1450,
        Narrowest=narrowest or mtu,
        HasIpv6=has_ipv6,
        LoweredFor="",
        KeptBy=[],
        Mismatches=[],
    )
    findings = check_connections(router)
    (fix,) = {str(each.fix) for each in (*list_hosts(report), *findings) if each.fix}
    return fix.partition(", run: ")[2] or fix


@pytest.mark.parametrize(
    ("overlay", "ipv6", "expected"),
    [("vxlan", False, 1230), ("vxlan", True, 1210), ("wireguard", False, 1170), ("wireguard", True, 1150)],
)
def test_a_path_of_1280_bytes(overlay, ipv6, expected):
    measured = f"WEAVE_MTU={expected} weave relaunch"
    assert advise(1280, 1280, overlay=overlay, ipv6=ipv6).startswith(measured)
    assert advise(1280, 1500, overlay=overlay, ipv6=ipv6, narrowest=expected).startswith(measured)
    guessed = f"WEAVE_MTU={expected} weave relaunch  # if large packets are still lost, try less"
    assert advise(1280, 1500, overlay=overlay, ipv6=ipv6).startswith(guessed)


def test_the_narrowest_of_several_paths_counts():
    assert advise(1450, 1400, 1360, 1500).startswith("WEAVE_MTU=1310 ")


def test_no_mtu_is_advised_if_none_can_help():
    assert advise(1230, 1500).startswith("# find what drops large packets")
    assert advise(1450, 1300, has_ipv6=True).startswith("# let IP fragments pass")
