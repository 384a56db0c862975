"""Connection targets of real routers: changed later, unreachable, or incompatible."""

from tests.kernel.harness.passwords import connections, logs_of
from tests.kernel.harness.programs import eventually


def test_targets_are_replaced_and_a_forgotten_peer_stays_connected(router):
    one, two, three = routers = router(), router(), router()
    for each in routers:
        each.start("--no-discovery")
    for target in (two.host.address, f"{three.host.address}:6783"):
        assert one.ask("POST", f"/connect?peer={target}")[0] == 200
    eventually(lambda: connections(one).count("established") == 2, one.log)
    assert one.ask("POST", f"/connect?replace=true&peer={two.host.address}")[0] == 200
    assert one.ask("GET", "/status/targets")[1].split() == [two.host.address]
    assert one.ask("POST", f"/forget?peer={two.host.address}")[0] == 200
    assert one.ask("GET", "/status/targets")[1] == ""
    assert connections(one).count("established") == 2
    two.stop()
    eventually(lambda: two.host.address not in connections(one), lambda: connections(one))


def test_unreachable_peer_is_shown_with_a_reason_and_connects_later(router):
    one, late, absent = router(), router(), router()
    one.host.run(f"ip route add unreachable {absent.host.address}")
    one.start(late.host.address, absent.host.address)
    for reason in ("connection refused, retry: ", "no route to host"):
        eventually(lambda reason=reason: reason in connections(one), lambda: connections(one))
    late.start()
    eventually(lambda: "established" in connections(late), lambda: logs_of(one, late))


def test_peer_with_another_range_is_refused_and_both_report_why(router):
    one, two = router(), router()
    one.start()
    two.start("--ipalloc-range=10.50.0.0/16")
    for each in (one, two):
        assert each.ask("POST", "/ip/c")[0] == 200
    assert two.ask("POST", f"/connect?peer={one.host.address}")[0] == 200
    reason = "Incompatible IP allocation ranges (received: 10.32.0.0/12, ours: 10.50.0.0/16)"
    eventually(lambda: reason in connections(two), two.log)
    eventually(lambda: "established" not in connections(one), one.log)
    eventually(lambda: "incompatible ip allocation ranges" in one.log().lower(), one.log)
