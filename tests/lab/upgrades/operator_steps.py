"""What an operator might do in a week, from a seed.

The steps do not depend on the hosts' state, so every release gets the same ones. Some of them fail.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from typing import Final

from tests.lab.addresses.random_steps import Step

HOSTS: Final = (1, 2, 3)
#: Lab actions. DOCTOR runs on all hosts that have weave.
OFF: Final = "off"
BOOT: Final = "boot"
DOCTOR: Final = "doctor"

#: Options by name. Only `static` has fixed addresses, so that no automatic one can be in their way.
_NETWORKS: Final = {
    "shop": "",
    "tiny": "--subnet 10.60.0.0/29",
    "back": "--internal --subnet 10.60.1.0/26",
    "static": "--subnet 10.60.2.0/28",
}
_QUERIES: Final = ("weave status", "weave ps", "weave network ls", "weave status dns", "weave status ipam")
#: Steps between two changes of a host.
_PHASE: Final = 6


class Operator:
    """Chooses steps that make sense if the earlier ones have succeeded."""

    def __init__(self, seed: int) -> None:
        self._rng = random.Random(seed)
        self._present = set(HOSTS)
        self._networks: set[str] = set()
        self._containers: dict[str, int] = {}
        """Their hosts, by name."""
        self._count = 0

    def plan(self) -> Iterator[Step]:
        """Everyday steps, before, during and after each kind of change of a host."""
        yield Step(1, _launch(1))
        yield Step(1, "weave prime")
        for name in ("static", "tiny"):
            yield self._create_network(1, name)
        yield Step(1, self._run_fixed(1))
        yield from (Step(host, _launch(host)) for host in HOSTS[1:])
        kinds = [self._power_off, self._stop, self._reset, self._force_reset, self._relaunch]
        self._rng.shuffle(kinds)
        yield from self._work()
        for kind in kinds:
            yield from kind(self._rng.choice(HOSTS))
        yield from self._work()

    def _work(self) -> Iterator[Step]:
        kinds: list[Callable[[int], str]] = [
            *[self._run, self._run_fixed, self._change_container] * 3,
            self._change_network,
            self._change_network,
            self._attach,
            lambda _: self._rng.choice(("weave expose", "weave hide")),
            lambda _: self._rng.choice(_QUERIES),
        ]
        for kind in self._rng.choices(kinds, k=_PHASE):
            host = self._rng.choice(sorted(self._present))
            yield Step(host, kind(host))
        yield Step(min(self._present), DOCTOR, is_action=True)

    # Changes of a host

    def _away(self, host: int, leave: Step, come_back: Step) -> Iterator[Step]:
        yield leave
        self._present.remove(host)
        yield from self._work()
        self._present.add(host)
        yield come_back

    def _power_off(self, host: int) -> Iterator[Step]:
        return self._away(host, Step(host, OFF, is_action=True), Step(host, BOOT, is_action=True))

    def _stop(self, host: int) -> Iterator[Step]:
        return self._away(host, Step(host, "weave stop"), Step(host, "weave launch --resume"))

    def _reset(self, host: int, option: str = "") -> Iterator[Step]:
        self._containers = {name: owner for name, owner in self._containers.items() if owner != host}
        command = f"docker ps -aq --filter ancestor=busybox | xargs -r docker rm -f; weave reset{option}"
        return self._away(host, Step(host, command), Step(host, _launch(host, is_first=False)))

    def _force_reset(self, host: int) -> Iterator[Step]:
        steps = self._reset(host, " --force")
        yield next(steps)
        yield Step(min(self._present - {host}), f"weave rmpeer host{host}")
        yield from steps

    def _relaunch(self, host: int) -> Iterator[Step]:
        yield Step(host, "weave relaunch")

    # Everyday steps

    def _create_network(self, host: int, name: str) -> Step:
        self._networks.add(name)
        return Step(host, " ".join(f"weave network create {_NETWORKS[name]} {name}".split()))

    def _change_network(self, host: int) -> str:
        name = self._rng.choice(sorted(_NETWORKS.keys() - {"static"}))
        is_known = name in self._networks
        create = self._create_network(host, name).command
        return f"weave network rm {name} && {create}" if is_known else create

    def _start_new(self, host: int, options: str, then: str = "") -> str:
        """A step that fails leaves no container behind."""
        self._count += 1
        name = f"app{self._count}"  # Docker would take a missing `c5` for the start of another ID
        self._containers[name] = host
        command = f"docker run -d --init --restart unless-stopped --name {name} {options}busybox sleep 1d"
        return f"{command}{then.format(name)} || ! docker rm -f {name}"

    def _run(self, host: int) -> str:
        return self._start_new(
            host, f"--net {self._rng.choice(['weave', *sorted(self._networks - {'static'})])} "
        )

    def _run_fixed(self, host: int) -> str:
        return self._start_new(host, f"--net static --ip 10.60.2.{self._rng.choice((2, 6, 10, 13))} ")

    def _attach(self, host: int) -> str:
        return self._start_new(host, "", " && weave attach {}")

    def _change_container(self, host: int) -> str:
        names = [name for name, owner in self._containers.items() if owner == host]
        if not names:
            return self._run(host)
        name = self._rng.choice(names)
        command = self._rng.choice(("rm -f", "rm -f", "stop -t 1", "restart -t 1"))
        if command == "rm -f":
            del self._containers[name]
        return f"docker {command} {name}"


def _launch(host: int, *, is_first: bool = True) -> str:
    """Fixed peer names make all runs divide the range alike."""
    peers = [other for other in HOSTS if (other < host if is_first else other != host)]
    addresses = "".join(f" $HOST{other}" for other in peers)
    return f"weave launch --name 02:00:00:00:00:0{host}{addresses}"
