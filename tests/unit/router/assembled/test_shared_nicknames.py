"""`weave rmpeer` with a nickname that several hosts have."""

import pytest

from tests.unit.router.assembled.hosts import ApiError, eventually


def list_owners(host):
    return {entry["Peer"] for entry in host.report()["IPAM"]["Entries"]}


async def test_nickname_must_identify_one_unreachable_owner(mesh):
    server, first, second, running = await mesh.launch(4, "--nickname=debian")
    for host in (first, second):
        await host.stop()
    await eventually(lambda: not server.knows(first) and not server.knows(second))

    with pytest.raises(ApiError, match=rf"named debian.*\({first.peer} or {second.peer}\)"):
        await server.call("DELETE", "/peer/debian")
    assert len(list_owners(server)) == 4

    await server.call("DELETE", f"/peer/{first.peer}")
    await server.call("DELETE", "/peer/debian")
    assert list_owners(server) == {server.peer, running.peer}
