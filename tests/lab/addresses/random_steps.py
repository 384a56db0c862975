"""Random operations on containers and hosts, and a text format to read, shorten and replay them.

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

from tests.lab.addresses.consistency import PROXIED, Container, Host, find_faults

#: Network `weave` is small, so freed addresses are soon reused and hosts request space from each other.
LAUNCH_OPTIONS: Final = "--ipalloc-range 10.32.0.0/22 --ipalloc-default-subnet 10.32.0.0/26"
#: Created with `weave network create`.
ISOLATED_NETWORK: Final = "shop"
#: Spread over the ring segments of all hosts.
_FIXED: Final = tuple(f"10.32.0.{last}" for last in (5, 17, 27, 36, 47, 58))
_SLOTS: Final = "abcde"
_AT_ONCE: Final = (1, 2, 2, 3, 3, 4)
#: How many kinds of step to try on a host, which may have no suitable container for some.
_TRIES: Final = 5
#: Fraction of rounds in which all steps with --ip use the same address.
_SAME_ADDRESS: Final = 0.3
#: Probability that a round ends an isolation.
_HEALING: Final = 0.2

_LINE: Final = re.compile(r"(& )?host(\d+)([$!]) (.+)")
#: A letter and the host's number.
_NAME: Final = re.compile(r"\b[a-e]\d+\b")
_ADDRESS: Final = re.compile(r"--ip (\S+)")


class StepSyntaxError(ValueError):
    """A line that is not a step."""


@dataclass(frozen=True, slots=True)
class Step:
    """A command or lab action on the host with the number `host`."""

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
        """The name of the container that the step acts on, or ""."""
        match = _NAME.search(self.command)
        return match[0] if match else ""

    @property
    def address(self) -> str:
        """From --ip; empty without."""
        match = _ADDRESS.search(self.command)
        return match[1] if match else ""


Round = tuple[Step, ...]
"""Steps that run concurrently."""


def format_rounds(rounds: Iterable[Round]) -> str:
    return "\n".join("\n& ".join(map(str, steps)) for steps in rounds)


def parse_rounds(text: str) -> list[Round]:
    """Ignores empty lines and comments. Raises StepSyntaxError."""
    rounds: list[Round] = []
    for line in text.splitlines():
        if not line.strip() or line.startswith("#"):
            continue
        match = _LINE.fullmatch(line.strip())
        if match is None:
            raise StepSyntaxError(f"neither 'hostN$ COMMAND' nor 'hostN! ACTION': {line}")
        step = Step(int(match[2]), match[4], match[3] == "!")
        if match[1] and rounds:
            rounds[-1] += (step,)
        else:
            rounds.append((step,))
    return rounds


Condition = Callable[[Container], bool]


@dataclass(slots=True)
class _Context:
    """What a step may choose from: one host, without the containers that other steps of the round use."""

    rng: random.Random
    host: Host
    containers: list[Container]
    free_names: list[str]

    def name(self) -> str | None:
        return self.rng.choice(self.free_names) if self.free_names else None

    def pick(self, accepts: Condition) -> str | None:
        """The name of one of these containers."""
        names = [container.name for container in self.containers if accepts(container)]
        return self.rng.choice(names) if names else None


def _is_any(_: Container) -> bool:
    return True


def _is_running(container: Container) -> bool:
    return container.is_running


def _is_stopped(container: Container) -> bool:
    return not container.is_running


def _can_leave(network: str) -> Condition:
    # Docker 28 sends no event when a stopped container leaves, so its address is kept for up to a minute.
    # Docker also lists a network that it failed to connect, and refuses to disconnect it.
    return lambda container: (
        container.is_running
        and any(endpoint.network == network and endpoint.id for endpoint in container.endpoints)
    )


def _is_on(network: str) -> Condition:
    return lambda container: any(endpoint.network == network for endpoint in container.endpoints)


def _can_join(network: str) -> Condition:
    return lambda container: (
        not _is_on(network)(container) and not _is_attached(container) and not container.is_proxied
    )


def _is_attachable(container: Container) -> bool:
    return container.is_running and not container.endpoints and not container.is_proxied


def _can_recreate(container: Container) -> bool:
    """Whether it runs, and is on one network of the plugin and no other."""
    return (
        container.is_running
        and container.network_count == len(container.endpoints) == len(container.interfaces) == 1
    )


def _is_detachable(container: Container) -> bool:
    return _is_attached(container) and not container.is_proxied


def _is_attached(container: Container) -> bool:
    return any(interface.name == "ethwe" for interface in container.interfaces)


StepFactory = Callable[[_Context], str | None]
"""Returns the command for a step, or None if the host has no suitable container."""


def _run(options: str, docker: str = "docker") -> StepFactory:
    def make(context: _Context) -> str | None:
        name = context.name()
        policy = context.rng.choice(("--restart always ", "--restart always ", ""))
        return name and f"{docker} run -d --init {policy}--name {name} {options}busybox sleep 1d"

    return make


def _run_fixed(context: _Context) -> str | None:
    return _run(f"--net weave --ip {context.rng.choice(_FIXED)} ")(context)


def _on_container(command: str, accepts: Condition, after: str = "") -> StepFactory:
    def make(context: _Context) -> str | None:
        name = context.pick(accepts)
        return name and f"{command} {name}{after}"

    return make


def _connect_fixed(context: _Context) -> str | None:
    return _on_container(
        f"docker network connect --ip {context.rng.choice(_FIXED)} weave", _can_join("weave")
    )(context)


def _always(command: str) -> StepFactory:
    return lambda _: command


def _kill(name: str) -> StepFactory:
    return _always(f"kill -KILL $(docker inspect -f '{{{{.State.Pid}}}}' {name})")


@dataclass(frozen=True, slots=True)
class Kind:
    """A kind of step. weight: relative frequency; 0 disables a step that triggers a known bug."""

    weight: float
    make: StepFactory
    is_action: bool = False


EVERYDAY: Final[Sequence[Kind]] = (
    Kind(8, _run("--net weave ")),
    Kind(6, _run_fixed),
    Kind(2, _run("")),
    Kind(4, _run(f"--label {PROXIED} ", "docker -H unix:///run/weave/weave.sock")),
    Kind(6, _on_container("docker stop -t 1", _is_running)),
    Kind(8, _on_container("docker start", _is_stopped)),
    Kind(3, _on_container("docker restart -t 1", _is_any)),
    Kind(6, _on_container("docker rm -f", _is_any)),
    Kind(4, _on_container("$RECREATE", _can_recreate)),
    Kind(1, _on_container("docker kill", _is_running)),
    # 137: the container ended before the command in it did.
    Kind(1, _on_container("docker exec", _is_running, " kill -TERM 1 || [ $? = 137 ]")),
    Kind(2, _run(f"--net {ISOLATED_NETWORK} ")),
    Kind(2, _on_container("docker network disconnect weave", _can_leave("weave"))),
    Kind(3, _on_container("docker network connect weave", _can_join("weave"))),
    Kind(1, _on_container(f"docker network disconnect {ISOLATED_NETWORK}", _can_leave(ISOLATED_NETWORK))),
    Kind(2, _on_container(f"docker network connect {ISOLATED_NETWORK}", _can_join(ISOLATED_NETWORK))),
    Kind(2, _connect_fixed),
    Kind(2, _on_container("weave attach", _is_attachable)),
    Kind(1, _on_container("weave detach", _is_detachable)),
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
    Kind(1, _always("expire-off"), is_action=True),
    Kind(1, _always("expire-cut"), is_action=True),
)


class Chooser:
    """Chooses rounds deterministically from a seed and the observed state of the hosts."""

    def __init__(self, seed: int, *, disruptions: float) -> None:
        """disruptions: the fraction of rounds that contain a disruption."""
        self._chance = random.Random(seed)
        self._disruptions = disruptions
        self._isolated = 0

    def next_round(self, hosts: Sequence[Host]) -> Round:
        """Choose steps on different containers. Sometimes several request the same address."""
        rng = self._chance
        steps: list[Step] = []
        if self._isolated and rng.random() < _HEALING:
            healed, self._isolated = self._isolated, 0
            return (Step(healed, "heal", True),)
        if not self._isolated and rng.random() < self._disruptions:
            steps += self._choose(DISRUPTIONS, rng.choice(hosts), steps)
            if steps[0].command == "isolate":
                self._isolated = steps[0].host
        wanted = len(steps) + rng.choice(_AT_ONCE)
        while len(steps) < wanted:
            steps += self._choose(EVERYDAY, rng.choice(hosts), steps)
        if rng.random() < _SAME_ADDRESS:
            address = rng.choice(_FIXED)
            steps = [replace(step, command=_ADDRESS.sub(f"--ip {address}", step.command)) for step in steps]
        return tuple(steps)

    def _choose(self, kinds: Sequence[Kind], host: Host, others: Sequence[Step]) -> list[Step]:
        """Return one step, or none if the host has no suitable container."""
        number = int(host.name.removeprefix("host"))
        busy = {step.container for step in others}
        names = (
            {f"{letter}{number}" for letter in _SLOTS}
            - {container.name for container in host.containers}
            - busy
        )
        context = _Context(
            rng=self._chance,
            host=host,
            containers=[container for container in host.containers if container.name not in busy],
            free_names=sorted(names),
        )
        for kind in self._chance.choices(kinds, [kind.weight for kind in kinds], k=_TRIES):
            if command := kind.make(context):
                return [Step(number, command, kind.is_action)]
        return []


def is_failure_expected(step: Step, before: Sequence[Host], after: Sequence[Host]) -> bool:
    """Whether a command was allowed to fail, because the address that it requested is in use."""
    containers = [container for host in (*before, *after) for container in host.containers]
    wanted = {step.address} - {""}
    for other in containers:
        if other.name == step.container:
            wanted |= other.wanted
    others = [container for container in containers if container.name != step.container]
    held = {
        address for container in others for address in container.addresses | container.wanted | container.kept
    }
    held |= {address for host in (*before, *after) for address in host.exposed}
    # A restart removes the interface of `weave attach`, but the router keeps its address for the container.
    ids = {container.id for container in others if container.is_running}
    held |= {address for host in before for owner in ids for address in host.owned.get(owner, ())}
    # A crash can leave an address allocated for a while. The rule "leftover address" limits that time.
    held |= {fault.about for fault in find_faults(before) if fault.rule == "leftover address"}
    held |= {address for host in before for address in host.unexplained}
    return bool(wanted & held)
