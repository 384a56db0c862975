"""Clients on a container's own host and on another ask the same questions about it."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address
from itertools import product
from pathlib import Path
from typing import Final, NamedTuple

import pytest

from tests.lab.dns.comparison import FORWARDED, Asker, Question, recording_upstream
from tests.lab.harness.hosts import LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.ipv6 import address6
from tests.lab.helpers.operations import address, networks, start
from tests.lab.helpers.other_builds import OTHER, install_release

_TYPES: Final = ("A", "AAAA", "CNAME", "HTTPS", "MX", "NS", "PTR", "SRV", "TXT")
_PAGE: Final = Path(__file__).parents[3] / "docs/reference/bridge-differences.md"
_DOTTED_ALIAS: Final = "sql.example.com"
_SERVERS: Final = {"app": "172.17.0.1", "cloud": "10.48.0.0", "weave": "172.17.0.1"}

#: The rows of the page that explain a difference.
_MAIL: Final = "The MX record of an alias with dots"
_AUTOMATIC: Final = "The reverse name of a container on the automatic network"
_LIMITED: Final = "A client on a host with `--only-networks`"


class Target(NamedTuple):
    """A container of the Compose service `db`, on one network."""

    network: str
    names: tuple[str, ...]
    addresses: list[str]

    @property
    def container(self) -> str:
        return f"{self.network}-db-1"

    @property
    def client(self) -> str:
        return f"{self.network}-client"

    @property
    def reverse_names(self) -> list[str]:
        return [ip_address(each).reverse_pointer for each in self.addresses]

    def list_questions(self) -> list[Question]:
        endings = ("", f".{self.network}", ".weave.local", f".{self.network}.weave.local")
        names = [name + ending for name, ending in product((*self.names, "tasks.db", "example"), endings)]
        return list(product((*names, *self.reverse_names, f"_sql._tcp.db.{self.network}"), _TYPES))


def _label(project: str, service: str) -> str:
    labels = (f"project={project}", f"service={service}", "oneoff=False")
    return " ".join(f"-l com.docker.compose.{label}" for label in labels)


def _start_target(host: LabHost, network: str) -> Target:
    aliases = f"alias=db,alias=sql,alias={_DOTTED_ALIAS}"
    start(host, f"{network}-db-1", f"--net=name={network},{aliases} -h box {_label(network, 'db')}")
    return _read_target(host, network)


def _read_target(host: LabHost, network: str) -> Target:
    name = f"{network}-db-1"
    short_id = host.run(f"docker inspect -f '{{{{.Id}}}}' {name}")[:12]
    addresses = [address(host, name)]
    if network == "app":
        addresses.append(until(lambda: address6(host, name), 20, "the IPv6 address is usable"))
    return Target(network, ("db", name, "sql", _DOTTED_ALIAS, "box", short_id, "linked"), addresses)


def _start_client(host: LabHost, target: Target) -> None:
    options = f"--net={target.network} --dns={_SERVERS[target.network]} --link={target.container}:linked"
    start(host, target.client, f"{options} {_label(target.network, 'web')}")


def _explain(target: Target, question: Question, near: str, far: str) -> str:
    """Return the row of the page for a difference, or else a description of it."""
    name, kind = question
    if (name, kind, near) == (_DOTTED_ALIAS, "MX", "NOERROR") and far in (FORWARDED, "SERVFAIL"):
        return _MAIL
    if (target.network, kind, far) == ("weave", "PTR", f"{target.container}.weave.local."):
        return _AUTOMATIC
    return f"{kind} {name} on {target.network}: {near} on the same host, {far} on another"


def _compare(near: Asker, far: Asker, target: Target) -> set[str]:
    here, there = (asker.ask(target.client, target.list_questions()) for asker in (near, far))
    return {_explain(target, each, here[each], there[each]) for each in here if here[each] != there[each]}


def _list_forwarded(asker: Asker, target: Target) -> set[str]:
    """The names whose addresses or SRV records are looked up in public DNS."""
    questions = [(name, kind) for name, kind in target.list_questions() if kind in ("A", "AAAA", "SRV")]
    return {name for (name, _), answer in asker.ask(target.client, questions).items() if answer == FORWARDED}


def _check_running(near: Asker, far: Asker, target: Target) -> None:
    for asker in (near, far):
        asker.wait_for(target.client, (f"{target.container}.weave.local", "A"), target.addresses[0])
        asker.wait_for(target.client, ("tasks.db", "A"), target.addresses[0])
    is_automatic = target.network == "weave"
    for reverse, expected, kind in zip(target.reverse_names, target.addresses, ("A", "AAAA"), strict=False):
        (name,) = far.ask(target.client, [(reverse, "PTR")]).values()
        assert name == f"{target.container}.{'weave.local' if is_automatic else target.network}."
        assert far.ask(target.client, [(name, kind)]) == {(name, kind): expected}


def _check_stopped(asker: Asker, target: Target) -> None:
    asker.wait_for(target.client, (f"db.{target.network}", "A"), "NXDOMAIN")
    asker.wait_for(target.client, (f"{target.container}.weave.local", "A"), "NXDOMAIN")
    public = {f"example.{target.network}", _DOTTED_ALIAS, *target.reverse_names}
    assert _list_forwarded(asker, target) == (set() if target.network == "cloud" else public)


def _check_exposed(hosts: tuple[LabHost, LabHost], near: Asker, far: Asker, target: Target) -> None:
    """Hosts are on no network, so they get the names in the domain."""
    answers = []
    for host, asker in zip(hosts, (near, far), strict=True):
        server = host.run(f"weave expose --network {target.network} --dns").split()[0]
        answers.append(asker.ask(None, target.list_questions(), server))
        host.run(f"weave hide --network {target.network}")
    assert answers[0] == answers[1]
    assert FORWARDED not in answers[0].values()
    name = f"{target.container}.weave.local"
    assert {answers[0][reverse, "PTR"] for reverse in target.reverse_names} == {f"{name}."}
    assert answers[0][name, "A"] == target.addresses[0]


def _check_limited(near: Asker, far: Asker, target: Target) -> None:
    """Only full names resolve. Those of the form NAME.NETWORK are not forwarded either."""
    full_name = f"{target.container}.app.weave.local"
    far.wait_for(target.client, (full_name, "A"), target.addresses[0])
    questions = [each for each in target.list_questions() if each[0].endswith(".app.weave.local")]
    assert far.ask(target.client, questions) == near.ask(target.client, questions)
    reverse = far.ask(target.client, product(target.reverse_names, ["PTR"]))
    assert set(reverse.values()) == {f"{full_name}."}
    assert {name for name in _list_forwarded(far, target) if name.endswith(".app")} == {"example.app"}


@pytest.fixture
def askers(joined_pair: tuple[LabHost, LabHost]) -> Iterator[tuple[Asker, Asker]]:
    with recording_upstream(joined_pair[0]) as near, recording_upstream(joined_pair[1]) as far:
        yield near, far


@pytest.mark.timeout(600)
@pytest.mark.parametrize("ends_limited", [False, pytest.param(True, marks=pytest.mark.night)])
def test_answers_do_not_depend_on_the_host(
    joined_pair: tuple[LabHost, LabHost], askers: tuple[Asker, Asker], ends_limited: bool
) -> None:
    one, two = joined_pair
    one.run("weave network create --ipv6 app && weave network create --internal --subnet 10.48.0.0/24 cloud")
    until(lambda: {"app", "cloud"} <= networks(two), 30, "host 2 has the networks")
    app, *others = targets = [_start_target(one, network) for network in _SERVERS]
    for host, target in product(joined_pair, targets):
        _start_client(host, target)

    for target in targets:
        _check_running(*askers, target)
        assert _compare(*askers, target) == ({_MAIL, _AUTOMATIC} if target.network == "weave" else {_MAIL})
    _check_exposed(joined_pair, *askers, app)
    one.run(f"docker stop -t0 {' '.join(target.container for target in targets)}")
    for target in targets:
        for asker in askers:
            _check_stopped(asker, target)
        assert not _compare(*askers, target)

    if ends_limited:
        one.run(f"docker start {app.container}")
        two.run(f"docker rm -f {' '.join(target.client for target in others)}")
        two.run("weave relaunch --only-networks app", timeout=180)
        _check_limited(*askers, _read_target(one, "app"))
        # The name resolves by the search domain.
        two.run("docker run --rm --net=app $(weave dns-args) busybox ping -4 -c1 -w20 db.app")

    page = _PAGE.read_text()
    assert all(f"| {row}" in page for row in (_MAIL, _AUTOMATIC, _LIMITED))


@pytest.mark.night
@pytest.mark.timeout(600)
def test_container_on_a_host_with_an_earlier_release(spare_pair: tuple[LabHost, LabHost]) -> None:
    """Only the client's host needs the upgrade, and the other still resolves its containers."""
    old, new = spare_pair
    install_release(old, "fd6526b6")
    old.run(f"{OTHER} launch && {OTHER} network create --ipv6 app", timeout=300)
    new.run("weave launch $HOST1 && weave network wait app", timeout=300)
    target = _start_target(old, "app")
    for host in spare_pair:
        _start_client(host, target)
    with recording_upstream(old) as near, recording_upstream(new) as far:
        _check_running(near, far, target)
        # The earlier release still forwards the names of SRV records.
        assert {each for each in _compare(near, far, target) if "_sql._tcp" not in each} == {_MAIL}
        start(new, "upgraded", "--net=app")
        near.wait_for(target.client, ("upgraded.app", "A"), address(new, "upgraded"))
        old.run(f"docker stop -t0 {target.container}")
        _check_stopped(far, target)
