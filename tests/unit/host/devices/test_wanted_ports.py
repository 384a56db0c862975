"""Which ports count as cut off from weave's bridges."""

from weave_cli.host.devices.wanted_ports import WantedPorts
from weave_cli.host.netlink.links import Link


def test_a_probe_that_is_being_deleted_is_not_a_detached_container():
    container, probe = (
        Link(index=index, name=name, kind="veth", mac="", mtu=1376, is_up=True, master=None, namespace=index)
        for index, name in enumerate(("vethwl493b10337", "vethwlt4711a"), 1)
    )
    assert WantedPorts([container, probe]).list_detached() == [container]
