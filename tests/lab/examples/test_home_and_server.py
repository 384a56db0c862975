"""The README's rented server and home server, each with ufw as the manual says, get no warning."""

from __future__ import annotations

import re

from tests.lab.doctor.diagnosis import diagnose
from tests.lab.examples.tutorial import ROOT
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.firewalls import firewalls_on
from tests.lab.helpers.ipv6 import DNS
from tests.lab.helpers.nat import translating
from tests.lab.helpers.operations import start


def read_ufw_rules() -> str:
    """The manual gives the rule for the TCP port, and says to repeat it for the two UDP ports."""
    (rule,) = re.findall(r"\| ufw \| `(.*?)`", (ROOT / "docs/guides/launch.md").read_text())
    return " && ".join(rule.replace("6783/tcp", port) for port in ("6783/tcp", "6783/udp", "6784/udp"))


def list_warnings(host: LabHost) -> list[dict[str, str]]:
    """The lab's kernel may lack WireGuard."""
    problems = (row for row in diagnose(host) if row["verdict"] != "note")
    return [row for row in problems if "wireguard" not in f"{row['seen']} {row['why']}".lower()]


def test_neither_host_gets_a_warning(lab: Lab, two_hosts: tuple[LabHost, LabHost]) -> None:
    server, home = two_hosts
    with firewalls_on(server, with_nft=False), firewalls_on(home, with_nft=False), translating(lab):
        # Without the lab's own rule against new connections, so that only ufw closes home's ports.
        home.run(f"ip route add {server.ip} via {lab.switch.address(254)} && ufw --force enable")
        server.run(f"{read_ufw_rules()} && ufw --force enable && weave launch --encrypt", timeout=300)
        start(server, "foo", f"--net=weave {DNS}")
        home.run(server.run("weave invite"), timeout=300)
        home.run("docker network create project")
        start(home, "client", f"--net=weave {DNS}")
        wait_for_ping(home, "client", "foo.weave.local")

        def assert_no_warnings() -> bool:
            assert [list_warnings(host) for host in two_hosts] == [[], []]
            return True

        until(assert_no_warnings, 60, "doctor has no warning")
        (closed,) = (row for row in diagnose(home) if row["code"] == "firewall.policy")
        assert closed["seen"].startswith("ufw blocks 6783/tcp") and closed["mend"].startswith("#")

        server.run("ufw delete allow 6783/tcp")
        (warning,) = list_warnings(server)
        assert warning["mend"] == "ufw allow 6783/tcp"

        home.run("ufw default deny outgoing")
        (outgoing,) = (row for row in list_warnings(home) if row["code"] == "firewall.policy")
        home.run(outgoing["mend"])
        until(lambda: list_warnings(home) == [], 60, "ufw lets home connect again")
