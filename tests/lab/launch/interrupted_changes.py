"""Checks that a host recovers from an interrupted change."""

import re

from tests.lab.helpers.checks import until, wait_for_ping
from tests.lab.helpers.operations import address, list_problems, report, start
from tests.lab.helpers.stored_config import read_config
from tests.lab.launch.containers import LIMIT_S


def wait_for_daemon(name, level):
    """A shell command that waits until a daemon's process has this log level."""
    return f"until pgrep -f 'weave_cli[.]{name} .*--log-level={level}'; do sleep 0.05; done"


def list_levels(host):
    daemons = host.run("pgrep -af ' -m weave_cli[.](router|plugin|proxy) '")
    return sorted(set(re.findall(r"-m weave_cli\.(\w+) .*--log-level=(\w+)", daemons)))


def check_recovers(host):
    """Without any command, all daemons come to run with the stored configuration."""
    jobs = "docker ps -a --format '{{.Names}}' && ls /etc/systemd/system"
    until(lambda: not re.search("weave-recovery|-staged", host.run(jobs)), LIMIT_S, "the change has ended")
    daemons = read_config(host)["daemons"]
    (level,) = {daemon["options"]["--log-level"] for daemon in daemons}
    assert "WEAVE_" not in host.run("weave status config")
    assert list_levels(host) == sorted((daemon["name"], level) for daemon in daemons)
    assert report(host)["Router"]["Encryption"]
    assert "Nothing to restart" in host.run("weave relaunch 2>&1", timeout=LIMIT_S)
    target = until(lambda: address(host, "web"), 60, "the container runs")
    assert start(host, "late") != target
    wait_for_ping(host, "late", target, timeout=60)
    host.run("docker rm -f late")
    assert not list_problems(host, "daemons.")
