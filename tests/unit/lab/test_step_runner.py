"""The runner of the random steps fails on invented faults, and accepts an error only with its cause."""

from contextlib import nullcontext
from dataclasses import replace

import pytest

from tests.placements import Placement
from tests.unit.lab.sample_hosts import DB, FAR, WEB, make_host, running, stopped
from tests.unit.lab.scripted_lab import ScriptedLab

SUBNETS = {"blog": "10.48.0.0/28", "wiki": "10.48.0.16/28"}
BLOCKS = {"blog": "10.32.1.0/28", "wiki": "10.32.2.0/28"}

RUN = "host1$ docker run -d --name c1 --net weave busybox"
RUN_FIXED = "host1$ docker run -d --name c1 --net weave --ip 10.32.0.40 busybox"
RUN_PROXIED = "host1$ docker -H unix:///run/weave/weave.sock run -d --name c1 busybox"
RUN_ON_BLOG = "host1$ docker run -d --rm --name x1 --net blog busybox"
REMOVE = "host1$ weave network rm blog"
RECREATE = f"{REMOVE} && weave network create --subnet 10.48.0.0/28 blog"
WIDEN = f"{REMOVE} && weave network create --subnet 10.48.0.0/27 blog"

TRACEBACK = "Traceback (most recent call last):\n  File \"x.py\", line 1\nKeyError: 'Id'"
NO_ROUTER = "IpamDriver.RequestAddress: the weave router is not running"
NO_PLUGIN = "dial unix /run/docker/plugins/weavemesh.sock: connect: connection refused"
NO_PROXY = "Cannot connect to the Docker daemon at unix:///run/weave/weave.sock."
NO_ENGINE = "Cannot connect to the Docker daemon at unix:///var/run/docker.sock."
UNREACHABLE = "cannot get address 10.32.0.40: it belongs to host2, which is unreachable"
RETURNING = "address 10.48.0.1 may be in use on host2, which has only just returned"


def kill(number, name):
    return f"host{number}$ kill -KILL $(docker inspect -f '{{{{.State.Pid}}}}' {name})"


def make_hosts(*containers, **changes):
    """The containers are on host1. All hosts have both changing networks."""
    networks = {name: Placement.parse(subnet, BLOCKS[name]) for name, subnet in SUBNETS.items()}
    hosts = (make_host(1, *containers), make_host(2, FAR), make_host(3))
    return [replace(host, networks=networks, subnets=SUBNETS, **changes) for host in hosts]


def assert_refusal_fails(steps, error, hosts=None):
    with pytest.raises(AssertionError, match="refused without a reason"):
        ScriptedLab(hosts or make_hosts(DB)).play(steps, error)


RUN_ON_THIRD = RUN_ON_BLOG.replace("1", "3")
REMOVE_IN_USE = f"{REMOVE}\n& {RUN_ON_BLOG.replace('1', '2')}"
#: An error, steps that explain it, and similar steps that do not.
CAUSES = [
    (NO_ROUTER, f"{RUN}\n& {kill(1, 'weave')}", f"{RUN}\n& {kill(3, 'weave')}"),
    (NO_ROUTER, f"{RUN}\n& host1! kill-engine", f"{RUN}\n& {kill(1, 'weaveproxy')}"),
    (NO_PLUGIN, f"{RUN}\n& {kill(1, 'weaveplugin')}", f"{RUN}\n& {kill(1, 'weave')}"),
    (NO_PROXY, f"{RUN_PROXIED}\n& {kill(1, 'weaveproxy')}", f"{RUN_PROXIED}\n& {kill(3, 'weaveproxy')}"),
    ("network weave not found", f"{RUN}\n& host1$ weave stop", f"{RUN}\n& host1! reboot"),
    (NO_ENGINE, f"{RUN}\n& host1! reboot", f"{RUN}\n& host2! reboot"),
    (
        'destination "a1:/tmp" must be a directory',
        "host1$ sleep 3 | docker cp - a1:/tmp\n& host1! kill-engine",
        "host1$ sleep 3 | docker cp - a1:/tmp\n& host2! kill-engine",
    ),
    (UNREACHABLE, f"host2! isolate\n{RUN_FIXED}", f"host3! isolate\n{RUN_FIXED}"),
    (UNREACHABLE, f"host1! isolate\n{RUN_FIXED}", f"host1! isolate\nhost1! heal\n{RUN_FIXED}"),
    (UNREACHABLE, f"{RUN_FIXED}\n& {kill(2, 'weave')}", f"{RUN_FIXED}\n& {kill(2, 'weaveplugin')}"),
    (RETURNING, f"host2! isolate\nhost2! heal\n{RUN_ON_BLOG}", f"host3! isolate\nhost3! heal\n{RUN_ON_BLOG}"),
    ("address 10.32.0.40/26 already in use", RUN_FIXED, RUN_FIXED.replace(".40", ".5")),
    ("address 10.32.0.40/26 already in use", RUN_FIXED, RUN),
    (
        "address 10.32.0.5 is in use by a1 of this host",
        RUN_FIXED.replace(".40", ".5"),
        "host1$ docker start a1",
    ),
    (
        "network blog not found",
        f"{RUN_ON_BLOG}\n& host2$ weave network rm blog",
        f"{RUN_ON_BLOG}\n& host2$ weave network rm wiki",
    ),
    (
        "network blog already exists, with subnet 10.48.0.0/28",
        f"{RECREATE}\n& {RECREATE.replace('host1', 'host2')}",
        f"{RECREATE}\n& host2$ weave network rm wiki",
    ),
    (
        "network blog has containers on host2",
        REMOVE_IN_USE,
        f"{REMOVE}\n& {RUN_ON_THIRD}",
    ),
    (
        "network blog has containers on host2, host3",
        f"{RUN_ON_THIRD}\n& host3! restart-engine\n{REMOVE_IN_USE}",
        f"{RUN_ON_THIRD}\n& host1! restart-engine\n{REMOVE_IN_USE}",
    ),
    ("subnet 10.48.0.0/27 overlaps with 10.48.0.16/28 of another network", WIDEN, RECREATE),
]


@pytest.mark.parametrize(("error", "cause", "unrelated"), CAUSES)
def test_an_error_is_excused_only_by_its_cause(error, cause, unrelated):
    ScriptedLab(make_hosts(DB)).play(cause, error)
    assert_refusal_fails(unrelated, error)


@pytest.mark.parametrize("steps", sorted({cause for _, cause, _ in CAUSES}))
def test_a_cause_excuses_no_other_error(steps):
    assert_refusal_fails(steps, "permission denied")


def test_only_an_outdated_subnet_of_its_own_host_is_in_the_way():
    error = "subnet 10.48.0.32/28 overlaps with 10.48.0.0/26 of another network"
    first, *others = make_hosts()
    hosts = [replace(first, subnets={**SUBNETS, "wiki": "10.48.0.0/26"}), *others]
    ScriptedLab(hosts).play("host1$ weave network create --subnet 10.48.0.32/28 news", error)
    assert_refusal_fails("host2$ weave network create --subnet 10.48.0.32/28 news", error, hosts)


def test_an_address_is_in_use_if_its_counterpart_is():
    steps, error = (
        RUN_ON_BLOG.replace("busybox", "--ip 10.48.0.1 busybox"),
        "address 10.48.0.1/28 already in use",
    )
    ScriptedLab(make_hosts(running("b1", "10.32.1.1"))).play(steps, error)
    assert_refusal_fails(steps, error)


@pytest.mark.parametrize(
    ("subnets", "holder", "is_in_use"),
    [(SUBNETS, "10.32.1.1", True), ({}, "10.48.0.1", True), ({}, "10.32.1.1", False)],
    ids=["outdated network", "leftover address", "nothing remains"],
)
def test_the_block_of_a_removed_network_counts_while_it_is_used(subnets, holder, is_in_use):
    lab = ScriptedLab(make_hosts())
    hosts = make_hosts(running("b1", holder))
    lab.observations = [[replace(host, networks={}, subnets=subnets) for host in hosts]]
    lab.play(REMOVE)
    address = "10.32.1.1" if holder == "10.48.0.1" else "10.48.0.1"
    with nullcontext() if is_in_use else pytest.raises(AssertionError, match="refused without a reason"):
        lab.play(RUN_FIXED.replace("10.32.0.40", address), f"address {address}/28 already in use")


def test_only_a_user_that_was_away_may_undo_a_removal():
    web = running("b1", "10.48.0.3")
    hosts = make_hosts(replace(web, endpoints=(replace(web.endpoints[0], network="blog"),)))
    recreate, error = RECREATE.replace("host1", "host3"), "network blog already exists in the mesh"
    ScriptedLab(hosts).play(f"{recreate}\n& {kill(1, 'weave')}", error)
    assert_refusal_fails(f"{recreate}\n& {kill(2, 'weave')}", error, hosts)
    assert_refusal_fails(f"host1! isolate\n{recreate}", error, hosts)


def test_a_problem_excuses_only_its_own_network():
    error = "this host has an outdated definition of network blog: 'weave doctor' shows how to replace it"
    ScriptedLab(make_hosts(troubled_networks=frozenset({"blog"}))).play(RUN_ON_BLOG, error)
    assert_refusal_fails(RUN_ON_BLOG, error, make_hosts(troubled_networks=frozenset({"wiki"})))


@pytest.mark.parametrize(
    ("steps", "troubled"),
    [
        (f"{RUN}\n& {kill(3, 'weaveproxy')}", ()),
        (f"{RUN}\n& {kill(1, 'weave')}", ()),
        (f"host1! isolate\n{RUN}", ()),
        (f"{RECREATE}\n& host2$ weave network rm wiki", ()),
        (RECREATE, ("wiki",)),
    ],
)
def test_nothing_excuses_a_traceback(steps, troubled):
    lab = ScriptedLab(make_hosts(troubled_networks=frozenset(troubled)))
    with pytest.raises(AssertionError, match="unexpected exception"):
        lab.play(steps, f"{NO_ROUTER}\n{TRACEBACK}")


@pytest.mark.parametrize(
    "output",
    [
        TRACEBACK,
        "unexpected KeyError: 'Id'\nThis is a bug in weave. Please report it",
        "IpamDriver.RequestAddress: internal error in the weave plugin: KeyError('Id')",
        "Error response from daemon: weave proxy: KeyError('Id')",
    ],
)
def test_an_unexpected_exception_fails_a_command_that_succeeds(output):
    with pytest.raises(AssertionError, match="unexpected exception"):
        ScriptedLab(make_hosts()).play(RUN, output, status=0)


def test_a_traceback_in_the_log_of_a_daemon_fails():
    lab = ScriptedLab(make_hosts())
    lab.logs = {"weaveplugin": TRACEBACK}
    with pytest.raises(AssertionError, match="the log of weaveplugin on host1"):
        lab.play("host1! kill-engine")


def test_a_join_may_fail_only_where_the_plugin_is_killed():
    lab = ScriptedLab(make_hosts())
    lab.failed_joins = ["NetworkDriver.Join: EOF"]
    lab.play(kill(1, "weaveplugin"))
    for step in (kill(2, "weaveplugin"), kill(1, "weave")):
        with pytest.raises(AssertionError, match="Join failed on host1"):
            lab.play(step)


@pytest.mark.parametrize("steps", [RUN, f"{RUN}\n& host1! reboot", f"{RUN}\n& host1! isolate"])
def test_a_duplicate_address_fails_at_its_second_observation(steps):
    healthy, duplicate = make_hosts(), make_hosts(running("c1", "10.32.0.40"))
    lab = ScriptedLab(healthy)
    lab.observations = [duplicate, healthy]
    lab.play(steps)
    lab.observations = [duplicate, duplicate, healthy]
    with pytest.raises(AssertionError, match=r"shared IP address: host1: 10\.32\.0\.40"):
        lab.play(steps)


@pytest.mark.parametrize(
    ("steps", "is_lost"),
    [
        ("host1! prune-reboot", True),
        ("host1! stop-prune-reboot", True),
        ("host1$ docker network disconnect weave b1", True),
        ("host1$ docker network disconnect shop b1", False),
        (f"host1$ docker restart b1\n& {kill(2, 'weaveplugin')}", True),
        (f"host1$ docker restart b1\n& {kill(1, 'weaveplugin')}", False),
    ],
)
@pytest.mark.parametrize("setting", ["network shop", "alias cart on shop"])
def test_a_container_keeps_its_networks_and_aliases(steps, is_lost, setting):
    lab = ScriptedLab(make_hosts(replace(WEB, settings=frozenset({setting}))))
    lab.observations = [make_hosts(WEB)]
    if is_lost:
        with pytest.raises(AssertionError, match=f"b1 has lost {setting}"):
            lab.play(steps)
    else:
        lab.play(steps)


@pytest.mark.parametrize(("number", "is_lost"), [(1, False), (2, True)])
def test_only_its_own_engine_forgets_a_refused_connect(number, is_lost):
    settings = frozenset({"network shop"})
    lab = ScriptedLab(make_hosts(replace(WEB, settings=settings, refused_settings=settings)))
    lab.observations = [make_hosts(WEB)]
    if is_lost:
        with pytest.raises(AssertionError, match="b1 has lost network shop"):
            lab.play(f"host{number}! kill-engine")
    else:
        lab.play(f"host{number}! kill-engine")


def test_only_a_disruption_of_its_own_host_excuses_a_new_address():
    def restart(disruption):
        lab = ScriptedLab(make_hosts(stopped(WEB)))
        lab.observations = [make_hosts(running("b1", "10.32.0.7"))]
        lab.play(f"host1$ docker start b1\n& {disruption}")

    restart("host1! kill-engine")
    with pytest.raises(AssertionError, match=r"b1 had 10\.32\.0\.6 and came back with 10\.32\.0\.7"):
        restart("host3! kill-engine")


@pytest.mark.parametrize(("number", "is_overdue"), [(1, False), (2, True)])
def test_only_a_restart_on_its_own_host_postpones_the_release_of_a_leftover(number, is_overdue):
    leaking, *others = make_hosts()
    lab = ScriptedLab([replace(leaking, owned={"10.32.0.9": frozenset({"10.32.0.9"})}), *others])
    lab.play(RUN)
    lab.now += 160
    if not is_overdue:
        lab.play(kill(number, "weave"))
        lab.now += 20
    with pytest.raises(AssertionError, match="leftover address"):
        lab.play(kill(2, "weave"))
