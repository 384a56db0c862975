"""Tells duplicates that hosts could not prevent from all others, and checks that status shows them."""

from __future__ import annotations

import json
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from itertools import combinations
from typing import Final, NamedTuple

from tests.advice import RUN, accepted
from tests.lab.addresses.consistency import Endpoint, Host
from tests.lab.addresses.crashes import attempt
from tests.lab.addresses.random_steps import Step
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.operations import report
from tests.placements import Placement, PlacementHistory
from weave_cli.diagnosis.address_conflicts import list_yielding
from weave_cli.diagnosis.networks import ASK_DOCTOR

_REPORT_S: Final = 90.0


class Duplicate(NamedTuple):
    address: str
    hosts: tuple[str, ...]
    containers: tuple[str, ...]


class _User(NamedTuple):
    host: str
    container: str
    counterpart: str


class DuplicateJudge:
    """Follows which block each container's address came from, and what the hosts knew."""

    def __init__(self) -> None:
        self._history = PlacementHistory()
        self._creations: list[Step] = []
        self._networks: defaultdict[tuple[str, str], list[Placement]] = defaultdict(list)
        """The placements that a host has had for a network, oldest first."""
        self._users: dict[str, _User] = {}
        """By endpoint."""

    def note_steps(self, successful: Iterable[Step]) -> None:
        self._creations = [step for step in successful if step.created_network]

    def forget(self, host: str) -> None:
        self._history.forget(host)

    def note_hosts(self, hosts: Sequence[Host]) -> None:
        for step in self._creations:
            author = hosts[step.host - 1]
            if placement := author.networks.get(step.created_network):
                self._history.note_created(author.name, placement)
        self._creations = []
        for host in hosts:
            self._history.note_seen(host.name, host.networks.values())
            for name, placement in host.networks.items():
                placements = self._networks[host.name, name]
                if placements[-1:] != [placement]:
                    placements.append(placement)
            for container in host.containers:
                for endpoint in container.endpoints:
                    if endpoint.address and (counterpart := self._find_counterpart(host, endpoint)):
                        self._users.setdefault(endpoint.id, _User(host.name, container.name, counterpart))

    def _find_counterpart(self, host: Host, endpoint: Endpoint) -> str:
        placements = reversed(self._networks[host.name, endpoint.network])
        latest = next((placement for placement in placements if placement.has(endpoint.address)), None)
        return latest.find_counterpart(endpoint.address) if latest else ""

    def find_unavoidable(self, hosts: Sequence[Host]) -> list[Duplicate]:
        users: defaultdict[str, list[_User]] = defaultdict(list)
        for host in hosts:
            for container in host.containers:
                for endpoint in container.endpoints:
                    if endpoint.address in container.addresses and endpoint.id in self._users:
                        users[endpoint.address].append(self._users[endpoint.id])
        # A further holder, such as an exposed host, has no such excuse.
        holders = Counter(address for host in hosts for each in host.containers for address in each.addresses)
        holders.update(address for host in hosts for address in host.exposed)
        return [
            Duplicate(address, tuple(user.host for user in group), tuple(user.container for user in group))
            for address, group in users.items()
            if 1 < len(group) == holders[address]
            and all(self._is_unavoidable(address, *pair) for pair in combinations(group, 2))
        ]

    def _is_unavoidable(self, address: str, first: _User, second: _User) -> bool:
        is_apart = first.host != second.host
        return is_apart and self._history.is_unavoidable(address, first.counterpart, second.counterpart)


def _shows(host: LabHost, address: str) -> bool:
    return address in attempt(host, "weave status").stdout.replace(",", " ").replace(":", " ").split()


def describe_reports(address: str, hosts: Iterable[LabHost]) -> str:
    names = [host.name for host in hosts if _shows(host, address)]
    return f"status shows it on {', '.join(names) or 'no host'}"


def resolve_duplicate(duplicate: Duplicate, hosts: Iterable[LabHost]) -> None:
    """Wait until each host involved shows the duplicate and who must yield, and run what doctor suggests."""
    involved = [host for host in hosts if host.name in duplicate.hosts]
    for host in involved:
        until(lambda: _shows(host, duplicate.address), _REPORT_S, f"{host.name} shows {duplicate}")  # noqa: B023
    until(lambda: _have_decided(involved, duplicate.address), _REPORT_S, f"the hosts decide on {duplicate}")
    fixes = [(host, _find_fix(host, duplicate.address)) for host in involved]
    acting = [(host, fix) for host, fix in fixes if _has_command(fix)]
    assert len(acting) < len(fixes), f"no container may keep {duplicate.address}: {fixes}"
    for host, fix in acting:
        attempt(host, accepted(fix), timeout=_REPORT_S)


def _has_command(fix: str) -> bool:
    """The host that keeps the address only refers to doctor on the other one."""
    return (RUN in fix or not fix.startswith("#")) and not fix.endswith(ASK_DOCTOR)


def _have_decided(hosts: Iterable[LabHost], address: str) -> bool:
    """A host names no user that must yield while it settles a conflict between two definitions."""
    views = [_list_yielding_hosts(host, address) for host in hosts]
    assert all(view == views[0] for view in views), f"the hosts name different users: {views}"
    return bool(views[0])


def _list_yielding_hosts(host: LabHost, address: str) -> list[str]:
    rows = (row for row in report(host).get("DuplicateAddresses", ()) if row["Address"] == address)
    return [user["NickName"] for row in rows for user in list_yielding(row)]


def _find_fix(host: LabHost, address: str) -> str:
    """Doctor's fix, which has no command on the host whose container keeps the address."""
    findings = json.loads(attempt(host, "weave doctor -o json", timeout=120).stdout)["data"]["findings"]
    fixes = [
        row["mend"] for row in findings if row["verdict"] == "failure" and address in row["seen"].split()
    ]
    assert fixes, f"doctor on {host.name} does not mention {address}: {findings}"
    return fixes[0]
