"""Status and doctor agree while a host loses its way out, starts containers, or is relaunched."""

from __future__ import annotations

from typing import Final

from tests.advice import decided
from tests.lab.doctor.diagnosis import LIMIT_S, diagnose
from tests.lab.harness.hosts import Lab, LabHost
from tests.lab.helpers.checks import ping, until
from tests.lab.helpers.operations import start
from tests.lab.helpers.queries import ask_router

#: docs/guides/monitoring.md states 30 s.
_DELAY_S: Final = 60
_CHURN: Final = (
    "docker network create churn; docker run -d --init --name churn --net=weave busybox sleep 1d;"
    " docker network rm churn; docker rm -f churn"
)
_WATCH: Final = "curl -s 127.0.0.1:6784/overview; echo; sleep 0.2"


def _while_repeating(host: LabHost, background: str, command: str) -> tuple[str, str]:
    """Return the output of both. The command must succeed."""
    output = host.run(
        f"rm -f /tmp/done; (until [ -e /tmp/done ]; do {background}; done) >/tmp/repeated 2>&1 &"
        f" ({command}); status=$?; touch /tmp/done; wait; exit $status",
        timeout=LIMIT_S,
    )
    return output, host.run("cat /tmp/repeated")


def _read_problems(host: LabHost) -> list[str]:
    return list(ask_router(host, "/overview")["problems"])


def _start_without_the_plugin(host: LabHost) -> None:
    """As at a boot, the start fails, and the plugin repeats it."""
    host.run("docker stop client && docker stop weaveplugin && ! docker start client", timeout=LIMIT_S)
    wait_until_healthy = (
        "until curl -s 127.0.0.1:6784/metrics | grep -qx 'weave_healthy 1'; do sleep 0.05; done"
    )
    running = host.run(
        f"docker start weaveplugin >/dev/null; {wait_until_healthy}; docker ps", timeout=LIMIT_S
    )
    assert "client" in running


def _lose_the_way_out(host: LabHost, outside: str) -> None:
    assert ping(host, "client", outside, timeout=5)
    host.run("sysctl -w net.ipv4.ip_forward=0 net.ipv6.conf.all.forwarding=0")
    host.run("iptables -w -t nat -F POSTROUTING && ip6tables -w -t nat -F POSTROUTING")
    assert not ping(host, "client", outside, timeout=1)
    until(lambda: len(_read_problems(host)) == 4, _DELAY_S, "the page names all four causes")
    assert "\nweave_healthy 0\n" in host.run("curl -s 127.0.0.1:6784/metrics")
    findings = {row["seen"]: row["mend"] for row in diagnose(host) if row["code"].startswith("gateway.")}
    for problem in _read_problems(host):
        fix = findings[problem.partition(";")[0]]
        if "forwarding" in problem:
            host.run(decided(fix))
        else:
            assert decided(fix).endswith("restart docker")
    host.restart_engine()


def test_status_and_doctor_agree(lab: Lab, spare_pair: tuple[LabHost, LabHost]) -> None:
    host, other = spare_pair
    lab.set_families(host, 4, 6)
    host.run("ip -6 route show default | grep -q . || ip -6 route add default dev eth0")
    host.run("weave launch --ipv6 --proxy=false", timeout=LIMIT_S)
    start(host, "client", "--init --net=weave --restart=always")

    report, _ = _while_repeating(host, _CHURN, "weave doctor || true; weave doctor || true")
    assert "FAILURE" not in report and "WARNING" not in report, report

    relaunch = "weave relaunch --recreate plugin & weave doctor; wait $!"
    report, pages = _while_repeating(host, _WATCH, relaunch)
    assert "starting or stopping" in pages and "relaunch" not in pages
    assert "FAILURE" not in report and "WARNING" not in report, report

    _start_without_the_plugin(host)
    _lose_the_way_out(host, other.ip)
    until(lambda: ask_router(host, "/overview")["isHealthy"], LIMIT_S, "the page says OK")
    until(lambda: ping(host, "client", other.ip, timeout=1), LIMIT_S, "the container reaches the outside")
