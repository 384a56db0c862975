"""Which calls the address controller makes, and when. The test gives each call its result."""

import pytest

from weave_cli.addresses.controller import AddressController, Timing
from weave_cli.addresses.grants import AddressInUseError
from weave_cli.addresses.messages import (
    Allocate,
    CheckExhausted,
    Claim,
    Containers,
    GrantRequest,
    OwnerRestored,
    Probe,
    ReadContainers,
    ReadUsage,
    Release,
    Reply,
    Usage,
)
from weave_cli.addresses.states import State, Trigger
from weave_cli.addresses.table import AddressTable, Key
from weave_cli.base.constants import ANONYMOUS_OWNER
from weave_cli.base.errors import WeaveError
from weave_cli.net.addresses import Cidr, parse_cidr
from weave_cli.router_api.sync import RouterUnreachableError

CIDR = parse_cidr("10.32.0.1/24")
KEY = Key(CIDR.address)
ATTACHED = "a" * 64
_TAKEN = AddressInUseError(CIDR.address)
_FAILED = WeaveError("failed")


class Core:
    """Each method returns the actions that follow."""

    def __init__(self, *, serves_docker=True):
        self.now = 0.0
        self.table = AddressTable()
        self.controller = AddressController(self.table, Timing(), serves_docker=serves_docker, now=0)

    def do(self, method, *arguments):
        getattr(self.controller, method)(*arguments, self.now)
        return list(iter(self.controller.next_event, None))

    def wake(self, now):
        self.now = now
        return self.do("on_wake")

    def finish(self, call, result=None):
        return self.do("on_result", call, result)

    def request(self, **fields):
        return self.do("request", GrantRequest(**{"deadline": 1000, **fields}))

    def grant(self, **fields):
        """Request CIDR, which is free."""
        (action,) = self.request(required=CIDR, **fields)
        while not isinstance(action, Reply):
            (action,) = self.finish(action)
        assert action.result == CIDR


@pytest.fixture
def core():
    return Core()


def kinds(actions):
    return [type(action) for action in actions]


# Requests


@pytest.mark.parametrize(
    ("fields", "owner", "is_local_only"),
    [
        ({"required": CIDR}, KEY.owner, False),
        ({"preferred": CIDR}, KEY.owner, True),
        ({"required": CIDR, "endpoint": "e1"}, KEY.owner, True),
        ({"required": CIDR, "is_gateway": True}, ANONYMOUS_OWNER, False),
    ],
)
def test_only_a_required_address_is_taken_from_another_host(core, fields, owner, is_local_only):
    (probe,) = core.request(**fields)
    (claim,) = core.finish(probe, False)
    assert (claim.owner, claim.is_local_only) == (owner, is_local_only)


def test_a_new_address_is_probed_but_not_claimed_again(core):
    (allocate,) = core.request(subnet=parse_cidr("10.32.0.0/16"))
    (probe,) = core.finish(allocate, CIDR)
    (reply,) = core.finish(probe, False)
    assert reply.result == Cidr(CIDR.address, 16)


def test_the_endpoint_of_a_granted_address_needs_no_call_to_the_router(core):
    core.grant()
    (probe,) = core.request(required=CIDR, endpoint="e1")
    assert kinds(core.finish(probe, False)) == [Reply]


@pytest.mark.parametrize(
    ("field", "error", "next_action"),
    [("preferred", _TAKEN, Allocate), ("preferred", _FAILED, Reply), ("required", _TAKEN, Reply)],
)
def test_a_last_address_is_given_up_only_if_it_is_taken(core, field, error, next_action):
    (probe,) = core.request(**{field: CIDR})
    (claim,) = core.finish(probe, False)
    assert kinds(core.finish(claim, error)) == [next_action]


@pytest.mark.parametrize(("name", "user"), [("web", "container web"), ("", "another container")])
def test_a_refusal_names_the_container_if_it_is_known(name, user):
    assert f"is in use by {user} of this host" in str(AddressInUseError(CIDR.address, name))


def test_requests_wait_for_the_router_only_after_a_start(core):
    error = RouterUnreachableError("no router")
    assert core.finish(*core.request(), error) == []
    assert core.controller.next_wake() == 0.1
    (reply,) = core.finish(*core.wake(Timing().startup_s), error)
    assert reply.result is error


def test_a_granted_address_blocks_other_containers_briefly_but_no_gateway(core):
    core.grant()
    core.grant(is_gateway=True)
    assert core.finish(*core.request(required=CIDR), False) == []
    assert core.controller.next_wake() == Timing().busy_s
    assert kinds(core.finish(*core.wake(Timing().busy_s), False)) == [Claim]


def test_a_blocked_request_continues_as_soon_as_the_address_is_released(core):
    core.grant()
    assert core.finish(*core.request(required=CIDR), False) == []
    assert kinds(core.finish(*core.do("release", CIDR), False)) == [Claim]


def test_an_address_does_not_go_to_a_request_that_waits_for_a_new_container(core):
    (allocate,) = core.request(deadline=0.5)
    core.do("on_event", "create", "new")
    core.request()
    core.wake(0.5)
    assert kinds(core.finish(*core.finish(allocate, CIDR), False)) == [Release]


def test_an_address_that_arrives_after_the_deadline_goes_back(core):
    (allocate,) = core.request(deadline=0.5)
    assert core.controller.is_needed(allocate) and core.controller.next_wake() == 0.5
    (reply,) = core.wake(0.5)
    assert isinstance(reply.result, TimeoutError) and not core.controller.is_needed(allocate)
    (probe,) = core.finish(allocate, CIDR)
    (release,) = core.finish(probe, False)
    assert core.finish(release) == list(core.table) == []


def test_a_claim_that_succeeds_after_the_deadline_is_undone(core):
    (claim,) = core.finish(*core.request(required=CIDR, deadline=5), False)
    core.wake(5)
    assert kinds(core.finish(*core.finish(claim), False)) == [Release]


def test_an_allocation_goes_to_a_request_for_its_range(core):
    (first,), (second,) = core.request(), core.request(ip_range=CIDR.subnet)
    (reply,) = core.finish(second, _FAILED)
    assert reply.request.ip_range == CIDR.subnet and core.controller.is_needed(first)


@pytest.mark.parametrize("is_read", [False, True])
def test_an_allocation_waits_briefly_for_the_settings_of_a_new_container(core, is_read):
    (read,) = core.do("on_event", "create", "new")
    assert core.request() == core.wake(0.9) == []
    assert kinds(core.finish(read, Containers({}, ())) if is_read else core.wake(1)) == [Allocate]


@pytest.mark.parametrize(
    ("ip_range", "result", "state"),
    [
        (CIDR.subnet, True, State.RELEASING),
        (CIDR.subnet, False, State.KEPT),
        (CIDR.subnet, _FAILED, State.KEPT),
        (parse_cidr("10.32.1.0/24"), True, State.KEPT),
    ],
)
@pytest.mark.refrains("release the addresses of stopped containers")
def test_spare_addresses_are_released_only_for_their_own_full_subnet(core, ip_range, result, state):
    core.table.apply(Trigger.RESERVED, CIDR, is_synced=True)
    assert kinds(core.request(ip_range=ip_range)) == [Allocate]
    assert core.controller.next_wake() == 1
    (check,) = core.wake(1)
    assert isinstance(check, CheckExhausted)
    core.finish(check, result)
    assert core.table.get(KEY).state is state


@pytest.mark.parametrize(("endpoint", "state"), [("e1", State.GRANTED), ("earlier", State.IN_USE)])
def test_only_its_own_endpoint_ends_the_use_of_an_address(core, endpoint, state):
    core.grant(endpoint="e1")
    core.do("delete_endpoint", CIDR.address, endpoint)
    assert core.table.get(KEY).state is state


@pytest.mark.parametrize(("now", "actions"), [(Timing().busy_s - 0.1, []), (Timing().busy_s, [Probe])])
def test_a_release_right_after_a_new_endpoint_is_for_another_container(core, now, actions):
    core.grant(endpoint="e1")
    core.now = now
    assert kinds(core.do("release", CIDR)) == actions


# Making the router agree


def test_an_address_on_an_interface_is_claimed_instead_of_released(core):
    (claim,) = core.finish(*core.do("release", CIDR), True)
    assert (claim.is_in_use, claim.is_container, claim.is_local_only) == (True, False, False)


@pytest.mark.parametrize("resyncs", [False, True])
def test_a_failed_call_is_repeated_after_a_pause_or_a_resync(core, resyncs):
    assert core.finish(*core.do("release", CIDR), _FAILED) == []
    assert core.controller.next_wake() == 5
    assert Probe in kinds(core.do("resync") if resyncs else core.wake(5))


def test_a_repeated_failure_is_logged_once(core, caplog):
    core.finish(*core.do("release", CIDR), _FAILED)
    core.finish(*core.wake(5), _FAILED)
    assert caplog.messages == ["cannot release 10.32.0.1 yet: failed"]


def test_a_late_result_does_not_affect_the_next_state(core):
    (release,) = core.finish(*core.do("release", CIDR), False)
    core.table.apply(Trigger.SEEN_IN_USE, CIDR)
    assert kinds(core.finish(release)) == [Claim]


def test_few_spare_addresses_are_claimed_at_a_time_and_only_from_this_host(core):
    for offset in range(6):
        core.table.apply(Trigger.RESERVED, Cidr(CIDR.address + offset, 24))
    probes = core.wake(0)
    assert len(probes) == 4
    (claim,) = core.finish(probes[0], False)
    assert (claim.is_in_use, claim.is_container, claim.is_local_only) == (False, True, True)
    assert kinds(core.finish(claim, _TAKEN)) == [Probe]
    assert core.table.get(KEY) is None


@pytest.mark.parametrize(("error", "actions"), [(None, [OwnerRestored(ATTACHED)]), (_FAILED, [])])
def test_the_claim_of_an_attached_container_is_followed_by_an_observation(core, error, actions):
    core.table.apply(Trigger.SEEN_IN_USE, CIDR, ATTACHED)
    (claim,) = core.wake(0)
    assert (claim.owner, claim.is_in_use, claim.is_container) == (ATTACHED, True, True)
    assert core.finish(claim, error) == actions
    (read,) = core.wake(5)
    assert isinstance(read, ReadUsage) and not read.is_resync


# Observations


@pytest.mark.parametrize(
    ("action", "serves_docker", "at_once", "later"),
    [
        ("start", True, [ReadContainers], []),
        ("start", False, [], []),
        ("die", True, [], [ReadUsage]),
        ("destroy", True, [ReadContainers, ReadUsage], []),
        ("destroy", False, [ReadUsage], []),
        ("pause", True, [], []),
    ],
)
def test_an_event_causes_the_observations_that_it_may_affect(action, serves_docker, at_once, later):
    core = Core(serves_docker=serves_docker)
    assert kinds(core.do("on_event", action, "web")) == at_once
    assert core.wake(0.9) == []
    assert kinds(core.wake(1)) == later


def test_observations_run_one_at_a_time_and_periodically():
    core = Core(serves_docker=False)
    assert core.controller.next_wake() == 0
    assert core.wake(0) == [] and core.controller.next_wake() is None
    (first,) = core.do("resync")
    assert core.do("on_event", "destroy", "web") == []
    (second,) = core.finish(first, Usage(owned={}))
    assert core.finish(second, Usage(owned={})) == []
    (third,) = core.wake(core.controller.next_wake())
    assert [(read.began, read.changed, read.is_full, read.is_resync) for read in (first, second, third)] == [
        (0, set(), True, True),
        (0, {"web"}, False, False),
        (Timing().interval_s, set(), True, False),
    ]


def test_an_address_is_released_if_its_interface_disappears_just_after_the_removal():
    core = Core(serves_docker=False)
    owned = {ATTACHED: [CIDR]}
    assert (
        core.finish(*core.do("on_event", "destroy", ATTACHED), Usage(owned=owned, running={ATTACHED})) == []
    )
    (release,) = core.finish(*core.wake(1), Usage(owned=owned))
    assert (type(release), release.key) == (Release, Key(CIDR.address, ATTACHED))


def test_an_interface_that_a_sidecar_keeps_is_left_to_the_periodic_observation():
    core = Core(serves_docker=False)
    usage = Usage(owned={ATTACHED: [CIDR]}, running={ATTACHED})
    core.finish(*core.do("on_event", "destroy", ATTACHED), usage)
    assert core.finish(*core.wake(1), usage) == []
    assert core.controller.next_wake() is None


def test_a_failed_observation_is_followed_by_a_resync():
    core = Core(serves_docker=False)
    assert core.finish(*core.do("on_event", "destroy", "web"), _FAILED) == []
    (read,) = core.wake(core.controller.next_wake())
    assert (read.began, read.is_resync) == (5, True)


@pytest.mark.parametrize("cause", ["event", "resync", "failure"])
def test_a_grace_period_starts_again_if_a_use_may_have_been_missed(core, cause):
    entry = core.table.apply(Trigger.CONTAINER_STOPPED, CIDR, ATTACHED, is_synced=True)
    entry.unused_since = 0
    read = core.do("on_event", "destroy", "other")[-1]
    assert entry.unused_since == 0
    inputs = {
        "event": ("on_event", "start", ATTACHED),
        "resync": ("resync",),
        "failure": ("on_result", read, _FAILED),
    }
    core.do(*inputs[cause])
    assert entry.unused_since is None
