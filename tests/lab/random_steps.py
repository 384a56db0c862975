"""What people do to containers and hosts, chosen at random; and as text, to be read, shortened and repeated.

A line is a command on a host, or an action of the lab. `&`: at the same moment as the line before.

    host1$ docker run -d --init --restart always --name a1 --net weave --ip 10.32.0.17 busybox sleep 1d
    & host2$ docker stop -t 1 b2
    host3! reboot
"""

from __future__ import annotations

import random
import re
from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from tests.lab.consistency import PROXIED, Container, Host, find_faults

#: Network `weave` is small: freed addresses are soon given out again, and hosts ask each other for more.
LAUNCH_OPTIONS: Final = "--ipalloc-range 10.32.0.0/22 --ipalloc-default-subnet 10.32.0.0/26"
#: Of `weave network create`.
SEPARATE: Final = "shop"
#: In the parts of all hosts.
_FIXED: Final = tuple(f"10.32.0.{last}" for last in (5, 17, 27, 36, 47, 58))
_SLOTS: Final = "abcde"
_AT_ONCE: Final = (1, 2, 2, 3, 3, 4)
#: Kinds that are tried on a host, as it may have no container for one.
_TRIES: Final = 5
#: Share of the rounds in which all that name an address name the same one.
_SAME_ADDRESS: Final = 0.3
#: Share of the rounds after an isolation that end it.
_HEALING: Final = 0.2

_LINE: Final = re.compile(r"(& )?host(\d+)([$!]) (.+)")
#: A letter and the host's number.
_NAME: Final = re.compile(r"\b[a-e]\d+\b")
_ADDRESS: Final = re.compile(r"--ip (\S+)")


class MalformedStep(ValueError):
    """A line that is not a step."""


@dataclass(frozen=True, slots=True)
class Step:
    """host: its number. A disruption is an action of the lab, or kills something of ours."""

    host: int
    command: str
    is_action: bool = False

    def __str__(self) -> str:
        return f"host{self.host}{'!' if self.is_action else '$'} {self.command}"

    @property
    def is_disruption(self) -> bool:
        return self.is_action or self.command.startswith(("kill", "weave stop"))

    @property
    def container(self) -> str:
        """The container that it is about; empty for none."""
        found = _NAME.search(self.command)
        return found[0] if found else ""

    @property
    def address(self) -> str:
        """From --ip; empty without."""
        found = _ADDRESS.search(self.command)
        return found[1] if found else ""


Round = tuple[Step, ...]
"""Steps at the same moment."""


def format_rounds(rounds: Iterable[Round]) -> str:
    return "\n".join("\n& ".join(map(str, steps)) for steps in rounds)


def parse_rounds(text: str) -> list[Round]:
    """Ignores empty lines and comments. Raises MalformedStep."""
    rounds: list[Round] = []
    for line in text.splitlines():
        if not line.strip() or line.startswith("#"):
            continue
        found = _LINE.fullmatch(line.strip())
        if found is None:
            raise MalformedStep(f"neither 'hostN$ COMMAND' nor 'hostN! ACTION': {line}")
        step = Step(int(found[2]), found[4], found[3] == "!")
        if found[1] and rounds:
            rounds[-1] += (step,)
        else:
            rounds.append((step,))
    return rounds


Condition = Callable[[Container], bool]


@dataclass(slots=True)
class _Scene:
    """What a step may choose from: one host, without containers that other steps of the round are about."""

    chance: random.Random
    host: Host
    containers: list[Container]
    free_names: list[str]

    def name(self) -> str | None:
        return self.chance.choice(self.free_names) if self.free_names else None

    def pick(self, accepts: Condition) -> str | None:
        """The name of one of these containers."""
        names = [one.name for one in self.containers if accepts(one)]
        return self.chance.choice(names) if names else None


def _is_any(_: Container) -> bool:
    return True


def _is_running(one: Container) -> bool:
    return one.is_running


def _is_stopped(one: Container) -> bool:
    return not one.is_running


def _can_leave(network: str) -> Condition:
    # Docker 28 tells nobody when a stopped one leaves, and its address is kept for up to a minute.
    # Docker also lists a network that it failed to connect, and refuses to disconnect it.
    return lambda one: one.is_running and any(it.network == network and it.id for it in one.endpoints)


def _is_on(network: str) -> Condition:
    return lambda one: any(endpoint.network == network for endpoint in one.endpoints)


def _can_join(network: str) -> Condition:
    return lambda one: not _is_on(network)(one) and not _is_attached(one) and not one.is_proxied


def _is_attachable(one: Container) -> bool:
    return one.is_running and not one.endpoints and not one.is_proxied


def _is_detachable(one: Container) -> bool:
    return _is_attached(one) and not one.is_proxied


def _is_attached(one: Container) -> bool:
    return any(interface.name == "ethwe" for interface in one.interfaces)


Maker = Callable[[_Scene], str | None]
"""The command for a step of its kind, or None if the host has nothing to do it with."""


def _run(options: str, docker: str = "docker") -> Maker:
    def make(scene: _Scene) -> str | None:
        name = scene.name()
        policy = scene.chance.choice(("--restart always ", "--restart always ", ""))
        return name and f"{docker} run -d --init {policy}--name {name} {options}busybox sleep 1d"

    return make


def _run_fixed(scene: _Scene) -> str | None:
    return _run(f"--net weave --ip {scene.chance.choice(_FIXED)} ")(scene)


def _about(command: str, accepts: Condition, after: str = "") -> Maker:
    def make(scene: _Scene) -> str | None:
        name = scene.pick(accepts)
        return name and f"{command} {name}{after}"

    return make


def _connect_fixed(scene: _Scene) -> str | None:
    return _about(f"docker network connect --ip {scene.chance.choice(_FIXED)} weave", _can_join("weave"))(
        scene
    )


def _always(command: str) -> Maker:
    return lambda _: command


def _kill(name: str) -> Maker:
    return _always(f"kill -KILL $(docker inspect -f '{{{{.State.Pid}}}}' {name})")


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of step. weight: how often it happens, beside the others; 0: not yet, it finds a known fault."""

    weight: float
    make: Maker
    is_action: bool = False


EVERYDAY: Final[Sequence[Kind]] = (
    Kind(8, _run("--net weave ")),
    Kind(6, _run_fixed),
    Kind(2, _run("")),
    Kind(4, _run(f"--label {PROXIED} ", "docker -H unix:///run/weave/weave.sock")),
    Kind(6, _about("docker stop -t 1", _is_running)),
    Kind(8, _about("docker start", _is_stopped)),
    Kind(3, _about("docker restart -t 1", _is_any)),
    Kind(6, _about("docker rm -f", _is_any)),
    Kind(1, _about("docker kill", _is_running)),
    # 137: the container ended before the command in it did.
    Kind(1, _about("docker exec", _is_running, " kill -TERM 1 || [ $? = 137 ]")),
    Kind(2, _run(f"--net {SEPARATE} ")),
    Kind(2, _about("docker network disconnect weave", _can_leave("weave"))),
    Kind(3, _about("docker network connect weave", _can_join("weave"))),
    Kind(1, _about(f"docker network disconnect {SEPARATE}", _can_leave(SEPARATE))),
    Kind(2, _about(f"docker network connect {SEPARATE}", _can_join(SEPARATE))),
    Kind(2, _connect_fixed),
    Kind(2, _about("weave attach", _is_attachable)),
    Kind(1, _about("weave detach", _is_detachable)),
    Kind(0.5, _always("weave expose")),
    Kind(0.5, _always("weave hide")),
)

DISRUPTIONS: Final[Sequence[Kind]] = (
    Kind(3, _kill("weave")),
    Kind(3, _kill("weaveplugin")),
    Kind(2, _kill("weaveproxy")),
    Kind(2, _always("kill-engine"), is_action=True),
    Kind(1, _always("restart-engine"), is_action=True),
    Kind(1, _always("reboot"), is_action=True),
    Kind(0.5, _always("copy"), is_action=True),
    Kind(1, _always("relaunch"), is_action=True),
    Kind(1, _always("lose-volume"), is_action=True),
    Kind(1, _always("isolate"), is_action=True),
)


class Chooser:
    """Chooses rounds; the same ones from the same seed, as long as the hosts look the same."""

    def __init__(self, seed: int, *, disruptions: float) -> None:
        """disruptions: the share of rounds with one."""
        self._chance = random.Random(seed)
        self._disruptions = disruptions
        self._isolated = 0

    def next_round(self, hosts: Sequence[Host]) -> Round:
        """Steps on different containers. Sometimes several of them want the same address."""
        chance = self._chance
        steps: list[Step] = []
        if self._isolated and chance.random() < _HEALING:
            healed, self._isolated = self._isolated, 0
            return (Step(healed, "heal", True),)
        if not self._isolated and chance.random() < self._disruptions:
            steps += self._choose(DISRUPTIONS, chance.choice(hosts), steps)
            if steps[0].command == "isolate":
                self._isolated = steps[0].host
        wanted = len(steps) + chance.choice(_AT_ONCE)
        while len(steps) < wanted:
            steps += self._choose(EVERYDAY, chance.choice(hosts), steps)
        if chance.random() < _SAME_ADDRESS:
            address = chance.choice(_FIXED)
            steps = [replace(one, command=_ADDRESS.sub(f"--ip {address}", one.command)) for one in steps]
        return tuple(steps)

    def _choose(self, kinds: Sequence[Kind], host: Host, others: Sequence[Step]) -> list[Step]:
        """One step, or none if the host has nothing to do it with."""
        number = int(host.name.removeprefix("host"))
        busy = {one.container for one in others}
        names = {f"{letter}{number}" for letter in _SLOTS} - {one.name for one in host.containers} - busy
        scene = _Scene(
            chance=self._chance,
            host=host,
            containers=[one for one in host.containers if one.name not in busy],
            free_names=sorted(names),
        )
        for kind in self._chance.choices(kinds, [one.weight for one in kinds], k=_TRIES):
            if command := kind.make(scene):
                return [Step(number, command, kind.is_action)]
        return []


def is_refusal_right(step: Step, before: Sequence[Host], after: Sequence[Host]) -> bool:
    """Whether a command had a reason to fail: somebody else has the address that it asked for."""
    containers = [one for host in (*before, *after) for one in host.containers]
    wanted = {step.address} - {""}
    for one in containers:
        if one.name == step.container:
            wanted |= one.wanted
    others = [one for one in containers if one.name != step.container]
    held = {address for one in others for address in one.addresses | one.wanted | one.kept}
    held |= {address for host in (*before, *after) for address in host.exposed}
    # A crash can leave an address allocated for a while. The rule "leftover address" limits that time.
    held |= {fault.about for fault in find_faults(before) if fault.rule == "leftover address"}
    return bool(wanted & held)
