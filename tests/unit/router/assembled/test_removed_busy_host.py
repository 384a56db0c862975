"""A host that is removed while it runs can raise its ring versions past the takeover, and so undo it."""

import asyncio

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually
from weave_cli.diagnosis.address_conflicts import list_duplicate_problems, list_yielding
from weave_cli.diagnosis.summary import reach_verdict


async def take_over(heir, removed):
    """Remove a host, and give one of its addresses to the owner `new`. Returns that address."""
    cidr = await removed.allocate("old")
    await removed.stop()
    await eventually(lambda: not heir.knows(removed))
    await heir.call("DELETE", f"/peer/{removed.nickname}")
    await heir.call("PUT", f"/ip/new/{cidr}")
    return cidr


async def run_jobs_apart(heir, removed):
    await heir.stop()
    await removed.start(heir.address)
    for _ in range(80):
        await removed.allocate("job")
        await removed.call("DELETE", "/ip/job")
    await heir.start()


async def test_it_returns_by_itself_if_the_heir_no_longer_uses_its_addresses(mesh):
    heir, removed = hosts = await mesh.launch(2)
    cidr = await take_over(heir, removed)
    await heir.call("DELETE", "/ip/new")
    await run_jobs_apart(heir, removed)
    await eventually(lambda: heir.reaches(removed) and removed.name in heir.list_owners())
    assert [problem for host in hosts for problem in reach_verdict(host.report(), ()).problems] == []
    assert await removed.allocate("old") == cidr


async def test_heir_that_uses_them_must_rejoin_and_the_duplicate_is_reported(mesh):
    heir, removed = hosts = await mesh.launch(2)
    cidr = await take_over(heir, removed)
    await run_jobs_apart(heir, removed)
    address = await removed.run_container("old")
    await heir.run_container("new", address=address)
    await eventually(lambda: "run 'weave rejoin' here" in " ".join(reach_verdict(heir.report(), ()).problems))
    await asyncio.sleep(20)
    with pytest.raises(ApiError, match="run 'weave rejoin' here"):
        await heir.allocate("web")

    assert await heir.call("POST", "/rejoin") == "accepted"
    await eventually(lambda: all(list_duplicate_problems(host.report()) for host in hosts), 120)
    assert [user["Container"] for user in list_yielding(heir.report()["DuplicateAddresses"][0])] == ["new"]
    await heir.remove_container("new")
    assert await heir.run_container("new") != address
    await eventually(lambda: not any(list_duplicate_problems(host.report()) for host in hosts))
    await eventually(lambda: heir.reaches(removed))
    assert await removed.allocate("old") == cidr
