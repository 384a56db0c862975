"""Real routers on broken, congested and lossy links."""

from __future__ import annotations

import re
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from uuid import uuid4

import pytest

from tests.kernel.harness import members
from tests.kernel.harness.datapath_traffic import exchange, stream
from tests.kernel.harness.members import report
from tests.kernel.harness.namespaces import Underlay
from tests.kernel.harness.passwords import connections, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router


@contextmanager
def full_mesh(underlay: Underlay, directory: Path, *, is_encrypted: bool) -> Iterator[list[Router]]:
    routers = [Router(underlay.host(), directory / name, is_forked=True) for name in ("one", "two", "three")]
    underlay.disable_gso()
    with ExitStack() as stack:
        for router in routers:
            options = [password_option(router, "a long enough password")] if is_encrypted else []
            router.start(*options, routers[0].host.address)
            stack.callback(router.kill)
        wait_for_mesh(routers)
        yield routers


def wait_for_mesh(routers: list[Router]) -> None:
    eventually(
        lambda: all(connections(router).count("established") == 2 for router in routers),
        lambda: logs_of(*routers),
    )


def list_silent(router: Router) -> list[str]:
    return [peer["NickName"] for peer in report(router)["Router"]["SilentPeers"]]


@pytest.mark.parametrize("is_encrypted", [False, pytest.param(True, marks=pytest.mark.night)])
@pytest.mark.acts("treat a host as unreachable", "close a broken connection")
def test_broken_link_is_bypassed_but_an_outage_ends_no_connection(
    underlay: Underlay, tmp_path: Path, is_encrypted: bool
) -> None:
    with full_mesh(underlay, tmp_path, is_encrypted=is_encrypted) as routers:
        one, two, three = routers
        client, server = one.host.container(), two.host.container()
        exchange(client, server, "10.32.2.1")
        logged = len(one.log())
        two.host.cut()
        eventually(lambda: list_silent(one) == ["host2"], one.log)
        time.sleep(6)  # longer than a bypass takes
        two.host.heal()
        eventually(lambda: not any(map(list_silent, routers)), one.log)
        exchange(client, server, "10.32.2.1")
        assert "shutting down" not in one.log()[logged:]

        one.host.cut_from(two.host)
        eventually(lambda: list_silent(one), one.log)
        eventually(lambda: not list_silent(one) and not list_silent(two), lambda: logs_of(one, two))
        exchange(client, server, "10.32.2.1")
        assert connections(three).count("established") == 2
        one.host.heal_from(two.host)
        wait_for_mesh(routers)
        exchange(client, server, "10.32.2.1")


def read_tcp(router: Router, field: str) -> float:
    """The highest value that `ss` shows for the router's connections."""
    text = router.host.run("ss -tin state established ( sport = 6783 or dport = 6783 )")
    return max(map(float, re.findall(rf"\b{field}:([\d.]+)", text)), default=0)


def gossip(router: Router) -> None:
    assert router.ask("PUT", f"/realm/{uuid4().hex}")[0] == 200


@pytest.mark.parametrize("has_dialled", [True, False], ids=["sender has dialled", "sender has accepted"])
@pytest.mark.acts("redial a silent connection")
def test_connection_is_replaced_if_short_stalls_add_up_to_a_long_backoff(
    underlay: Underlay, tmp_path: Path, has_dialled: bool
) -> None:
    """Between the stalls, only the other host sends data. That ends the silence, but not the backoff."""
    one, two = (Router(underlay.host(), tmp_path / name, is_forked=True) for name in ("one", "two"))
    listener, dialler = (two, one) if has_dialled else (one, two)
    replaced = "a new connection replaces it"

    def is_replaced() -> bool:
        return replaced in one.log()

    with ExitStack() as stack:
        for router, targets in ((listener, []), (dialler, [listener.host.address])):
            router.start(password_option(router, "a long enough password"), *targets)
            stack.callback(router.kill)
        eventually(lambda: "established" in connections(one), one.log)
        eventually(lambda: read_tcp(two, "lastsnd") > 1500, two.log)
        one.host.cut()
        gossip(one)
        eventually(lambda: read_tcp(one, "rto") > 6000, one.log)
        received = read_tcp(one, "bytes_received")
        one.host.heal()
        gossip(two)
        eventually(lambda: read_tcp(one, "bytes_received") != received, one.log)
        eventually(lambda: not read_tcp(two, "unacked"), two.log)  # or it would back off too
        one.host.cut()
        gossip(one)  # on a slow machine, the first message has got through
        eventually(lambda: read_tcp(one, "rto") > 12000 or is_replaced(), one.log)
        one.host.heal()
        for _ in range(20):  # silence would be another reason for a replacement
            if not is_replaced():
                gossip(two)
                time.sleep(1)
        time.sleep(2)  # the replacement must stay
        assert one.log().count(replaced) == 1, logs_of(one, two)
        eventually(lambda: "established" in connections(one), lambda: logs_of(one, two))


@pytest.mark.acts("redial a silent connection")
def test_stalled_connection_to_a_member_that_is_not_a_target_is_replaced(
    router: Callable[..., Router],
) -> None:
    """The home's NAT forgets the mapping of the connection."""
    server, home = router(), router()
    home.host.run("iptables -t raw -A PREROUTING -p tcp --dport 6783 --syn -j DROP")
    server.start(password_option(server, "a long enough password"))
    members.join(home, server)
    members.wait_for_mesh(server, home)
    assert home.ask("POST", f"/forget?peer={server.host.address}")[0] == 200
    home.stop()
    members.start(home, "--resume")
    members.wait_for_mesh(server, home)
    assert not report(home)["Router"]["Targets"]

    port = home.host.run("ss -Htn state established dport = 6783").split()[2].rpartition(":")[2]
    home.host.run(f"iptables -t raw -A PREROUTING -p tcp --dport {port} -j DROP")
    gossip(home)
    replaced, refused = "a new connection replaces it", "another router has this address"
    eventually(lambda: replaced in home.log() or refused in home.log(), home.log, timeout_s=60)
    assert refused not in home.log()
    members.wait_for_mesh(server, home)


@pytest.mark.night
def test_full_queue_does_not_make_a_host_unreachable(underlay: Underlay, tmp_path: Path) -> None:
    with full_mesh(underlay, tmp_path, is_encrypted=True) as routers:
        one, two, _ = routers
        client, server = two.host.container(), one.host.container()
        underlay.run_in(client, "ip route replace 10.32.0.0/16 dev eth0 congctl cubic")  # BBR fills no queue
        underlay.run_in(underlay.router, "tc qdisc add dev h1 root tbf rate 5mbit burst 16k latency 1500ms")
        with stream(client, server, "10.32.1.1"):
            two.host.run(f"ping -q -w 50 {one.host.address}")
        assert logs_of(*routers).count("no response") == 0


@pytest.mark.night
def test_packet_loss_ends_no_connection(underlay: Underlay, tmp_path: Path) -> None:
    with full_mesh(underlay, tmp_path, is_encrypted=False) as routers:
        one, two, _ = routers
        client, _ = one.host.container(), two.host.container()
        underlay.run_in(client, "ping -c 3 10.32.2.1")
        ended = logs_of(*routers).count("shutting down")
        loss = "-m statistic --mode random --probability 0.1"
        underlay.run_in(underlay.router, f"iptables -w -A FORWARD {loss} -j DROP")
        underlay.run_in(client, "ping -q -i 0.2 -w 60 10.32.2.1")
        assert logs_of(*routers).count("shutting down") == ended
