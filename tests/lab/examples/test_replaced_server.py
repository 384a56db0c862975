"""The server of docs/guides/https.md is reinstalled at its address, and replaced as weave's output says."""

from __future__ import annotations

import re
from typing import Final

import pytest

from tests.advice import decided
from tests.lab.compose.shop import DOCS
from tests.lab.doctor.diagnosis import find_fix
from tests.lab.examples.https_project import (
    check_sites,
    follow_guide,
    in_project,
    prepare_server,
    start_existing_project,
)
from tests.lab.examples.internet import Internet, internet_beside
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until
from tests.lab.helpers.nat import translating
from tests.lab.helpers.operations import launch_invited
from tests.lab.peers.health import wait_until_ok

_STARTS: Final = "docker inspect -f '{{.Name}} {{.State.StartedAt}}' $(docker ps -q)"


def test_doctor_reminds_of_the_revocation(two_hosts: tuple[LabHost, LabHost]) -> None:
    """The advice of the next test's second order, without the guide's projects."""
    server, home = two_hosts
    launch_invited(two_hosts, "--proxy=false")
    server.run("weave network create edge")
    home.run("weave network wait edge")
    server.replace()
    server.sh(f"ping -c 1 -W 0.1 {home.ip}")  # so that home learns its new MAC address
    invite_first(server, home)
    wait_until_ok(home, 2)
    assert "absent" not in home.run("weave status members")


@pytest.mark.night
@pytest.mark.timeout(900)
def test_server_is_replaced_in_both_orders(lab: Lab, spare_pair: tuple[LabHost, LabHost]) -> None:
    server, home = spare_pair
    with translating(lab) as hide, internet_beside(server) as internet:
        hide(home, server)
        sites = {f"{name}.example.com": server.ip for name in ("app", "admin")}
        internet.serve_names(sites, server, home)
        prepare_server(server, internet)
        start_existing_project(home)
        follow_guide(server, home)
        starts = home.run(_STARTS)

        for replace_server in (revoke_first, invite_first):
            reinstall(lab, server, internet)
            replace_server(server, home)
            server.run("weave network wait edge")
            for command in read_server_steps(2):
                in_project(server, command)
            check_sites(internet)
            wait_until_ok(home, 2)
            assert "absent" not in home.run("weave status members")
            assert home.run("weave status targets") == server.ip
            assert home.run(_STARTS) == starts


def read_server_steps(number: int) -> list[str]:
    section = (DOCS / "guides/https.md").read_text().partition(f"\n## {number}. ")[2].partition("\n## ")[0]
    return re.findall(r"(?m)^server\$ (.+)$", section)


def reinstall(lab: Lab, server: LabHost, internet: Internet) -> None:
    resolver = server.run("cat /etc/resolv.conf")
    server.replace()
    server.sh(f"ping -c 1 -W 0.1 {lab.switch.address(254)}")  # so that the NAT learns its new MAC address
    server.run("cat >/etc/resolv.conf", stdin=f"{resolver}\n")
    internet.stop_authority()
    prepare_server(server, internet)


def revoke_first(server: LabHost, home: LabHost) -> None:
    """The user starts the guide from the top, which gives the new server a mesh of its own."""
    _, invitation, _ = [server.run(command, timeout=240) for command in read_server_steps(1)]
    refusal = home.sh(invitation).stderr
    assert re.search("weave revoke .* here.*'weave reset' there", " ".join(refusal.split())), refusal

    fix = find_fix(home, "do not have the same password")
    assert "follow 'weave doctor' on the other one" in find_fix(server, "it has another password")
    revoke = decided(fix, "reinstalled, here")
    refusal = " ".join(home.sh(f"weave rmpeer {server.name}").stderr.split())
    assert f"'{revoke}' here" in refusal and "is running" not in refusal

    home.run(revoke)
    server.run(decided(fix, "Next, on that host"), timeout=120)
    server.run(home.run(decided(fix, "Last, here")), timeout=240)


def invite_first(server: LabHost, home: LabHost) -> None:
    """The user skips the revocation, and is reminded of it."""
    fix = find_fix(home, "no router listens at that address")
    server.run(home.run(decided(fix, "Last, here")), timeout=240)

    assert "(absent)" in home.sh(decided(fix, "reinstalled, here")).stderr, "both have the same host name"
    until(lambda: "now has its address" in home.sh("weave doctor").stdout, 60, "doctor sees the successor")
    home.run(decided(find_fix(home, "owns addresses but is unreachable"), "weave revoke"))
