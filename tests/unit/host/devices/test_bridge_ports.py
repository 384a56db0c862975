from __future__ import annotations

import pytest
from pytest_mock import MockerFixture

from weave_cli.base.errors import HostError
from weave_cli.cli.doctor.checks.host import check_kernel
from weave_cli.host.devices.bridge_ports import isolate_port
from weave_cli.host.netlink.links import Link

_PORT = Link(index=7, name="weave-vxlan", kind="vxlan", mac="", mtu=1450, is_up=False, master=3)


def test_kernel_without_isolated_ports_is_refused_with_the_reason(mocker: MockerFixture) -> None:
    """Kernels before 4.18 ignore the request and do not report the attribute."""
    mocker.patch("weave_cli.host.devices.bridge_ports.set_port")
    mocker.patch("weave_cli.host.devices.bridge_ports.guard_port")
    mocker.patch("weave_cli.host.devices.bridge_ports.get_link", return_value=_PORT)
    with pytest.raises(HostError, match="this kernel has no isolated bridge ports") as caught:
        isolate_port(_PORT)
    assert caught.value.hint == "Use Linux 4.18 or newer."
    finding = [*check_kernel("4.15.0-20-generic", {"vxlan": caught.value})][-1]
    assert (finding.code, str(finding.fix)) == ("kernel.vxlan", f"# {caught.value.hint}")
