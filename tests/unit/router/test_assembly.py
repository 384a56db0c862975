from __future__ import annotations

import asyncio
import logging
import socket
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.fakes.until import until
from weave_cli.base.errors import HostError, UsageError
from weave_cli.router.assembly import Router
from weave_cli.router.mesh.dial_schedule import DirectTarget
from weave_cli.router.options import parse_options

HOUR_S = 3600.0


@pytest.fixture
def weaver(tmp_path: Path) -> Iterator[Router]:
    made = Router(parse_options([f"--state-dir={tmp_path}", "--name=7a:00:00:00:00:01", "--port=16783"]))
    yield made
    made._store.close()


@pytest.fixture
def make_router(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Callable[..., Router]:
    """Makes one whose data path and listener open without a host; by `is_restart` it died before."""
    monkeypatch.chdir(tmp_path)

    async def succeed(*_: object) -> None: ...

    def make(*options: str, is_restart: bool = False) -> Router:
        if is_restart:
            Path("restart.sentinel").touch()
        ground = (f"--state-dir={tmp_path}", "--http-addr=127.0.0.1:0", "--port=16783")
        made = Router(parse_options([*ground, *options]))
        monkeypatch.setattr(made._dataplane, "prepare", succeed)
        monkeypatch.setattr(made._dataplane, "open", succeed)
        monkeypatch.setattr(made._transport, "listen", succeed)
        return made

    return make


def until_alarm_s(weaver: Router) -> float:
    """How long it is until the router wakes by itself."""
    assert weaver._pump._timer is not None
    return weaver._pump._timer.when() - asyncio.get_running_loop().time()


async def test_clock_that_is_set_back_delays_nothing(
    weaver: Router, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level(logging.WARNING)
    target = DirectTarget(text="host9", address="10.9.9.9:1")
    weaver._node.connect([target], replace=False, now=time.time())
    weaver._node.dial_failed(target.address, "refused", time.time())
    weaver._registry.add("gone.weave.local.", "c", 1, time.time())  # type: ignore[union-attr]
    weaver._registry.remove(now=time.time())  # type: ignore[union-attr]
    weaver._allocator.wait_for_ring(1, time.time())  # type: ignore[union-attr]
    weaver._pump.run()
    monkeypatch.setattr(weaver._pump, "_clock", lambda: time.time() - HOUR_S)
    weaver._pump.run()
    assert until_alarm_s(weaver) < 30
    assert weaver._pump._timer is not None
    weaver._pump._timer.cancel()
    now = time.time() - HOUR_S
    parts = (weaver._node, weaver._allocator, weaver._registry)
    assert [part.next_wake() < now + 30 for part in parts] == [True] * 3  # type: ignore
    (shown,) = weaver._node.targets()
    assert shown.next_try is not None and shown.next_try < now + 30
    assert caplog.messages == ["the clock was set back by 3600 s"]


@pytest.mark.parametrize("options", [["--resume"], ["10.9.9.2"]], ids=["resumed", "named anew"])
async def test_a_new_launch_wants_the_peers_of_the_last_one_if_it_resumes(
    options: list[str], make_router: Callable[..., Router]
) -> None:
    weaver = make_router("--no-dns", *options)
    weaver._store.save_targets(["10.9.9.1"])
    weaver._store.commit()
    await weaver.start(asyncio.Event())
    wanted = weaver._node.direct_targets()
    assert wanted == (("10.9.9.1",) if options == ["--resume"] else ("10.9.9.2",))
    assert weaver._store.targets() == list(wanted)
    await weaver.stop()


async def test_connect_during_a_restart_forgets_no_peer(
    make_router: Callable[..., Router], monkeypatch: pytest.MonkeyPatch
) -> None:
    weaver = make_router(is_restart=True)
    weaver._store.save_targets(["10.9.9.1"])
    weaver._store.commit()

    async def refuse() -> None:
        await weaver.connect(["10.9.9.2"], replace=False)
        raise HostError("no bridge")

    monkeypatch.setattr(weaver._dataplane, "prepare", refuse)
    with pytest.raises(HostError):
        await weaver.start(asyncio.Event())
    assert weaver._store.targets() == ["10.9.9.2", "10.9.9.1"]
    await weaver.stop()


@pytest.mark.parametrize("is_restart", [False, True])
def test_a_resolver_that_does_not_answer_holds_up_no_end(
    is_restart: bool, make_router: Callable[..., Router], monkeypatch: pytest.MonkeyPatch
) -> None:
    asked, answers = threading.Event(), threading.Event()
    done: list[bool] = []

    def look_up(*question: object, **more: object) -> None:
        asked.set()
        done.append(answers.wait(20))
        raise socket.gaierror(socket.EAI_AGAIN, "too late")

    weaver = make_router("--no-dns", "host2", is_restart=is_restart)
    monkeypatch.setattr(socket, "getaddrinfo", look_up)
    # The API asks the resolver for its own address.
    monkeypatch.setattr(weaver._apis[0], "start", weaver._transport.listen)

    async def end() -> None:
        stopping = asyncio.Event()
        start = asyncio.create_task(weaver.start(stopping))
        await until(asked.is_set)
        stopping.set()
        await start
        assert weaver.is_ready == is_restart
        await weaver.stop()

    asyncio.run(end())
    assert done == []
    answers.set()


async def test_alarm_that_fails_is_not_the_last_one(weaver: Router, monkeypatch: pytest.MonkeyPatch) -> None:
    def fail(now: float) -> None:
        raise ValueError("a defect")

    monkeypatch.setattr(weaver._node, "on_wake", fail)
    with pytest.raises(ValueError, match="a defect"):
        weaver._pump._on_alarm()
    assert 0 < until_alarm_s(weaver) < 30
    assert weaver._pump._timer is not None
    weaver._pump._timer.cancel()


async def test_start_that_fails_late_leaves_no_thread(
    make_router: Callable[..., Router], monkeypatch: pytest.MonkeyPatch
) -> None:
    weaver = make_router("--dns-listen-address=127.0.0.1:0")

    async def fail(*_: object) -> None:
        raise HostError("port in use")

    monkeypatch.setattr(weaver._transport, "listen", fail)
    with pytest.raises(HostError):
        await weaver.start(asyncio.Event())
    await weaver.stop()
    assert not [thread.name for thread in threading.enumerate() if thread.name.startswith("dns-")]


@pytest.mark.parametrize(
    "request_bytes", [b"POST /ip/c1 HTTP/1.0\r\n\r\n", b"POST /ip/c1 HTTP/1.1\r\nHost: localhost\r\n\r\n"]
)
async def test_calls_that_wait_when_the_router_stops_are_answered(
    tmp_path: Path, request_bytes: bytes
) -> None:
    options = [f"--state-dir={tmp_path}", "--http-addr=127.0.0.1:0", "--init-peer-count=3"]
    weaver = Router(parse_options(options))
    await weaver._apis[0].start()
    reader, writer = await asyncio.open_connection("127.0.0.1", weaver._apis[0].port)
    writer.write(request_bytes)
    assert weaver.addresses is not None
    service = weaver.addresses
    await until(lambda: service._waiting)
    await weaver.stop()
    answer = await reader.read()
    assert answer[8:15] == b" 200 OK" and answer.endswith(b"\r\n\r\ncancelled")
    writer.close()


@pytest.mark.parametrize(
    ("option", "entries"),
    [
        ("--ipalloc-init=seed=7a::2,7a::1", [1, 2]),
        ("--ipalloc-init=observer", []),
        ("--init-peer-count=1", []),
    ],
)
def test_first_ring_is_made_as_the_operator_says(tmp_path: Path, option: str, entries: list[int]) -> None:
    weaver = Router(
        parse_options([f"--state-dir={tmp_path}", "--name=7a::1", "--http-addr=127.0.0.1:0", option])
    )
    assert weaver._allocator is not None
    view = weaver._allocator.view()
    assert [one.peer & 0xFF for one in view.entries] == entries
    assert view.is_voter == ("observer" not in option)
    weaver._store.close()


@pytest.mark.parametrize("option", ["--ipalloc-init=observer", "--init-peer-count=3"])
def test_first_ring_without_a_range_is_refused(option: str) -> None:
    with pytest.raises(UsageError, match="--ipalloc-init needs an --ipalloc-range"):
        parse_options(["--ipalloc-range=", option])


def test_password_comes_from_its_file_and_goes_into_keys_only(tmp_path: Path) -> None:
    file = tmp_path / "password"
    file.touch(mode=0o600)
    file.write_text("wEaVe\n")
    weaver = Router(parse_options([f"--state-dir={tmp_path}", f"--password-file={file}"]))
    introduction = weaver._transport._introduction
    assert introduction.make_secret is not None
    one, other = introduction.make_secret(), introduction.make_secret()
    assert one.password == other.password == b"wEaVe"
    assert one.private_key != other.private_key
    report = weaver.report()
    assert report["Router"]["Encryption"]
    assert "wEaVe" not in str(report)
    weaver._store.close()


def test_router_does_not_start_without_the_password_it_was_promised(tmp_path: Path) -> None:
    with pytest.raises(UsageError, match="cannot read password file"):
        Router(parse_options([f"--state-dir={tmp_path}", f"--password-file={tmp_path}/absent"]))


def test_peers_in_trusted_subnets_are_told_so(tmp_path: Path) -> None:
    words = [f"--state-dir={tmp_path}", "--trusted-subnets=10.1.0.0/16,192.168.7.9/24"]
    weaver = Router(parse_options(words))
    told = {ip: weaver._trusts(ip) for ip in ("10.1.255.1", "192.168.7.1", "10.2.0.1")}
    assert told == {"10.1.255.1": True, "192.168.7.1": True, "10.2.0.1": False}
    assert weaver.report()["Router"]["TrustedSubnets"] == ["10.1.0.0/16", "192.168.7.0/24"]
    weaver._store.close()


def test_with_a_password_nobody_introduces_himself_in_clear_unless_asked() -> None:
    assert parse_options([]).lowest_protocol_version == 1
    assert parse_options(["--password-file=/p"]).lowest_protocol_version == 2
    asked = ["--password-file=/p", "--min-protocol-version=1"]
    assert parse_options(asked).lowest_protocol_version == 1


@pytest.mark.parametrize("version", ["0", "3", "-1"])
def test_protocol_version_that_is_none_is_refused(version: str) -> None:
    with pytest.raises(UsageError, match="min-protocol-version"):
        parse_options([f"--min-protocol-version={version}"])
