"""Two lab Docker hosts for the benchmarks, and helpers to time commands on them."""

from __future__ import annotations

import contextlib
import shlex
import sys
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Final

from tests.bench.measure import BenchError, Row
from tests.lab import needs
from tests.lab.harness import engines
from tests.lab.harness.box import BoxError
from tests.lab.harness.hosts import EngineStartError, Lab, LabHost
from tests.lab.harness.shell import CommandError

Hosts = tuple[LabHost, LabHost]

#: Lab hosts see it at the same path.
REPOSITORY: Final = Path(__file__).resolve().parents[2]
_WATCH_S: Final = 60.0


@contextlib.contextmanager
def docker_hosts(image_cache: Path | None = None, engine: str = engines.INSTALLED) -> Iterator[Hosts]:
    """Yield two hosts that have the weave image but are not launched. Raises BenchError."""
    if reason := needs.unmet():
        raise BenchError(reason)
    try:
        with Lab(engines.prepare(engine), image_cache=image_cache) as lab:
            one, other = lab.hosts(2)
            for host in (one, other):
                host.run("weave setup", timeout=120)
            yield one, other
    except (CommandError, EngineStartError, engines.EngineUnavailableError, BoxError, OSError) as error:
        raise BenchError(str(error)) from error


def on_new_hosts(
    benchmark: Callable[[Hosts], list[Row]], image_cache: Path | None = None, engine: str = engines.INSTALLED
) -> list[Row]:
    """Run one benchmark on new hosts. Raises BenchError."""
    with docker_hosts(image_cache, engine) as hosts:
        return run_on_hosts(hosts, benchmark)


def run_on_hosts(hosts: Hosts, benchmark: Callable[[Hosts], list[Row]]) -> list[Row]:
    """Run one benchmark, converting host failures to BenchError."""
    try:
        return benchmark(hosts)
    except (CommandError, EngineStartError, BoxError) as error:
        raise BenchError(str(error)) from error


def launch(hosts: Hosts, options: str = "") -> None:
    """Launch Weave on both and return when they are connected."""
    one, other = hosts
    connected = [Watch(host, "/status/connections", " established ") for host in hosts]
    one.run(f"weave launch {options}")
    other.run(f"weave launch {options} {one.ip}")
    for watch in connected:
        watch.wait()


def restore(hosts: Hosts) -> None:
    """Reset both hosts to their initial state. Raises BenchError."""
    try:
        for host in hosts:
            if host.clean():
                host.run("weave setup", timeout=120)  # the host was recreated
    except (CommandError, EngineStartError, BoxError, OSError) as error:
        raise BenchError(f"the host cannot be restored: {error}") from error


def time_on(host: LabHost, command: str) -> float:
    """Time a command on the host in ms, excluding the time to enter the host. Raises CommandError."""
    # Uses bash's clock, whose decimal separator is a dot or a comma.
    spent = host.run(
        f"begun=$EPOCHREALTIME; {command} >/dev/null || exit; ended=$EPOCHREALTIME; "
        "echo $((${ended/[.,]/} - ${begun/[.,]/}))"
    )
    return int(spent) / 1000


class Watch:
    """Polls the host's router in the background and records when a response first contains `word`."""

    def __init__(self, host: LabHost, path: str, word: str) -> None:
        self._description = f"{path} {word!r} on {host.name}"
        command = shlex.join([sys.executable, "-m", "tests.bench.await_page", path, word])
        self._matches: list[float] = []

        def poll() -> None:
            with contextlib.suppress(CommandError, BoxError):
                self._matches.append(float(host.run(f"cd {REPOSITORY} && {command}", timeout=_WATCH_S)))

        # A daemon thread must not delay exit; its command ends when the host is removed.
        self._thread = threading.Thread(target=poll, daemon=True)
        self._thread.start()

    def wait(self) -> float:
        """Wait for the match and return its Unix time. Raises BenchError on timeout."""
        self._thread.join()
        if not self._matches:
            raise BenchError(f"not seen: {self._description}")
        return self._matches[0]
