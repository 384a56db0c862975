"""Short scenarios, most of them for bugs that released versions had. `Host` checks its rules throughout."""

import pytest

from tests.sim.addresses.host import Host
from weave_cli.addresses.states import State
from weave_cli.addresses.table import Key
from weave_cli.net.addresses import parse_address

FIRST, SECOND = "10.0.0.1", "10.0.0.2"


@pytest.fixture
def host():
    host = Host()
    yield host
    host.finish()


# Stopped containers


def test_address_is_kept_until_its_container_is_removed(host):
    assert host.do("run web; stop web; wait 600; run db").address("db") == SECOND
    assert host.do("start web; wait 1").address("web") == FIRST
    assert host.do("stop web; wait 1; remove web; wait 0.1").recorded == {SECOND}


def test_each_subnet_has_its_own_quota(host):
    for number in range(24):
        host.do(f"run c{number} 10.0.{number // 6}.0/24; stop c{number}; wait 1")
    assert len(host.recorded) == 24


def test_oldest_addresses_beyond_the_quota_are_released(host):
    host.do("run a; run b; run c; stop b; wait 1; stop a; wait 1; restart plugin; wait 1; stop c; wait 1")
    assert host.recorded == {FIRST, "10.0.0.3"}


def test_a_busy_host_notices_a_removal_without_an_event(host):
    assert not host.do("run web; stop web; wait 1; lose event; remove web; busy 80").recorded


def test_a_failed_start_does_not_change_the_last_address(host):
    host.do("run web; stop web; wait 1; slow Join 70; lose Join; start web unknown; wait 80")
    assert host.recorded == {FIRST}


def test_addresses_are_recorded_while_the_router_is_slow(host):
    host.do("slow Claim 100; slow ReadUsage 100; create db 10.0.0.9/27; wait 1; run web; stop web; wait 1")
    assert host.recorded == {FIRST}


def test_last_address_survives_a_slow_router(host):
    host.do("run web; stop web; wait 1; slow Claim 5; start web; wait 6")
    assert host.address("web") == FIRST


def test_start_fails_rather_than_moves_while_the_router_cannot_decide(host):
    host.do("run web; stop web; wait 1; lapse; slow Claim-response 1; start web; wait 0.5; resume; wait 2")
    assert host.address("web") is None
    assert host.do("start web; wait 1").address("web") == FIRST


def test_allocation_from_before_the_router_lost_its_data_is_claimed_again(host):
    host.do("slow Allocate-response 30; run web; wait 10; lose-router-data; wait 15; start web; wait 5")
    assert host.recorded == {host.address("web")}


def test_paused_allocation_releases_no_kept_address(host):
    assert host.do("run web; stop web; wait 1; pause; run db; wait 10").recorded == {FIRST}


def test_full_subnet_releases_kept_addresses_except_configured_ones(host):
    host.do(f"run web; stop web; create db {SECOND}/27; wait 1")
    for number in range(3, 31):
        host.use_elsewhere(f"10.0.0.{number}")
    host.do("run new; run too-many; wait 10")
    assert (host.address("new"), host.address("too-many")) == (FIRST, None)
    assert host.do("stop new; wait 1; start web; wait 0.5").address("web") is None, "it belongs to `new` now"


def test_address_that_the_router_got_back_is_kept_for_its_container(host):
    record = dict(host.do("run web; stop web; wait 1").router.records)
    host.do(f"expire {FIRST}; wait 5; free-elsewhere {FIRST}")
    assert not list(host.plugin.table)
    host.router.foreign, host.router.records = set(), record
    assert host.do("wait 200; run db; start web; wait 1").address("web") == FIRST


# Configured addresses


def test_configured_address_is_reserved_before_the_first_start(host):
    host.do(f"wait 1; slow ReadContainers 0.5; create db {FIRST}/27; wait 0.01; run web; start db; wait 1")
    assert (host.address("db"), host.address("web")) == (FIRST, SECOND)


def test_reservation_is_made_once_the_majority_is_back(host):
    assert not host.do(f"lapse; create db {FIRST}/27; wait 20").recorded
    assert host.do("resume; wait 6").recorded == {FIRST}


@pytest.mark.parametrize("network", ["10.0.0.0/27", f"{FIRST}/27"])
def test_address_that_another_host_took_is_not_taken_back_periodically(host, network):
    host.do(f"run web {network}; stop web; wait 1; use-elsewhere {FIRST}; free-elsewhere {FIRST}; wait 200")
    assert not host.recorded


# Uniqueness


def test_allocation_that_was_released_before_its_response_arrived_is_claimed_again(host):
    host.do("slow Allocate-response 100; run web; wait 95")
    assert not host.recorded
    assert host.do("start web; wait 5").address("web") == FIRST


def test_wrong_guess_does_not_give_away_an_address_in_use(host):
    assert host.do("run web; create db; start db web; wait 1").address("db") == SECOND


def test_address_that_expired_during_a_slow_start_is_claimed_again(host):
    host.do(f"run web; stop web; wait 1; slow CreateEndpoint 100; start web; wait 101; use-elsewhere {FIRST}")
    assert host.address("web") == FIRST


def test_slow_start_fails_if_another_host_has_its_address_by_then(host):
    host.do(f"slow CreateEndpoint 100; run web; wait 90; use-elsewhere {FIRST}; wait 20")
    assert host.address("web") is None


def test_late_release_does_not_free_the_address_of_the_next_container(host):
    host.do(f"run web; slow ReleaseAddress 12; stop web; wait 0.1; run db {FIRST}/27; wait 20")
    assert host.address("db") == FIRST


def test_repeated_release_does_not_undo_an_allocation(host):
    host.do("run web; stop web; wait 1; lose Release-response; remove web; wait 1; slow Release 2; wait 5")
    assert host.do("run db").address("db") == FIRST


@pytest.mark.parametrize("loss", ["lose-journal", "restore-journal", "lose-router-data; lose-journal"])
def test_address_in_use_is_not_given_again_after_data_is_lost(host, loss):
    host.do("run old; stop old; wait 1; remove old; slow Release 1; wait 0.1; back-up-journal; wait 2")
    host.do(f"run web; {loss}; run fixed {FIRST}/27; run db")
    assert [host.address(name) for name in ("web", "fixed", "db")] == [FIRST, None, SECOND]


def test_kept_address_is_not_allocated_by_a_router_that_lost_it(host):
    assert host.do("run web; stop web; wait 1; lose-router-data; run db").address("db") == SECOND


@pytest.mark.parametrize(("delay_s", "addresses"), [(0, (FIRST, SECOND)), (25, (SECOND, FIRST))])
def test_attached_container_can_take_a_lost_address_until_it_is_claimed_again(host, delay_s, addresses):
    """After a crash of Docker, the plugin reserves the address only when its grace period has ended."""
    host.do(f"run web; restart docker; lose-router-data; wait {delay_s}; run db 10.0.0.0/27 attached")
    host.do("start web; wait 5")
    assert (host.address("db"), host.address("web")) == addresses


@pytest.mark.parametrize("then", ["", f"free-elsewhere {FIRST}"])
def test_container_that_lost_its_interface_can_be_reconnected(host, then):
    host.do(f"run web; expire {FIRST}; wait 5; {then}; wait 100")
    assert host.plugin.table.get(Key(parse_address(FIRST))).state is State.IN_USE
    assert host.do("stop web; wait 0.1; start web; wait 1").address("web") == (FIRST if then else SECOND)


@pytest.mark.parametrize("part", ["plugin", "router", "docker"])
@pytest.mark.parametrize("command", ["start", "stop"])
def test_crash_between_any_two_steps_costs_no_container_its_address(part, command):
    for step in range(12):
        host = Host().do("run web; stop web; wait 1" if command == "start" else "run web")
        host.do(f"{command} web; wait {step / 1000}; restart {part}; wait 1; run db; start web; wait 5")
        assert (host.address("web"), host.address("db")) == (FIRST, SECOND)
        host.finish()


# Leaks


def test_nothing_is_released_while_docker_is_down(host):
    host.do("lose RequestAddress-response; run web; kill docker; wait 300")
    assert host.recorded == {FIRST}
    assert host.do("revive docker; wait 10").plugin.table.count_suspected_leaks() == 1
    assert not host.do("wait 20").recorded and host.plugin.table.removed_leaks == 1


def test_observation_from_before_a_grant_does_not_release_it(host):
    host.do("kill proxy; run web; restart docker; wait 10; slow ReadUsage-response 10; wait 15")
    host.do(f"slow CreateEndpoint 12; start web; wait 10; use-elsewhere {FIRST}; wait 10")
    assert host.address("web") == FIRST


def test_observation_from_before_a_release_does_not_bring_the_address_back(host):
    host.do("kill proxy; run web; slow ReadUsage-response 10; wait 60")
    assert not list(host.do("stop web; wait 1; remove web; wait 10").plugin.table)


# Attached containers


@pytest.fixture(params=["plugin", "proxy"], ids=["proxy alone", "plugin alone"])
def attached(host, request):
    return host.do(f"kill {request.param}; run web 10.0.0.0/27 attached")


def test_attached_container_keeps_its_address_for_30_s_after_its_last_exit(attached):
    attached.do("stop web; wait 20; start web; wait 0.1; stop web; wait 29")
    assert attached.recorded == {FIRST}
    assert not attached.do("wait 3").recorded


def test_removed_container_loses_its_address_at_once(attached):
    assert not attached.do("stop web; wait 0.1; remove web; wait 0.1").recorded


def test_failed_release_is_not_repeated_once_the_container_runs_again(attached):
    attached.do("stop web; slow Release 5; wait 33; restart router; start web; wait 60")
    assert attached.address("web") == FIRST


def test_router_learns_the_owner_again_after_losing_its_data(attached):
    attached.do("lose-router-data; wait 3")
    assert list(attached.router.list_owned()) == [attached.docker.containers["web"].id]


@pytest.mark.parametrize("mode", ["attached", "proxied"])
@pytest.mark.parametrize("fault", ["pause", "lapse", "kill router", "lose Obtain-response", "lose Configure"])
def test_failed_attach_keeps_the_address_of_the_earlier_run(host, mode, fault):
    host.do(f"run web 10.0.0.0/27 {mode}; stop web; wait 1; {fault}; start web; wait 0.5")
    host.do("resume; revive router; run db; start web; wait 5")
    assert (host.address("web"), host.address("db")) == (FIRST, SECOND)


@pytest.mark.parametrize("fault", ["lose Obtain-response", "lose Configure"])
def test_failed_attach_releases_a_new_address(host, fault):
    assert not host.do(f"{fault}; run web 10.0.0.0/27 attached").recorded


@pytest.mark.parametrize("mode", ["attached", "proxied"])
def test_start_during_the_release_of_the_expired_address_gets_a_recorded_one(host, mode):
    host.do(f"kill plugin; run web 10.0.0.0/27 {mode}; stop web; slow Release 5; wait 33; start web; wait 5")
    assert host.recorded == {host.address("web")}


# Replacements


@pytest.fixture
def stopped(host):
    """The stopped container web has the second address. The router would allocate the first one next."""
    return host.do("run first; run web; stop first; stop web; wait 1; remove first; wait 1")


@pytest.mark.parametrize(
    "removal",
    [
        "remove web",
        "remove web; wait 600",
        "lose event; remove web",
        "slow Release 0.5; remove web; wait 0.1",
        "remove web; wait 1; restart plugin; restart router; wait 3",
        "kill plugin; remove web; revive plugin",
        "remove web; lose Join; run web",
    ],
)
def test_replacement_gets_its_predecessors_address(stopped, removal):
    assert stopped.do(f"{removal}; run web").address("web") == SECOND


@pytest.mark.parametrize(
    "use",
    [
        "run a; run b",
        "run a; run b; stop b; wait 1",
        "run a; run b 10.0.0.0/27 attached; stop b; wait 1",
        f"create b {SECOND}/27",
        f"create b {SECOND}/27; wait 1; remove b; wait 1",
        f"slow CreateEndpoint 2; create b {SECOND}/27; start b",
        f"use-elsewhere {SECOND}",
        f"use-elsewhere {SECOND}; free-elsewhere {SECOND}",
        "wait 60; lose Claim-response",
    ],
)
def test_replacement_gets_another_address_at_once_if_that_one_is_not_free(stopped, use):
    stopped.do(f"remove web; wait 1; {use}; wait 0.01; create web; start web; wait 0.05")
    assert stopped.address("web") not in (None, SECOND)


# Replacements that start while the old container exists


@pytest.mark.parametrize(
    "steps",
    [
        "edit web; wait 1; remove web-old",
        "lose event; edit web",
        "rename web web-old; wait 600; run web",
        "rename web web-old; wait 1; rename web-old backup; wait 1; run web",
        "lose Join; edit web; wait 1; start web",
        "edit web; wait 1; roll-back web; wait 1; edit web",
    ],
)
def test_new_holder_of_a_name_gets_the_address_of_the_renamed_container(stopped, steps):
    assert stopped.do(f"{steps}; wait 5").address("web") == SECOND


@pytest.mark.parametrize(
    "fault", ["", "lose Join", "lose RequestAddress-response", "slow ReadContainers 0.5"]
)
def test_old_container_has_its_address_after_a_rollback(stopped, fault):
    old = stopped.docker.containers["web"]
    assert stopped.do(f"{fault}; edit web; wait 2; roll-back web; wait 5").address("web") == SECOND
    assert stopped.docker.containers["web"] is old


@pytest.mark.parametrize(
    ("steps", "heir"),
    [
        ("run web; run backup", True),
        ("run web; stop web; wait 1; run backup; run web", False),
        ("run web; stop web; wait 1; run backup; stop backup; wait 1; run web; run backup", True),
        ("run web; restart plugin; wait 100; stop web; wait 1; run backup; run web", False),
        ("run web; stop web; wait 1; run web; run backup", True),
        ("run backup; run web", False),
        ("run backup; stop backup; wait 1; run web; run backup", False),
        ("restart plugin; wait 1; run web; run backup", False),
    ],
)
def test_of_a_backup_and_its_replacement_the_first_to_start_gets_the_address(stopped, steps, heir):
    stopped.do(f"rename web backup; wait 1; {steps}")
    addresses = (stopped.address("web"), stopped.address("backup"))
    assert addresses == ((SECOND, FIRST) if heir else (FIRST, SECOND))


@pytest.mark.parametrize("between", ["", "restart plugin; wait 100"])
def test_old_container_has_its_address_after_a_rollback_that_keeps_the_new_one(stopped, between):
    old = stopped.docker.containers["web"]
    assert stopped.do(f"edit web; wait 2; {between}; swap-back web; wait 5").address("web") == SECOND
    assert stopped.docker.containers["web"] is old


def test_backup_shares_the_address_with_later_replacements_too(stopped):
    stopped.do("edit web; wait 2; stop web; wait 1; remove web; wait 1; restart plugin; wait 5; run web")
    assert stopped.address("web") == SECOND
    assert stopped.do("stop web; wait 1; run web-old").address("web-old") == SECOND


def test_backup_does_not_take_the_address_from_an_unrelated_container(stopped):
    stopped.do(f"edit web; wait 2; stop web; wait 1; remove web; wait 1; run db {SECOND}/27; stop db; wait 1")
    assert stopped.do("run web-old").address("web-old") == FIRST


def test_address_is_released_with_the_last_of_a_backup_and_its_replacement(stopped):
    assert SECOND in stopped.do("edit web; wait 2; stop web; wait 1; remove web; wait 5").recorded
    assert SECOND not in stopped.do("remove web-old; wait 5").recorded


def test_replacement_keeps_its_mac_address_and_a_backup_does_not_take_it(stopped):
    web = stopped.do("edit web; wait 2").docker.containers["web"]
    mac = web.mac
    assert stopped.do("stop web; wait 1; run web").docker.containers["web"].mac == mac
    assert stopped.do("stop web; wait 1; run web-old").docker.containers["web-old"].mac != mac


def test_backup_that_ran_too_briefly_to_be_observed_keeps_its_address(stopped):
    stopped.do(
        "rename web backup; wait 1; slow ReadContainers 2; start backup; wait 0.1; stop backup; wait 5"
    )
    assert stopped.do("run web; run backup").address("backup") == SECOND


def test_container_that_got_an_inherited_address_by_a_wrong_guess_keeps_it(stopped):
    stopped.do("edit web; wait 2; remove web-old; stop web; wait 1; create other; start other web; wait 2")
    stopped.do("stop other; wait 1; start web; wait 2; start other; wait 2")
    assert stopped.address("other") == SECOND


def test_container_that_was_renamed_while_running_keeps_its_address(host):
    host.do("run next; rename next web; wait 1; stop web; wait 1; run next; run web")
    assert (host.address("web"), host.address("next")) == (FIRST, SECOND)


def test_fixed_address_does_not_pass_to_the_new_holder_of_the_name(host):
    host.do(f"run web {FIRST}/27; stop web; wait 1; rename web web-old; run web; run web-old")
    assert (host.address("web-old"), host.address("web")) == (FIRST, SECOND)


def test_renamed_container_does_not_yield_to_an_earlier_user_of_its_address(stopped):
    stopped.do("remove web; wait 1; run a; run b; stop b; wait 1; rename b b-old; wait 1; run web; run b-old")
    assert stopped.address("b-old") == SECOND


# MAC addresses


@pytest.mark.parametrize("network", ["10.0.0.0/27", f"{FIRST}/27"])
def test_restarted_container_keeps_its_mac_address(host, network):
    web = host.do(f"run web {network}").docker.containers["web"]
    mac = web.mac
    host.do("restart docker; restart plugin; wait 3; start web; wait 1")
    assert web.interface and web.mac == mac


def test_next_user_of_a_recreated_containers_address_gets_another_mac_address(host):
    host.do("run web; slow ReadContainers 2; recreate web; wait 4; run db")
    assert (host.address("web"), host.address("db")) == (SECOND, FIRST)
