"""Hosts at home, behind real masquerading gateways, and a public server."""

from __future__ import annotations

import subprocess
from collections.abc import Callable

import pytest

from tests.kernel.harness import members
from tests.kernel.harness.diagnosis import read, status, wait_for_link, wait_for_note, wait_until_healthy
from tests.kernel.harness.homes import Home, share_public_address
from tests.kernel.harness.namespaces import Underlay
from tests.kernel.harness.passwords import PASSWORD, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router

both_modes = pytest.mark.parametrize("is_encrypted", [False, True], ids=["plain", "joined"])


def start(router: Router, is_encrypted: bool, *arguments: str) -> None:
    (members.start if is_encrypted else Router.start)(router, *arguments)


def form_mesh(is_encrypted: bool, server: Router, *others: Router) -> None:
    password_option(server, PASSWORD)
    start(server, is_encrypted)
    for other in others:
        if is_encrypted:
            members.join(other, server)
        else:
            other.start(server.host.address)


def wait_for_ping(container: str, target: Router) -> None:
    command = f"ip netns exec {container} ping -c1 -W1 -s1200 10.32.{target.host.number}.1".split()
    eventually(
        lambda: subprocess.run(command, check=False, capture_output=True).returncode == 0,
        lambda: logs_of(target),
        timeout_s=90,
    )


@both_modes
@pytest.mark.acts("dial other hosts")
def test_two_hosts_at_home_connect_directly_and_outlast_the_uplink(
    underlay: Underlay, router: Callable[..., Router], is_encrypted: bool
) -> None:
    routers = server, one, two = router(), router(), router()
    home = Home(underlay)
    home.move_in(one.host, 2)
    home.move_in(two.host, 3)
    form_mesh(is_encrypted, *routers)
    rented, container, _ = (each.host.container() for each in routers)
    wait_for_link(one, two.host.address)
    if not is_encrypted:
        wait_for_note(one, f"this host is behind NAT ({home.public})")
        wait_for_note(server, f"host3 is behind NAT ({home.public})")
    wait_until_healthy(*routers)

    for number in (1, 77):  # the same public address, then another one
        home.restart(number)
        wait_for_ping(rented, one)
        wait_for_ping(rented, two)
        wait_for_link(server, home.public)
        wait_until_healthy(*routers)

    home.gateway.cut()
    eventually(lambda: "not responding" in status(one), one.log)
    wait_for_ping(container, two)
    for each in (one, two):
        each.kill()
    for each in (one, two):
        start(each, is_encrypted, "--resume")
    wait_for_link(one, two.host.address)
    wait_for_ping(container, two)

    home.gateway.heal()
    wait_until_healthy(*routers)
    wait_for_ping(container, server)


@both_modes
def test_hosts_in_different_homes_are_relayed(
    underlay: Underlay, router: Callable[..., Router], is_encrypted: bool
) -> None:
    routers = _, one, two, far = router(), router(), router(), router()
    home = Home(underlay)
    home.move_in(one.host, 2)
    home.move_in(two.host, 3)
    Home(underlay).move_in(far.host, 2)
    form_mesh(is_encrypted, *routers)
    *_, container = (each.host.container() for each in routers)
    wait_for_link(one, two.host.address)
    wait_for_note(far, "host2 and this host are behind different NATs, so host1 relays")
    wait_for_ping(container, one)
    wait_for_ping(container, two)
    wait_until_healthy(*routers)


@both_modes
def test_another_mesh_at_the_private_address_is_left_alone(
    underlay: Underlay, router: Callable[..., Router], is_encrypted: bool
) -> None:
    server, one, two, foreign = router(), router(), router(), router()
    first, second = Home(underlay), Home(underlay)
    share_public_address(underlay, first, second)
    first.move_in(one.host, 2)
    first.move_in(foreign.host, 3)
    second.move_in(two.host, 3)
    password_option(foreign, "another password")
    start(foreign, is_encrypted)
    form_mesh(is_encrypted, server, one, two)
    eventually(lambda: "before introduction" in foreign.log(), lambda: logs_of(one, foreign))
    wait_for_note(one, "behind the same NAT, but it does not respond at 192.168.1.3")
    two.host.container()
    wait_for_ping(one.host.container(), two)
    wait_until_healthy(server, one, two)
    assert "connection introduced" not in foreign.log()
    assert status(foreign) == "OK  this host is the only one"


@pytest.mark.refrains("dial other hosts")
def test_no_discovery_and_host_are_respected(underlay: Underlay, router: Callable[..., Router]) -> None:
    routers = server, one, bound, hidden = router(), router(), router(), router()
    home = Home(underlay)
    for each in routers[1:]:
        home.move_in(each.host, each.host.number)
    bound.host.run("ip addr add 192.168.1.33/24 dev eth0")
    form_mesh(False, server, one)
    hidden.start("--no-discovery", server.host.address)
    bound.start("--host=192.168.1.33", server.host.address)
    wait_for_link(one, "192.168.1.33")
    wait_for_note(hidden, "host3 and this host are behind the same NAT, but discovery is off")
    wait_until_healthy(*routers)
    announced = [peer["Own"] for peer in read(server)["Router"]["NatPeers"]]
    assert announced == [["192.168.1.2"], ["192.168.1.33"], []]
    assert "->[192.168.1." not in hidden.log()


def test_forwarded_ports_give_a_direct_path(underlay: Underlay, router: Callable[..., Router]) -> None:
    routers = server, one, two, far = router(), router(), router(), router()
    home = Home(underlay)
    home.move_in(one.host, 2)
    home.move_in(two.host, 3)
    home.forward_to(one.host)
    Home(underlay).move_in(far.host, 9)
    form_mesh(False, *routers)
    wait_for_link(far, home.public)
    wait_for_link(one, two.host.address)
    wait_for_note(server, "host3 is behind NAT")
    for container in [each.host.container() for each in routers]:
        for target in routers:
            wait_for_ping(container, target)
    wait_until_healthy(*routers)
