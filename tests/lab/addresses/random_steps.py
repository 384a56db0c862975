"""Random operations on containers and hosts, and a text format to read, shorten and replay them.

A line is a command on a host, or an action of the lab. `&`: at the same moment as the line before.

    host1$ docker run -d --init --restart always --name a1 --net weave --ip 10.32.0.17 busybox sleep 1d
    & host2$ docker stop -t 1 b2
    host3! reboot

`host1! stall 2.5` drops the host's packets for so many seconds from the start of its round. Without a number,
the stall ends with the round's other steps, or after 10 s.
"""

from __future__ import annotations

import random
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from ipaddress import IPv4Network
from typing import Final

from tests.lab.addresses.consistency import PROXIED, Container, Host

#: Network `weave` is small, so freed addresses are soon reused and hosts request space from each other.
DEFAULT_SUBNET: Final = "10.32.0.0/26"
LAUNCH_OPTIONS: Final = f"--proxy --ipalloc-range 10.32.0.0/22 --ipalloc-default-subnet {DEFAULT_SUBNET}"
#: Created with `weave network create`.
ISOLATED_NETWORK: Final = "shop"
#: The label of containers that took the name of another one.
REPLACEMENT: Final = "replacement"
#: Portainer's Edit renames the old container, and starts the new one before it removes that.
#: An interrupted edit may have left a container of that name.
_BEGIN_EDIT: Final = (
    "docker rm -f {name}-old 2>/dev/null; docker stop -t 1 {name} && docker rename {name} {name}-old"
)
_EDIT: Final = _BEGIN_EDIT + " && docker run -d --name {name} {rest} && docker rm {name}-old"
#: The new container gets its address, and then fails to start.
_ROLLED_BACK_EDIT: Final = (
    _BEGIN_EDIT + " && ! docker run -d --rm --name {name} --user missing {rest}"
    " && docker rename {name}-old {name} && docker start {name}"
)
#: These rollbacks keep the new container until the old one runs again.
_KEPT_EDIT: Final = _BEGIN_EDIT + " && docker run -d --name {name} {rest}"
_ROLLBACK_BY_NAME: Final = (
    f"docker rm -f {{name}}-bad 2>/dev/null; {_KEPT_EDIT}"
    " && docker rename {name} {name}-bad && docker stop -t 1 {name}-bad"
    " && docker rename {name}-old {name} && docker start {name} && docker rm {name}-bad"
)
_ROLLBACK_BY_START: Final = (
    _KEPT_EDIT + " && docker stop -t 1 {name} && docker start {name}-old"
    " && docker rm {name} && docker rename {name}-old {name}"
)
#: Spread over the ring segments of all hosts.
_FIXED: Final = tuple(f"10.32.0.{last}" for last in (5, 17, 27, 36, 47, 58))
_WRONG_PREFIXES: Final = (22, 24, 25)
_SLOTS: Final = "abcde"
#: Networks that the steps create and remove.
_CHANGING_NETWORKS: Final = ("blog", "wiki")
#: Their subnets are equal, overlap or are disjoint. The last one is inside the range.
_SUBNETS: Final = (
    "10.48.0.0/28",
    "10.48.0.0/28",
    "10.48.0.0/27 --ip-range 10.48.0.0/28",
    "10.48.0.0/27",
    "10.48.0.16/28",
    "10.32.3.240/28",
)
#: One of them exists from the start.
FIRST_NETWORK: Final = f"--subnet {_SUBNETS[0]} {_CHANGING_NETWORKS[0]}"
#: Containers on those networks have `--rm`: a stopped one could not keep an address on a replaced network.
_NETWORK_SLOTS: Final = "xyz"
_AT_ONCE: Final = (1, 2, 2, 3, 3, 4)
#: How many kinds of step to try on a host, which may have no suitable container for some.
_TRIES: Final = 5
#: Fraction of rounds in which all steps with --ip use the same address.
_SAME_ADDRESS: Final = 0.3
#: Probability that a round ends an isolation.
_HEALING: Final = 0.2
#: Fraction of steps that concern the changing networks.
_NETWORK_SHARE: Final = 0.25
#: While a host is separated, all do, for this many steps.
_SEPARATED_STEPS: Final = 12
_STALL_S: Final = (2.0, 5.0)
#: How long `docker cp` locks a container: longer than weave waits for it, and often than a router's restart.
_LOCK_S: Final = (3, 10)
#: The end of a stall would also end the partitions of these actions.
_PARTITIONS: Final = frozenset({"isolate", "separate", "expire-cut"})
#: No other step shares their round. After a prune, the reboot alone must account for all changes.
_ALONE: Final = frozenset({"separate", "prune-reboot", "stop-prune-reboot"})

_LINE: Final = re.compile(r"(& )?host(\d+)([$!]) (.+)")
#: A letter and the host's number.
_NAME: Final = re.compile(r"\b[a-ex-z]\d+\b")
_NETWORK: Final = re.compile(rf"\b({'|'.join(_CHANGING_NETWORKS)})\b")
_SUBNET: Final = re.compile(r"--subnet (\S+)")
_ADDRESS: Final = re.compile(r"--ip (\S+)")


class Part(Enum):
    """What a disruption can stop on its host."""

    PROXY = auto()
    PLUGIN = auto()
    ROUTER = auto()
    UNUSED_NETWORKS = auto()
    ENGINE = auto()
    POWER = auto()


_DAEMONS: Final = frozenset({Part.PROXY, Part.PLUGIN, Part.ROUTER})
#: By a pattern for the whole command.
_STOPS: Final[Mapping[str, frozenset[Part]]] = {
    r"kill .* weaveproxy\)": frozenset({Part.PROXY}),
    r"kill .* weaveplugin\)": frozenset({Part.PLUGIN}),
    r"kill .* weave\)|separate": frozenset({Part.ROUTER}),
    r"relaunch|lose-volume(-only)?|expire-cut|weave stop.*": _DAEMONS | {Part.UNUSED_NETWORKS},
    r"(kill|restart)-engine": _DAEMONS | {Part.ENGINE},
    r"(stop-)?(prune-)?reboot|copy": _DAEMONS | {Part.ENGINE, Part.POWER},
    r"expire-off": frozenset(Part),
}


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
    def stops(self) -> frozenset[Part]:
        matches = (parts for pattern, parts in _STOPS.items() if re.fullmatch(pattern, self.command))
        return next(matches, frozenset())

    @property
    def kills_plugin(self) -> bool:
        """Whether the plugin, or Docker's connection to it, may end in the middle of a call."""
        return self.stops == {Part.PLUGIN} or Part.ENGINE in self.stops

    @property
    def is_stall(self) -> bool:
        return self.is_action and self.command.startswith("stall")

    @property
    def stall_s(self) -> float | None:
        """The length of a stall; None if it lasts as long as its round."""
        seconds = self.command.partition(" ")[2]
        return float(seconds) if seconds else None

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

    @property
    def network(self) -> str:
        """The changing network that the step creates, removes or uses, or ""."""
        match = _NETWORK.search(self.command)
        return match[0] if match else ""

    @property
    def networks(self) -> set[str]:
        """Unlike `network`, this includes one that it creates under another name."""
        return set(_NETWORK.findall(self.command))

    @property
    def subnet(self) -> str:
        """From --subnet; empty without."""
        match = _SUBNET.search(self.command)
        return match[1] if match else ""

    @property
    def created_network(self) -> str:
        return self.command.split()[-1] if "weave network create" in self.command else ""

    @property
    def removed_network(self) -> str:
        return self.network if "weave network rm" in self.command else ""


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


def _replace(script: str) -> StepFactory:
    """In the script, {name} is a container on one network, and {rest} ends its replacement's command."""

    def make(context: _Context) -> str | None:
        network = context.rng.choice(("weave", "weave", ISOLATED_NETWORK))
        name = context.pick(lambda container: _can_recreate(container) and _is_on(network)(container))
        rest = f"--init --label {REPLACEMENT} --net {network} busybox sleep 1d"
        return name and script.format(name=name, rest=rest)

    return make


def _connect_fixed(context: _Context) -> str | None:
    return _on_container(
        f"docker network connect --ip {context.rng.choice(_FIXED)} weave", _can_join("weave")
    )(context)


def _create(context: _Context, name: str, subnet: str = "") -> str:
    return f"weave network create --subnet {subnet or context.rng.choice(_SUBNETS)} {name}"


def _create_network(context: _Context) -> str | None:
    names = [name for name in _CHANGING_NETWORKS if name not in context.host.networks]
    return _create(context, context.rng.choice(names)) if names else None


def _pick_network(context: _Context, *, is_unused: bool = False) -> str | None:
    """One of the host's changing networks. is_unused: by this host; others may still use it."""
    host = context.host
    names = [
        name
        for name in _CHANGING_NETWORKS
        if name in host.subnets and not (is_unused and any(map(_is_on(name), host.containers)))
    ]
    return context.rng.choice(names) if names else None


def _remove_network(context: _Context) -> str | None:
    name = _pick_network(context, is_unused=True)
    return name and f"weave network rm {name}"


def _recreate_network(context: _Context) -> str | None:
    """With the same subnet in half of the cases, and sometimes under the other name."""
    if (name := _pick_network(context, is_unused=True)) is None:
        return None
    subnet = context.rng.choice((context.host.subnets[name], ""))
    new_name = context.rng.choice((name, name, *_CHANGING_NETWORKS))
    return f"weave network rm {name} && {_create(context, new_name, subnet)}"


def _run_on_network(context: _Context) -> str | None:
    network = _pick_network(context)
    name = context.name()
    if not (network and name):
        return None
    fixed = IPv4Network(context.host.subnets[network])[context.rng.choice((1, 1, 2))]
    option = context.rng.choice(("", f"--ip {fixed} "))
    return f"docker run -d --init --rm --name {name} --net {network} {option}busybox sleep 1d"


def _lock(context: _Context) -> str | None:
    return _on_container(f"sleep {context.rng.randint(*_LOCK_S)} | docker cp -", _is_any, ":/tmp")(context)


def _detach_wrong_prefix(context: _Context) -> str | None:
    choices = [
        f"weave detach {address}/{context.rng.choice(_WRONG_PREFIXES)} {container.name}"
        for container in filter(_is_attached, context.containers)
        for address in sorted(container.addresses)
    ]
    return context.rng.choice(choices) if choices else None


def _hide_wrong_prefix(context: _Context) -> str:
    return f"exposed=$(weave expose) && weave hide $exposed/{context.rng.choice(_WRONG_PREFIXES)}"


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
    Kind(8, _run("--net weave --network-alias app ")),
    Kind(6, _run_fixed),
    Kind(2, _run("")),
    Kind(4, _run(f"--label {PROXIED} ", "docker -H unix:///run/weave/weave.sock")),
    Kind(6, _on_container("docker stop -t 1", _is_running)),
    Kind(8, _on_container("docker start", _is_stopped)),
    Kind(3, _on_container("docker restart -t 1", _is_any)),
    Kind(6, _on_container("docker rm -f", _is_any)),
    Kind(4, _on_container("$RECREATE", _can_recreate)),
    Kind(4, _replace("docker rm -f {name} && docker run -d --name {name} {rest}")),
    # The order of Compose.
    Kind(
        4,
        _replace(
            "new=$(docker create {rest}) && docker stop -t 1 {name} && docker rm {name}"
            " && docker rename $new {name} && docker start {name}"
        ),
    ),
    Kind(1, _on_container("docker kill", _is_running)),
    # 137: the container ended before the command in it did.
    Kind(1, _on_container("docker exec", _is_running, " kill -TERM 1 || [ $? = 137 ]")),
    Kind(2, _run(f"--net {ISOLATED_NETWORK} --network-alias cart ")),
    Kind(2, _on_container("docker network disconnect weave", _can_leave("weave"))),
    Kind(3, _on_container("docker network connect --alias api weave", _can_join("weave"))),
    Kind(1, _on_container(f"docker network disconnect {ISOLATED_NETWORK}", _can_leave(ISOLATED_NETWORK))),
    Kind(2, _on_container(f"docker network connect {ISOLATED_NETWORK}", _can_join(ISOLATED_NETWORK))),
    Kind(2, _connect_fixed),
    Kind(2, _on_container("weave attach", _is_attachable)),
    Kind(1, _on_container("weave detach", _is_detachable)),
    Kind(0.5, _always("weave expose")),
    Kind(0.5, _always("weave hide")),
    Kind(6, _detach_wrong_prefix),
    Kind(1, _hide_wrong_prefix),
)

#: Only runs with disruptions add these. In CI, test_stable_addresses.py covers them.
EDITS: Final[Sequence[Kind]] = (
    Kind(5, _replace(_EDIT)),
    Kind(4, _replace(_ROLLED_BACK_EDIT)),
    Kind(6, _replace(_ROLLBACK_BY_NAME)),
    Kind(6, _replace(_ROLLBACK_BY_START)),
)

NETWORK_CHANGES: Final[Sequence[Kind]] = (
    Kind(2, _create_network),
    Kind(1, _remove_network),
    Kind(4, _recreate_network),
    Kind(8, _run_on_network),
    Kind(3, _on_container("docker rm -f", _is_any)),
)

DISRUPTIONS: Final[Sequence[Kind]] = (
    Kind(3, _kill("weave")),
    Kind(3, _kill("weaveplugin")),
    Kind(2, _kill("weaveproxy")),
    Kind(2, _always("kill-engine"), is_action=True),
    Kind(1, _always("restart-engine"), is_action=True),
    Kind(1, _always("reboot"), is_action=True),
    Kind(1, _always("prune-reboot"), is_action=True),
    Kind(1, _always("stop-prune-reboot"), is_action=True),
    Kind(0.5, _always("copy"), is_action=True),
    Kind(1, _always("relaunch"), is_action=True),
    Kind(1, _always("lose-volume"), is_action=True),
    Kind(1, _always("lose-volume-only"), is_action=True),
    Kind(1, _always("isolate"), is_action=True),
    Kind(6, _always("separate"), is_action=True),
    Kind(1, _always("expire-off"), is_action=True),
    Kind(1, _always("expire-cut"), is_action=True),
)


class Chooser:
    """Chooses rounds deterministically from a seed and the observed state of the hosts."""

    def __init__(self, seed: int, *, disruptions: float, stalls: float, locks: float = 0) -> None:
        """disruptions, stalls, locks: the fractions of rounds that contain one."""
        self._stalls = stalls
        self._locks = locks
        self._chance = random.Random(seed)
        self._disruptions = disruptions
        self._everyday = (*EVERYDAY, *EDITS) if disruptions else EVERYDAY
        self._isolated = 0
        self._separated_steps = 0

    def next_round(self, hosts: Sequence[Host]) -> Round:
        """Choose steps on different containers. Sometimes several request the same address."""
        rng = self._chance
        steps: list[Step] = []
        if self._separated_steps:
            return self._next_while_separated(hosts)
        if self._isolated and rng.random() < _HEALING:
            return self._heal()
        if not self._isolated and rng.random() < self._disruptions:
            steps += self._choose(DISRUPTIONS, rng.choice(hosts), steps)
            if steps[0].command in ("isolate", "separate"):
                self._isolated = steps[0].host
            if steps[0].command == "separate":
                self._separated_steps = _SEPARATED_STEPS
            if steps[0].command in _ALONE:
                return tuple(steps)
        wanted = len(steps) + rng.choice(_AT_ONCE)
        while len(steps) < wanted:
            kinds = NETWORK_CHANGES if rng.random() < _NETWORK_SHARE else self._everyday
            steps += self._choose(kinds, rng.choice(hosts), steps)
        if rng.random() < _SAME_ADDRESS:
            option = f"--ip {rng.choice(_FIXED)}"
            steps = [
                step if step.network else replace(step, command=_ADDRESS.sub(option, step.command))
                for step in steps
            ]
        # Not with a stall, whose probes inspect each container. A disruption is the first step.
        if self._locks and rng.random() < self._locks:
            return (*steps, *self._choose([Kind(1, _lock)], hosts[steps[0].host - 1], steps))
        return (*steps, *self._choose_stall(steps))

    def _choose_stall(self, steps: Sequence[Step]) -> list[Step]:
        """Return a stall of a host that has a step in this round, or nothing."""
        if not self._stalls or self._isolated or any(step.command in _PARTITIONS for step in steps):
            return []
        rng = self._chance
        if rng.random() >= self._stalls:
            return []
        return [Step(rng.choice(steps).host, f"stall {rng.uniform(*_STALL_S):.1f}", True)]

    def _next_while_separated(self, hosts: Sequence[Host]) -> Round:
        """One step on the changing networks, as often on one side as on the other."""
        self._separated_steps -= 1
        if not self._separated_steps:
            return self._heal()
        host = self._chance.choice((hosts[self._isolated - 1], *hosts))
        return tuple(self._choose(NETWORK_CHANGES, host, ()))

    def _heal(self) -> Round:
        healed, self._isolated = self._isolated, 0
        return (Step(healed, "heal", True),)

    def _choose(self, kinds: Sequence[Kind], host: Host, others: Sequence[Step]) -> list[Step]:
        """Return one step, or none if the host has no suitable container."""
        number = int(host.name.removeprefix("host"))
        busy = {step.container for step in others}
        slots = _NETWORK_SLOTS if kinds is NETWORK_CHANGES else _SLOTS
        names = {f"{letter}{number}" for letter in slots} - busy
        context = _Context(
            rng=self._chance,
            host=host,
            containers=[container for container in host.containers if container.name in names],
            free_names=sorted(names - {container.name for container in host.containers}),
        )
        for kind in self._chance.choices(kinds, [kind.weight for kind in kinds], k=_TRIES):
            if command := kind.make(context):
                return [Step(number, command, kind.is_action)]
        return []
