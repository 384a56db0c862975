from __future__ import annotations

import asyncio
import socket
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.fakes.loopback_mesh import LoopbackPeer, loopback_peers
from tests.fakes.names import lookup
from tests.fakes.until import until
from weave_cli.base.connection_failures import Failure
from weave_cli.base.errors import HostError, UsageError
from weave_cli.net.addresses import parse_address, parse_cidr
from weave_cli.net.network_definition import Definition
from weave_cli.router.assembly import Router
from weave_cli.router.dns.registry.gossip import decode_message
from weave_cli.router.ipam.messages import decode_state
from weave_cli.router.mesh.dial_schedule import DirectTarget
from weave_cli.router.options import parse_options
from weave_cli.router.peers import name_guard

HOUR_S = 3600.0


@pytest.fixture
def router(tmp_path: Path) -> Iterator[Router]:
    router = Router(parse_options([f"--state-dir={tmp_path}", "--name=7a:00:00:00:00:01", "--port=16783"]))
    yield router
    router._context.store.close()


@pytest.fixture
def make_router(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Router]:
    """Create a router whose data path and mesh listener do not touch the host."""
    monkeypatch.chdir(tmp_path)

    async def succeed(*_: object) -> None: ...

    def make(*options: str, is_restart: bool = False) -> Router:
        if is_restart:
            Path("restart.sentinel").touch()
        common = (f"--state-dir={tmp_path}", "--http-addr=127.0.0.1:0", "--port=16783")
        router = Router(parse_options([*common, *options]))
        monkeypatch.setattr(router._datapath.core, "prepare", succeed)
        monkeypatch.setattr(router._datapath.core, "open", succeed)
        monkeypatch.setattr(router._peers.runner.transport, "listen", succeed)
        return router

    return make


def until_timer_s(router: Router) -> float:
    """Seconds until the pump's timer fires."""
    assert router._context.pump._timer is not None
    return router._context.pump._timer.when() - asyncio.get_running_loop().time()


@pytest.mark.parametrize("step_s", [-HOUR_S, 24 * HOUR_S])
async def test_setting_the_system_time_moves_timestamps_but_no_timer(
    router: Router, monkeypatch: pytest.MonkeyPatch, step_s: float
) -> None:
    context = router._context
    assert router._dns and router._ipam
    registry = router._dns.registry
    target = DirectTarget(text="host9", address="10.9.9.9:1")
    context.node.connect([target], replace=False, now=context.clock())
    context.node.dial_failed(target.address, Failure("refused"), context.clock())
    registry.add("gone.weave.local.", "c", 1, context.clock())
    router._ipam.allocator.wait_for_ring(1, context.clock())
    context.pump.run()
    before = context.clock()
    real_time = time.time
    monkeypatch.setattr(time, "time", lambda: real_time() + step_s)
    context.pump.run()
    assert until_timer_s(router) < 30 and 0 <= context.clock() - before < 30
    context.pump.stop()

    now = context.clock()
    registry.remove(now=now)
    router._shared_networks.channel.define("shop", Definition(version=0, subnet="10.32.1.0/24"), now)
    names = registry.complete_state(now)
    assert names is not None
    timestamps = [
        int(context.node.connection_features(None, now)["Clock"]),
        decode_message(names.encode(now))[0],
        registry.entries()[0].tombstone,
        decode_state(router._ipam.allocator.encode_state(now)).now,
        router._shared_networks.channel.latest["shop"].version / 1000,
        router._shared_networks.monitor.reports.ours.version / 1000 + step_s,
    ]
    assert timestamps == [pytest.approx(time.time(), abs=60)] * len(timestamps)


@pytest.mark.parametrize("options", [["--resume"], ["10.9.9.2"]], ids=["resumed", "new peers"])
async def test_launch_keeps_the_stored_peers_only_with_resume(
    options: list[str], make_router: Callable[..., Router]
) -> None:
    router = make_router("--no-dns", *options)
    router._context.store.save_targets(["10.9.9.1"])
    router._context.store.commit()
    await router.start(asyncio.Event())
    wanted = router._context.node.direct_targets()
    assert wanted == (("10.9.9.1",) if options == ["--resume"] else ("10.9.9.2",))
    assert router._context.store.targets() == list(wanted)
    await router.stop()


async def test_connect_during_a_restart_forgets_no_peer(
    make_router: Callable[..., Router], monkeypatch: pytest.MonkeyPatch
) -> None:
    router = make_router("--no-dns", is_restart=True)
    router._context.store.save_targets(["10.9.9.1"])
    router._context.store.commit()

    async def refuse(mtu: int) -> None:
        await router.connect(["10.9.9.2"], replace=False)
        raise HostError("no bridge")

    monkeypatch.setattr(router._datapath.core, "prepare", refuse)
    with pytest.raises(HostError):
        await router.start(asyncio.Event())
    assert router._context.store.targets() == ["10.9.9.2", "10.9.9.1"]
    await router.stop()


@pytest.mark.parametrize("is_restart", [False, True])
def test_unresponsive_resolver_does_not_delay_shutdown(
    is_restart: bool, make_router: Callable[..., Router], monkeypatch: pytest.MonkeyPatch
) -> None:
    was_called, may_respond = threading.Event(), threading.Event()
    done: list[bool] = []

    def resolve(*args: object, **kwargs: object) -> None:
        was_called.set()
        done.append(may_respond.wait(20))
        raise socket.gaierror(socket.EAI_AGAIN, "too late")

    router = make_router("--no-dns", "host2", is_restart=is_restart)
    monkeypatch.setattr(socket, "getaddrinfo", resolve)
    # The API resolves its own address.
    monkeypatch.setattr(router._api.servers[0], "start", router._peers.runner.transport.listen)

    async def end() -> None:
        stopping = asyncio.Event()
        start = asyncio.create_task(router.start(stopping))
        await until(was_called.is_set)
        stopping.set()
        await start
        assert router.is_ready == is_restart
        await router.stop()

    asyncio.run(end())
    assert done == []
    may_respond.set()


async def test_timer_is_set_again_after_an_exception(router: Router, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(now: float) -> None:
        raise ValueError("a bug")

    monkeypatch.setattr(router._context.node, "on_wake", fail)
    with pytest.raises(ValueError, match="a bug"):
        router._context.pump._on_timer()
    assert 0 < until_timer_s(router) < 30
    assert router._context.pump._timer is not None
    router._context.pump._timer.cancel()


async def test_start_that_fails_late_leaves_no_thread(
    make_router: Callable[..., Router], monkeypatch: pytest.MonkeyPatch
) -> None:
    router = make_router("--dns-listen-address=127.0.0.1:0")

    async def fail(*_: object) -> None:
        raise HostError("port in use")

    monkeypatch.setattr(router._peers.runner.transport, "listen", fail)
    with pytest.raises(HostError):
        await router.start(asyncio.Event())
    await router.stop()
    assert not [thread.name for thread in threading.enumerate() if thread.name.startswith("dns-")]


@pytest.mark.parametrize(
    "request_bytes", [b"POST /ip/c1 HTTP/1.0\r\n\r\n", b"POST /ip/c1 HTTP/1.1\r\nHost: localhost\r\n\r\n"]
)
async def test_pending_requests_are_cancelled_when_the_router_stops(
    tmp_path: Path, request_bytes: bytes
) -> None:
    options = [f"--state-dir={tmp_path}", "--http-addr=127.0.0.1:0", "--init-peer-count=3"]
    router = Router(parse_options(options))
    await router._api.servers[0].start()
    reader, writer = await asyncio.open_connection("127.0.0.1", router._api.servers[0].port)
    writer.write(request_bytes)
    assert router.addresses is not None
    service = router.addresses
    await until(lambda: service._waiting)
    await router.stop()
    response = await reader.read()
    assert response[8:15] == b" 200 OK" and response.endswith(b"\r\n\r\ncancelled")
    writer.close()


@pytest.mark.parametrize(
    ("option", "entries"),
    [
        ("--ipalloc-init=seed=7a::2,7a::1", [1, 2]),
        ("--ipalloc-init=observer", []),
        ("--init-peer-count=1", []),
    ],
)
def test_first_ring_follows_the_options(tmp_path: Path, option: str, entries: list[int]) -> None:
    router = Router(
        parse_options([f"--state-dir={tmp_path}", "--name=7a::1", "--http-addr=127.0.0.1:0", option])
    )
    assert router._ipam is not None
    view = router._ipam.allocator.view()
    assert [entry.peer & 0xFF for entry in view.entries] == entries
    assert view.is_voter == ("observer" not in option)
    router._context.store.close()


@pytest.mark.parametrize("option", ["--ipalloc-init=observer", "--init-peer-count=3"])
def test_first_ring_without_a_range_is_refused(option: str) -> None:
    with pytest.raises(UsageError, match="--ipalloc-init needs an --ipalloc-range"):
        parse_options(["--ipalloc-range=", option])


def test_password_is_read_from_its_file_and_used_only_for_keys(tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.touch(mode=0o600)
    file.write_text("wEaVe\n")
    router = Router(parse_options([f"--state-dir={tmp_path}", f"--password-file={file}"]))
    introduction = router._peers.runner.transport._introduction
    assert introduction.make_secret is not None
    first, second = introduction.make_secret(), introduction.make_secret()
    assert first.password == second.password == b"wEaVe"
    assert first.private_key != second.private_key
    report = router.report()
    assert report["Router"]["Encryption"]
    assert "wEaVe" not in str(report)
    router._context.store.close()


def test_router_does_not_start_if_the_password_file_is_missing(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="cannot read password file"):
        Router(parse_options([f"--state-dir={tmp_path}", f"--password-file={tmp_path}/absent"]))


def test_peers_in_trusted_subnets_are_trusted(tmp_path: Path) -> None:
    arguments = [f"--state-dir={tmp_path}", "--trusted-subnets=10.1.0.0/16,192.168.7.9/24"]
    router = Router(parse_options(arguments))
    trusted = {ip: router._peers.trusts(ip) for ip in ("10.1.255.1", "192.168.7.1", "10.2.0.1")}
    assert trusted == {"10.1.255.1": True, "192.168.7.1": True, "10.2.0.1": False}
    assert router.report()["Router"]["TrustedSubnets"] == ["10.1.0.0/16", "192.168.7.0/24"]
    router._context.store.close()


def test_password_requires_protocol_version_2_by_default() -> None:
    assert parse_options([]).lowest_protocol_version == 1
    assert parse_options(["--password-file=/p"]).lowest_protocol_version == 2
    explicit = ["--password-file=/p", "--min-protocol-version=1"]
    assert parse_options(explicit).lowest_protocol_version == 1


@pytest.mark.parametrize("version", ["0", "3", "-1"])
def test_invalid_protocol_version_is_rejected(version: str) -> None:
    with pytest.raises(UsageError, match="min-protocol-version"):
        parse_options([f"--min-protocol-version={version}"])


def test_defining_or_removing_a_network_updates_dns(router: Router) -> None:
    automatic, on_weave, on_shop = (
        parse_cidr("10.32.0.0/12"),
        parse_address("10.32.0.5"),
        parse_address("10.40.1.5"),
    )
    assert router._dns is not None
    registry, now = router._dns.registry, router._context.clock()
    registry.add("web.weave.local.", "c1", on_weave, now)
    registry.add("web.weave.local.", "c2", on_shop, now)
    for is_removed, expected in ((False, [on_weave]), (True, [on_weave, on_shop])):
        before = registry.generation
        definition = Definition(version=0, subnet="10.40.1.0/24", is_removed=is_removed)
        router._shared_networks.channel.define("shop", definition, now)
        assert registry.generation > before
        assert lookup(registry, "web.weave.local.", (automatic,)) == expected


async def test_copy_is_detected_before_the_api_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    original = LoopbackPeer(1)
    arguments = [f"--state-dir={tmp_path}", "--http-addr=127.0.0.1:0", "--no-dns", "--name=7a:00:00:00:00:01"]
    monkeypatch.setattr(name_guard, "list_external_addresses", lambda: ["127.0.0.1"])
    Router(parse_options(arguments))._context.store.close()
    monkeypatch.setattr(name_guard, "list_external_addresses", lambda: ["10.9.9.9"])
    monkeypatch.setattr(name_guard, "is_own_address", lambda _: False)
    copy = Router(parse_options([*arguments, f"--port={original.port}"]))
    refusals: list[str | None] = []

    async def start_api() -> None:
        refusals.append(copy._peers.guard.refusal())
        raise HostError("stop the test here")

    monkeypatch.setattr(copy._api.servers[0], "start", start_api)
    async with loopback_peers(original):
        with pytest.raises(HostError):
            await copy.start(asyncio.Event())
        await copy.stop()
    assert refusals[0] is not None and "run 'weave rejoin' here" in refusals[0]
