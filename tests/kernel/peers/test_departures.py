"""The host that all others were launched with leaves the mesh."""

from __future__ import annotations

import shutil
import time
from collections.abc import Callable

import pytest

from tests.advice import decided
from tests.kernel.harness import members
from tests.kernel.harness.diagnosis import doctor, read, status, wait_for_link, wait_until_healthy
from tests.kernel.harness.homes import Home
from tests.kernel.harness.namespaces import Underlay
from tests.kernel.harness.passwords import PASSWORD, logs_of, password_option
from tests.kernel.harness.programs import eventually
from tests.kernel.harness.routers import Router


def leave(router: Router) -> None:
    assert router.ask("DELETE", "/peer")[0] in (200, 204)
    router.stop()


def wipe(router: Router) -> None:
    shutil.rmtree(router.state)
    router.state.mkdir()


@pytest.mark.parametrize("is_revoked", [False, True], ids=["left", "revoked"])
@pytest.mark.acts("stop dialling an inviter")
def test_members_drop_their_inviter_and_find_each_other(
    router: Callable[..., Router], is_revoked: bool
) -> None:
    inviter, *others = router(), router(), router()
    inviter.start(password_option(inviter, PASSWORD))
    for other in others:
        members.join(other, inviter)
    members.wait_for_mesh(inviter, *others)
    if is_revoked:
        members.post(others[0], "/revoke", host="host1")
        members.wait_for_mesh(*others)
        inviter.stop()
    else:
        leave(inviter)
    eventually(
        lambda: not any(read(other)["Router"]["Targets"] for other in others), lambda: logs_of(*others)
    )
    wait_until_healthy(*others)

    for other in others:
        other.kill()
    for other in others:
        members.start(other, "--resume", inviter.host.address)
    wait_until_healthy(*others)


@pytest.mark.refrains("stop dialling an inviter")
def test_a_named_peer_that_left_is_no_problem_and_may_return(router: Callable[..., Router]) -> None:
    first, one, two = router(), router(), router()
    first.start()
    for other in (one, two):
        other.start(first.host.address)
    wait_until_healthy(first, one, two)
    two.stop()  # it misses the departure
    leave(first)
    one.kill()
    for other in (two, one):
        other.start("--resume")
    wait_until_healthy(one, two)
    assert f"weave forget {first.host.address}:6783" in [
        decided(finding.fix) for finding in doctor(two) if finding.code == "connections.left"
    ]

    wipe(first)
    first.start()
    wait_until_healthy(first, one, two)
    first.stop()
    eventually(lambda: status(one).startswith("PROBLEMS"), one.log)


def test_a_former_neighbour_that_was_reset_stays_alone(router: Callable[..., Router]) -> None:
    first, one, two = router(), router(), router()
    first.start()
    for other in (one, two):
        other.start(first.host.address)
    wait_for_link(one, two.host.address)
    leave(first)
    two.stop()
    wipe(two)
    time.sleep(1)  # `NameSince` has whole seconds, so a reset within the first one would look like a restart
    two.start()
    eventually(lambda: "another router has this address" in one.log(), lambda: logs_of(one, two))
    assert "connection introduced" not in two.log().rpartition("our name is")[2]


def test_an_inviter_that_kept_its_key_is_found_again_from_behind_nat(
    underlay: Underlay, router: Callable[..., Router]
) -> None:
    inviter, member = router(), router()
    Home(underlay).move_in(member.host, 2)
    inviter.start(password_option(inviter, PASSWORD))
    members.join(member, inviter)
    members.wait_for_mesh(inviter, member)
    leave(inviter)
    eventually(lambda: not read(member)["Router"]["Targets"], member.log)
    members.start(inviter)
    members.wait_for_mesh(inviter, member)
