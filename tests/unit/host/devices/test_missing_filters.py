"""What happens on a kernel without tc filters."""

import errno
from unittest.mock import DEFAULT, Mock

import pytest

from weave_cli.base.errors import HostError
from weave_cli.host.devices import exposure_link, port_guard

_UNSUPPORTED = OSError(errno.ENOENT, "no such qdisc")


@pytest.mark.guarantees("Without `tc` filters in the kernel, `weave expose --network` is refused.")
def test_an_exposure_is_refused_before_its_interface_is_up(mocker):
    names = "get_bridge find_link get_link list_addresses attach_filters set_link".split()
    kernel = mocker.patch.multiple(exposure_link, **dict.fromkeys(names, DEFAULT))
    kernel["attach_filters"].side_effect = _UNSUPPORTED
    with pytest.raises(HostError, match="this kernel has no tc filters"):
        exposure_link.ensure_exposure_link(Mock(cidrs=()))
    assert not kernel["set_link"].called


@pytest.mark.guarantees("the router logs a warning")
def test_a_port_without_its_filter_causes_one_warning(mocker, caplog):
    mocker.patch.multiple(port_guard, add_filter=Mock(side_effect=_UNSUPPORTED), set_port=DEFAULT)
    port_guard._warn_once.cache_clear()
    for _ in range(2):
        port_guard.guard_port(Mock(kind="veth", alias=""))
    (record,) = caplog.records
    assert record.levelname == "WARNING" and "sch_ingress and cls_bpf" in record.message
